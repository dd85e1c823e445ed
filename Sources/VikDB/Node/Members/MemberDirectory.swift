import VikWire

/// What each member announced in its last handshake: name, API address and features.
///
/// A class because several parts of the shell share it. Confined to the node's loop.
final class MemberDirectory {
    private let own: MemberIdentity
    private var hellos: [MemberID: Hello] = [:]
    /// The highest level that each member's current process supports and allows.
    private var levels: [MemberID: Level] = [:]
    /// The highest cluster level that any member has reported.
    private(set) var clusterLevel = Level.first

    init(_ own: MemberIdentity) {
        self.own = own
    }

    subscript(member: MemberID) -> Hello? { hellos[member] }

    /// - Returns: the name of another node that announces the same API address, unless `hello` only repeats what was
    ///   known. Clients are redirected to the leader's address, and a shared one leads half of them to the wrong node.
    func record(_ hello: Hello) -> String? {
        noteVersion(hello)
        let before = hellos.updateValue(hello, forKey: hello.member)
        guard before?.apiAddress != hello.apiAddress else { return nil }
        if hello.apiAddress == own.apiAddress.authority { return own.nodeName }
        return hellos.values.first { $0.member != hello.member && $0.apiAddress == hello.apiAddress }?.nodeName
    }

    /// Records the versions from an inbound or outbound handshake. A member may have restarted with an older build.
    func noteVersion(_ hello: Hello) {
        levels[hello.member] = Level(ofVersion: hello.maxVersion)
        clusterLevel = max(clusterLevel, Level(ofVersion: hello.minVersion))
    }

    /// The member may come back with another build.
    func forgetVersion(of member: MemberID) {
        levels[member] = nil
    }

    func nodeName(of member: MemberID) -> String {
        member == own.id ? own.nodeName : hellos[member]?.nodeName ?? "\(member)"
    }

    func apiAddress(of member: MemberID) -> APIAddress? {
        member == own.id ? own.apiAddress : hellos[member]?.api
    }

    /// Whether `member` is known to understand a feature of the protocol.
    func understands(_ feature: HelloFeatures, _ member: MemberID) -> Bool {
        hellos[member].map { $0.understands(feature) } ?? false
    }

    /// The highest level that all `members` allow; nil if any of them has not reported its level yet.
    func commonLevel(of members: [Member]) -> Level? {
        var common = Level.newest
        for member in members where member.id != own.id {
            guard let level = levels[member.id] else { return nil }
            common = min(common, level)
        }
        return common
    }

    /// `message` without the fields that are newer than `member`'s build.
    func understood(_ message: Message, by member: MemberID) -> Message {
        guard case .heartbeatReply(var reply) = message else { return message }
        if reply.isDiskFull, !understands(.diskReports, member) { reply.isDiskFull = false }
        if reply.health != HealthReport(), !understands(.healthReports, member) { reply.health = HealthReport() }
        if reply.health.reservePercent != nil, !understands(.spaceReports, member) { reply.health.reservePercent = nil }
        return .heartbeatReply(reply)
    }

    /// A member of an earlier build says only that its disk is full, which counts as just full.
    func completed(_ reply: HeartbeatReply, from member: MemberID) -> HeartbeatReply {
        var reply = reply
        if reply.isDiskFull, !understands(.spaceReports, member) {
            reply.health.reservePercent = HealthReport.maxReservePercent
        }
        return reply
    }
}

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

    mutating func keep(where mayBeNew: (MemberID) -> Bool) {
        members.removeAll { !mayBeNew($0.id) }
    }
}

/// Replication addresses that an operator says have changed (`-new-addresses`), for a cluster whose machines have all
/// moved while it was down.
///
/// A change is ignored while a member has the new address, so leaving the flag set is harmless. But once no member has
/// the new address, it would move any member that later gets the old one.
package struct AddressChanges: Equatable, Sendable {
    /// Keyed by the canonical form of the old address.
    private let new: [HostPort: HostPort]

    /// - Parameter changes: no new address may also be an old address, so that no address is changed twice.
    package init(_ changes: [(old: HostPort, new: HostPort)] = []) {
        new = Dictionary(changes.map { ($0.old.canonical, $0.new) }) { $1 }
        precondition(new.values.allSatisfy { new[$0.canonical] == nil }, "a change is made once")
    }

    package var isEmpty: Bool { new.isEmpty }

    /// Whether `members` already reflects all the changes, so that they are no longer needed.
    package func areMade(in members: [Member]) -> Bool {
        unknown(among: members).isEmpty && applied(to: members) == members
    }

    /// The old addresses of changes that match no member by either address, and so must be mistyped.
    package func unknown(among members: [Member]) -> [HostPort] {
        let known = Set(members.map { try? HostPort.parse($0.address).canonical })
        return new.filter { !known.contains($0.key) && !known.contains($0.value.canonical) }.map(\.key)
    }

    /// `members` with the changes applied.
    ///
    /// - Parameter taken: an address that another member has.
    package func applied(to members: [Member], besides taken: HostPort? = nil) -> [Member] {
        guard !new.isEmpty else { return members }
        let addresses = members.map { try? HostPort.parse($0.address).canonical }
        let known = Set(addresses + [taken?.canonical])
        return zip(members, addresses).map { member, address in
            guard let address, let changed = new[address], !known.contains(changed.canonical) else { return member }
            var member = member
            member.address = changed.description
            return member
        }
    }
}
