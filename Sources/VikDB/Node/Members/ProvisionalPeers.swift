import VikWire

/// Nodes that may have become members while this node was away, so that its log does not name them yet.
///
/// One of them may be the leader. This node must accept its connection and answer it, or it would never receive the
/// entry that names it. The address of each comes from its own Hello.
struct ProvisionalPeers {
    private(set) var members: [Member] = []

    /// - Parameter room: the maximum number of such nodes, in addition to the known members.
    mutating func add(_ hello: Hello, room: Int) {
        guard room > 0, !members.contains(where: { $0.id == hello.member }) else { return }
        if members.count >= room { members.removeFirst() }
        members.append(
            Member(
                id: hello.member, store: hello.store, role: .learner, address: hello.address, nodeName: hello.nodeName))
    }

    mutating func move(_ member: MemberID, to address: String) {
        if let position = members.firstIndex(where: { $0.id == member }) { members[position].address = address }
    }

    mutating func keep(where mayBeNew: (MemberID) -> Bool) {
        members.removeAll { !mayBeNew($0.id) }
    }
}
