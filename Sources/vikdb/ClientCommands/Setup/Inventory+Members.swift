import VikWire

/// Compares the inventory with the members that the leader reports.
extension Inventory {
    enum Change: Equatable {
        case add(Node)
        case remove(String)
    }

    /// Records which nodes are members. A node that was one and no longer is has been removed, and stays so unless an
    /// operator adds it again.
    mutating func observe(_ members: [ClusterAnswer.Member]) {
        for position in nodes.indices {
            if nodes[position].entry(in: members) != nil {
                nodes[position].state = .member
            } else if nodes[position].state != .planned {
                nodes[position].state = .removed
            }
        }
        for node in current where node.entry(in: members)?.role == "voter" {
            for name in node.replaces where self[name]?.state != .member { completeReplacement(of: name) }
        }
    }

    /// A member that has the name of a planned node, but another address.
    func namesakeOfPlannedNode(in members: [ClusterAnswer.Member]) -> ClusterAnswer.Member? {
        members.first { member in
            guard let node = self[member.nodeId], node.state == .planned else { return false }
            return !HostPort.areSame(member.address, node.replicationAddress)
        }
    }

    /// Records that a node which another replaces is not a member, so that it is never added or removed again.
    mutating func completeReplacement(of name: String) {
        for position in nodes.indices {
            nodes[position].replaces.removeAll { $0 == name }
            if nodes[position].name == name { nodes[position].state = .removed }
        }
    }

    /// The next change to make; nil if there is none, or if all must wait.
    ///
    /// - Parameters:
    ///   - members: as the leader reports them.
    ///   - waiting: the nodes that run and have never been members. Nothing is changed for a node that has not started,
    ///     and a node that has been a member was removed on purpose.
    ///   - needed: the nodes that must not be removed yet.
    func nextChange(_ members: [ClusterAnswer.Member], waiting: Set<String>, keeping needed: Set<String>) -> Change? {
        for node in wanted {
            let predecessors = node.replaces.compactMap { self[$0] }.filter { $0.state == .member }
            if node.state == .planned, waiting.contains(node.name) {
                // Two members cannot share an address. The new node answers there, so the old one is gone.
                if let former = predecessors.first(where: node.collides) { return .remove(former.name) }
                return .add(node)
            }
            guard node.entry(in: members)?.role == "voter" else { continue }
            if let former = predecessors.first(where: { !needed.contains($0.name) }) { return .remove(former.name) }
        }
        return nil
    }
}

extension Inventory.Node {
    /// A founder has no name among the members until the leader has heard from it.
    func entry(in members: [ClusterAnswer.Member]) -> ClusterAnswer.Member? {
        members.first { member in
            guard member.nodeId.isEmpty else { return member.nodeId == name }
            let wasMember = state == .founder || state == .member
            return wasMember && HostPort.areSame(member.address, replicationAddress)
        }
    }
}
