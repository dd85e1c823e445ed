import VikPlatform
import VikService
import VikWire

/// Decides which cluster this node is in, and whom it dials. Confined to the node's loop.
///
/// The log answers both once it has entries and is up to date. Until then the answers come from the flags, and from
/// what peers say in their handshakes: that they would found a cluster (invariant 9), that they were added meanwhile,
/// that they reject this node, or that another cluster has replaced this one (invariant 54).
struct ClusterDiscovery {
    private var bootstrap: BootstrapAttempt
    private var successorCheck: SuccessorSearch
    private var dialList = DialList()
    private var rejections = PeerRejections()
    private(set) var addresses: AddressBook
    /// When this node asks the members for their addresses, unless it can reach a leader by then.
    private var nextQuestion: NodeInstant
    private var lastQuestion: NodeInstant?
    /// Whether a handshake was rejected since. A leader is no proof then, because old copies may have elected it.
    private var isInDoubt: Bool = false
    private let identity: NodeIdentity
    private let options: NodeOptions
    private let events: NodeEvents

    /// Keeps `core` out of elections until each member has been tried.
    ///
    /// - Parameter newClusterID: the id of the cluster that this node would bootstrap.
    init(
        _ identity: NodeIdentity, core: inout RaftCore, newClusterID: ClusterID, options: NodeOptions,
        events: NodeEvents
    ) {
        self.identity = identity
        self.options = options
        self.events = events
        addresses = AddressBook(identity)
        nextQuestion = .start + options.raft.electionTimeouts.upperBound
        bootstrap = BootstrapAttempt(identity, isNew: core.storeState != .entries, clusterID: newClusterID)
        successorCheck = SuccessorSearch(of: core.peers.map(\.id))
        successorCheck.notePeers(knownPeers(core))
        core.abstains = !successorCheck.isComplete(at: .start)
    }

    // MARK: Which cluster

    /// The cluster that this node belongs to. While the log is empty, this is the cluster that the node was told to
    /// join, or the cluster whose entries a member of `-cluster` holds. That lets the node accept a leader that was
    /// added to the cluster later.
    func clusterID(_ core: RaftCore) -> ClusterID {
        if core.clusterID != .zero { return core.clusterID }
        return identity.joined?.clusterID ?? bootstrap.plan?.memberWithEntries?.clusterID ?? .zero
    }

    /// The same, or else the id in an entry that is not known to be committed; zero while it would bootstrap a cluster.
    func presumedClusterID(_ core: RaftCore) -> ClusterID {
        let known = clusterID(core)
        return known == .zero ? core.presumedClusterID : known
    }

    mutating func bootstrapIfPossible(_ core: inout RaftCore, now: NodeInstant) {
        bootstrap.beginIfPossible(&core, options, now: now)
    }

    /// Lets the node take part in elections once it has looked for a successor.
    func tick(_ core: inout RaftCore, now: NodeInstant) {
        if core.abstains, successorCheck.isComplete(at: now) { core.abstains = false }
    }

    /// The only address at which this node believes a reply that names a successor; nil if there is none.
    func trustedAddress(of member: MemberID, _ core: RaftCore) -> String? {
        core.hasStoreOnRecord(member) ? successorCheck.lastAddresses[member] : nil
    }

    // MARK: Whom to dial

    /// The peers to dial, without provisional ones.
    func knownPeers(_ core: RaftCore) -> [Member] {
        addresses.locate(Self.logNamesMembers(core) ? core.peers : identity.firstPeers, core)
    }

    /// See ``LocalHello/peerAddresses``.
    func admittedAddresses(of member: MemberID, _ core: RaftCore) -> [String] {
        let known: String? = knownPeers(core).first { $0.id == member }?.address
        guard let address = known ?? addresses.fetched(core)?[member]?.address else { return [] }
        return [address] + [addresses.nextAddress(of: member, core)].compactMap(\.self)
    }

    /// Until it does, the flags are the only source.
    static func logNamesMembers(_ core: RaftCore) -> Bool {
        core.storeState == .entries && core.configuration != nil
    }

    /// Whether a node that this log does not name may be a member. For that, even a cluster id that is not known to
    /// be committed is good enough.
    func mayBeNew(_ hello: Hello, _ core: RaftCore) -> Bool {
        let cluster = presumedClusterID(core)
        guard cluster != .zero, hello.clusterID == cluster else { return false }
        return hello.peer == identity.member.id && core.mayBeNew(hello.member)
    }

    /// - Returns: the members that the transport must dial from now on; nil if they are unchanged.
    mutating func takeChangedPeers(_ core: inout RaftCore) -> [Member]? {
        dialList.provisional.keep { core.mayBeNew($0) }
        addresses.follow(core)
        let fetched: AddressReply? = addresses.fetched(core)
        for place in fetched?.places ?? [] { dialList.provisional.move(place.member, to: place.address) }
        // The transport has known the first peers since the start.
        guard Self.logNamesMembers(core) || !dialList.provisional.members.isEmpty || fetched != nil else { return nil }
        let before: [Member] = dialList.current ?? []
        guard let changed = dialList.update(known: knownPeers(core)) else { return nil }
        for member in changed where before.contains(where: { $0.id == member.id && $0.address != member.address }) {
            core.noteMove(of: member.id)
        }
        successorCheck.notePeers(changed.filter { !isFetched($0.address, of: $0.id, core) })
        return changed
    }

    /// Whether only another member's reply says so. Such an address never counts for retiring (invariant 54).
    private func isFetched(_ address: String, of member: MemberID, _ core: RaftCore) -> Bool {
        guard let place = addresses.fetched(core)?[member], [place.address, place.next].contains(address) else {
            return false
        }
        return core.peers.first { $0.id == member }?.address != address
    }

    // MARK: Asking for addresses

    /// Call once per tick.
    ///
    /// - Returns: whether to ask for the members' addresses now.
    mutating func takeQuestion(reachesLeader: Bool, now: NodeInstant) -> Bool {
        // An ordinary election is over by then.
        if reachesLeader { nextQuestion = now + options.raft.electionTimeouts.upperBound }
        let hasRested: Bool = lastQuestion.map { now - $0 >= options.housekeepingInterval } ?? true
        guard isInDoubt || now >= nextQuestion, hasRested else { return false }
        lastQuestion = now
        isInDoubt = false
        return true
    }

    func addressesToAsk(_ core: RaftCore) -> [String] {
        let members: [Member] = knownPeers(core) + dialList.provisional.members + identity.firstPeers
        let all: [String] = members.map(\.address) + identity.contacts.map(\.description)
        return Set(all).subtracting([identity.member.address?.description ?? "", Member.loneAddress]).sorted()
    }

    mutating func note(_ reply: AddressReply, _ core: RaftCore) {
        if reply.clusterID == presumedClusterID(core) { addresses.note(reply) }
    }

    // MARK: What peers say

    /// A peer has accepted this node's dial of `address`.
    mutating func connected(_ hello: Hello, at address: String, _ core: inout RaftCore, now: NodeInstant) {
        let isFetched: Bool = isFetched(address, of: hello.member, core)
        successorCheck.noteConnection(to: hello.member, at: isFetched ? nil : address)
        bootstrap.record(hello)
        bootstrapIfPossible(&core, now: now)
    }

    mutating func noteFailedDials(in report: [PeerLinks]) {
        for link in report where link.outgoing.fault != nil { successorCheck.noteFailedDial(of: link.member) }
        if report.contains(where: { $0.outgoing.fault == .rejected }) { isInDoubt = true }
    }

    /// A peer has dialled this node, and was accepted.
    mutating func accepted(_ hello: Hello, _ core: inout RaftCore, now: NodeInstant) {
        addresses.noteCaller(hello, core)
        dialList.provisional.move(hello.member, to: hello.address)
        bootstrap.noteCaller(hello)
        bootstrapIfPossible(&core, now: now)
    }

    /// A member has dialled this node from another address than its own, and was rejected.
    mutating func rejectedAddress(of hello: Hello, _ core: inout RaftCore, now: NodeInstant) {
        isInDoubt = true
        bootstrap.noteCaller(hello)
        bootstrapIfPossible(&core, now: now)
    }

    /// A node that the log does not name has dialled this one.
    mutating func acquaint(_ hello: Hello, _ core: inout RaftCore, now: NodeInstant) {
        if mayBeNew(hello, core) {
            dialList.provisional.add(hello, room: WireLimits.maxMembers - 1 - knownPeers(core).count)
        } else {
            bootstrap.noteCaller(hello)
            bootstrapIfPossible(&core, now: now)
        }
    }

    /// A peer says that this node is not a member of its cluster.
    mutating func noteUnknown(to hello: Hello) {
        // Without a cluster of its own, this node may have to join that one.
        let isExcluded = bootstrap.exclude(hello)
        guard !isExcluded else { return }
        let isFirstTime = rejections.noteUnknown()
        if isFirstTime { events.isUnknown(to: hello) }
    }

    /// A member of this cluster says that another store is on record for this node.
    mutating func noteStoreRejected(by hello: Hello, now: NodeInstant) {
        let isFirstTime = rejections.noteRejected(by: hello.nodeName, now: now)
        if isFirstTime { events.isRejected(storeRejection(by: hello.nodeName)) }
    }

    /// Earlier rejections no longer apply, since a leader has accepted this node.
    mutating func noteNewLeader() { rejections = PeerRejections() }

    /// Whether the members have removed this node without its knowledge, or have given its place to another store.
    func isShutOut(_ core: borrowing RaftCore, now: NodeInstant) -> Bool {
        guard core.leader == nil else { return false }
        // They reject a new store only until the one on record has been silent for this timeout.
        let isReplaced: Bool = rejections.rejectedAt.map { now - $0 >= 2 * options.raft.usedStoreTimeout } ?? false
        return rejections.isUnknown || isReplaced
    }

    // MARK: For the operator

    /// Why this node has not found its place in a cluster; nil if it has.
    func obstacle(_ core: RaftCore, links: [PeerStatus]) -> String? {
        if core.leader == nil {
            if rejections.isUnknown { return PeerRejections.unknown }
            if let nodeName = rejections.rejectedBy { return storeRejection(by: nodeName) }
        }
        if identity.founders.isEmpty, core.storeState != .entries { return "joining: the leader has sent nothing yet" }
        return bootstrap.plan?.obstacle(hasSeenTerm: core.storeState == .voted, peers: links)
    }

    func logBootstrapObstacle(_ core: RaftCore, links: [PeerStatus], now: NodeInstant) {
        events.waits(toBootstrap: bootstrap.plan, hasSeenTerm: core.storeState == .voted, peers: links, now: now)
    }

    private func storeRejection(by nodeName: String) -> String {
        StoreTexts.rejected(by: nodeName, timeout: options.raft.usedStoreTimeout)
    }
}

/// The members that the transport dials: those that this node knows, and provisional ones that its log does not name
/// yet.
struct DialList {
    var provisional = ProvisionalPeers()
    /// The list that the transport was last given.
    private(set) var current: [Member]?

    /// - Returns: the list to give to the transport; nil if it is unchanged.
    mutating func update(known: [Member]) -> [Member]? {
        let maxPeers = WireLimits.maxMembers - 1
        let wanted = Array((known + provisional.members).prefix(maxPeers))
        guard wanted != current else { return nil }
        current = wanted
        return wanted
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

    mutating func move(_ member: MemberID, to address: String) {
        if let position = members.firstIndex(where: { $0.id == member }) { members[position].address = address }
    }

    mutating func keep(where mayBeNew: (MemberID) -> Bool) {
        members.removeAll { !mayBeNew($0.id) }
    }
}
