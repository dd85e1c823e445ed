import VikWire

/// Gives each member one address (invariant 57): from the log, or from another member's log that knows more, and then
/// from `-new-addresses`.
struct AddressBook {
    private(set) var changes: AddressChanges
    /// The newest of the replies so far.
    private var reply: AddressReply?
    /// Where members have last called from. That completes a move which is not known to be committed.
    private var callers: [MemberID: String] = [:]
    private let identity: NodeIdentity

    init(_ identity: NodeIdentity) {
        self.identity = identity
        changes = identity.addressChanges
        // An added member replays configurations older than the one that it has joined. Its id is its entry's index.
        guard let joined = identity.joined, !identity.member.id.isFounder else { return }
        reply = AddressReply(
            clusterID: joined.clusterID, configurationIndex: LogIndex(rawValue: identity.member.id.rawValue),
            lastIndex: 0, lastTerm: 0, places: Self.places(of: joined.members, movingAsIn: joined))
    }

    /// What this node tells others; nil until it knows a committed configuration.
    static func reply(from core: RaftCore) -> AddressReply? {
        guard let committed = core.committedConfiguration, let latest = core.configuration else { return nil }
        let end: LogEnd = core.logEnd
        return AddressReply(
            clusterID: committed.configuration.clusterID, configurationIndex: committed.index,
            lastIndex: end.durableIndex, lastTerm: end.durableTerm,
            places: places(of: committed.configuration.members, movingAsIn: latest))
    }

    private static func places(of members: [Member], movingAsIn latest: Configuration) -> [AddressReply.Place] {
        members.filter { $0.address != Member.loneAddress }.map { member in
            let next: String? = latest.member(member.id)?.address
            return AddressReply.Place(
                member: member.id, address: member.address, next: next == member.address ? nil : next)
        }
    }

    // MARK: Inputs

    mutating func note(_ new: AddressReply) {
        if reply.map({ new.rank >= $0.rank }) ?? true { reply = new }
    }

    mutating func noteCaller(_ hello: Hello, _ core: RaftCore) {
        guard let next = nextAddress(of: hello.member, core), HostPort.areSame(next, hello.address) else { return }
        callers[hello.member] = next
    }

    /// Call once per tick.
    mutating func follow(_ core: RaftCore) {
        if !callers.isEmpty { callers = callers.filter { nextAddress(of: $0.key, core) == $0.value } }
        guard !changes.areMade else { return }
        if core.storeState != .entries, reply != nil || identity.joined != nil {
            changes.forget(keeping: identity.member.address)
        }
        guard let committed = core.committedConfiguration else { return }
        changes.noteCommitted(committed.configuration.members.map(\.address), at: committed.index)
        if let reply { changes.noteCommitted(reply.places.map(\.address), at: reply.configurationIndex) }
    }

    // MARK: Addresses

    /// The reply, for as long as it knows more than this node's log.
    func fetched(_ core: RaftCore) -> AddressReply? {
        guard let reply else { return nil }
        let end: LogEnd = core.logEnd
        return reply.rank > (core.committedConfiguration?.index ?? 0, end.durableTerm, end.durableIndex) ? reply : nil
    }

    /// `peers`, each with its one address.
    func locate(_ peers: [Member], _ core: RaftCore) -> [Member] {
        var peers: [Member] = peers
        let fetched: AddressReply? = fetched(core)
        for position in peers.indices {
            if let place = fetched?[peers[position].id] { peers[position].address = place.address }
        }
        let index: LogIndex = fetched?.configurationIndex ?? core.committedConfiguration?.index ?? 0
        peers = changes.inEffect(at: index).applied(to: peers, besides: identity.member.address)
        for position in peers.indices {
            if let address = callers[peers[position].id] { peers[position].address = address }
        }
        return peers
    }

    /// Where a member moves by an entry that is not known to be committed. The leader that knew may be gone.
    func nextAddress(of member: MemberID, _ core: RaftCore) -> String? {
        if let fetched = fetched(core) { return fetched[member]?.next }
        guard let latest = core.configuration?.member(member)?.address,
            let committed = core.committedConfiguration?.configuration.member(member)?.address
        else { return nil }
        return latest == committed ? nil : latest
    }

    /// Nil unless the cluster has given this node another address than the one at which it runs. A follower's own log
    /// does not count, since it may be replaying earlier moves.
    func ownMove(_ core: RaftCore) -> OwnMove? {
        guard let own = identity.member.address?.description, let committed = core.committedConfiguration else {
            return nil
        }
        let id: MemberID = identity.member.id
        if core.isLeader, committed.configuration.member(id)?.address == own { return nil }
        guard let source = core.isLeader ? Self.reply(from: core) : reply,
            source.configurationIndex >= max(committed.index, identity.movedAt)
        else { return nil }
        let members: [Member] = source.places.map {
            Member(id: $0.member, store: .zero, address: $0.address, nodeName: "")
        }
        let changed: [Member] = changes.inEffect(at: source.configurationIndex).applied(to: members)
        guard let address = changed.first(where: { $0.id == id })?.address, !HostPort.areSame(address, own),
            !HostPort.areSame(nextAddress(of: id, core) ?? address, own), let parsed = try? HostPort.parse(address)
        else { return nil }
        return OwnMove(address: parsed, index: source.configurationIndex)
    }
}

/// The address that a committed configuration gives a node which runs at another.
package struct OwnMove: Equatable, Sendable {
    package let address: HostPort
    package let index: LogIndex

    package init(address: HostPort, index: LogIndex) {
        self.address = address
        self.index = index
    }
}

extension AddressReply {
    /// Committed configurations have one order, so an outdated reply never overrules a newer one. Beyond them, logs are
    /// compared as for a vote.
    fileprivate var rank: (LogIndex, Term, LogIndex) { (configurationIndex, lastTerm, lastIndex) }
}
