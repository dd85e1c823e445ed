import NIOCore
import VikNode
import VikPlatform
import VikStorage
import VikWire

/// Decides who a node is (invariant 8). It does no I/O of its own, so the program and the simulator share it.
///
/// It looks in this order: for the member that the cluster has named, if the node had to ask; for the one with this
/// store or name in the stored configuration; for the founder with an address of this machine (invariant 12).
package struct StartPlanner {
    package enum Plan {
        case standalone(OwnMember)
        /// The store is empty, and the node may found a cluster.
        case found(OwnMember)
        case resume(OwnMember)
        /// Plan again with the reply, or after ``StartPlanner/noteTimeout()``.
        case ask(JoinQuestion)
    }

    /// What a running node does after a member has told it who it is.
    package enum Verdict: Equatable {
        case carryOn
        /// Another machine has taken this one's place, or the two share a name.
        case isElsewhere(address: String)
        case restart(reason: String)
    }

    /// The contents of a ``FoundersFile``.
    package struct FounderList: Sendable {
        let path: String
        let addresses: [HostPort]

        package init(path: String, addresses: [HostPort]) {
            self.path = path
            self.addresses = addresses
        }
    }

    /// What a process passes on to the one that replaces it.
    package struct Restart: Sendable {
        /// Members that know better than the flags and the stores.
        package var membersToAsk: [HostPort]
        package var move: OwnMove?

        package init(membersToAsk: [HostPort] = [], move: OwnMove? = nil) {
            self.membersToAsk = membersToAsk
            self.move = move
        }
    }

    /// Long enough for a name lookup and an election, but short, since the cluster may be waiting for this node.
    private static let removalTimeout: TimeAmount = .seconds(3)

    /// Nil for a standalone node.
    private let flags: NodeSettings.Replication?
    private let store: StoreID
    /// The newest configuration in the stores, committed or not.
    private var stored: Configuration?
    private var storedIndex: LogIndex = 0
    /// The one before it, if it removes this node and is not known to be committed.
    private var beforeRemoval: IndexedConfiguration?
    private var addressChanges: AddressChanges
    package var founders: FounderList?
    package var restart = Restart()
    package var isLocal: OwnAddress.HostLookup = SystemHosts.isBindable

    private var membersToAsk: [HostPort] { restart.membersToAsk }

    package init(_ flags: NodeSettings.Replication?, store: StoreID, stored: Configuration?) {
        self.flags = flags
        self.store = store
        self.stored = stored
        addressChanges = flags?.addressChanges ?? AddressChanges()
    }

    package init(_ flags: NodeSettings.Replication?, store: StoreID, _ opened: OpenedNode) {
        self.init(flags, store: store, stored: opened.state.configurations.last?.configuration)
        storedIndex = opened.state.configurations.last?.index ?? 0
        beforeRemoval = opened.state.configurationBeforePendingRemoval(of: store)
        addressChanges = addressChanges.resumed(from: opened.usedAddresses)
    }

    /// No member has replied within ``JoinQuestion/timeout``. A reply needs a majority, and that may need this node's
    /// vote, so it resumes as the member that it was.
    package mutating func noteTimeout() {
        guard let previous = beforeRemoval.take() else { return }
        stored = previous.configuration
        storedIndex = previous.index
    }

    /// - Parameter reply: the answer to the question of an earlier plan.
    /// - Throws: if the node must not start.
    package func plan(reply: JoinedMember? = nil) throws(StartError) -> Plan {
        guard let flags else { return .standalone(try alone()) }
        let nodeName: String = recordedName(insteadOf: flags.nodeName)
        // Members reply by name, so they could not tell such a founder who it is.
        let unnamed: MemberID? = unnamedFounder(flags.start, nodeName)
        if unnamed == nil, var question = try question(flags, nodeName) {
            if beforeRemoval != nil, membersToAsk.isEmpty { question.timeout = Self.removalTimeout }
            guard let reply else { return .ask(question) }
            guard stored == nil || stored?.clusterID == reply.configuration.clusterID else {
                throw .flags("these directories belong to a different cluster from the one at -join")
            }
            var member: Member = reply.configuration.member(reply.id)!
            // `vikdb setup` records a move only once the node responds at its new address.
            if hasFounderMoved { member = addressChanges.applied(to: [member])[0] }
            var own = try OwnMember(member, named: nodeName, of: reply.configuration)
            own.addressChanges = addressChanges
            own.joined = reply.configuration
            return .resume(own.knowing(question.members, keepsAddress: question.keepsAddress))
        }
        guard let stored else { return .found(try founder(named: nodeName, among: try foundersFlag(flags)!)) }
        var own: OwnMember = try member(named: nodeName, of: stored, flags, unnamed: unnamed)
        own.addressChanges = addressChanges
        if let move = restart.move { own.follow(move) }
        guard case .joining(let join) = flags.start else { return .resume(own) }
        return .resume(own.knowing(join.members, keepsAddress: false))
    }

    /// - Parameters:
    ///   - keepsAddress: ``OwnMember/keepsAddress``.
    ///   - cluster: the node's presumed cluster; zero if it has none.
    package static func judge(
        _ reply: JoinedMember, as own: MemberIdentity, keepsAddress: Bool, cluster: ClusterID, hasEntries: Bool
    ) -> Verdict {
        guard let member = reply.configuration.member(reply.id) else { return .carryOn }
        let isAddedAgain: Bool = reply.configuration.clusterID == cluster && reply.id != own.id
        // A node without entries has nothing that a recovery could lose.
        let followsRecovery: Bool = !hasEntries && reply.configuration.clusterID.succeeds(cluster)
        // Another cluster may have nodes at former addresses of this one.
        guard cluster == .zero || isAddedAgain || followsRecovery else { return .carryOn }
        // A drill may have a member of the same name.
        let mayMove: Bool = !keepsAddress && !followsRecovery
        guard mayMove || HostPort.areSame(member.address, own.address?.description ?? "") else {
            return .isElsewhere(address: member.address)
        }
        return .restart(
            reason: reply.id == own.id || followsRecovery
                ? "this node is a member of a cluster, whose data its store does not have"
                : "the cluster has removed this node and added it again")
    }

    // MARK: Whether to ask

    /// Nil if the stores or the flags identify the node.
    private func question(_ flags: NodeSettings.Replication, _ nodeName: String) throws(StartError) -> JoinQuestion? {
        switch flags.start {
        case .bootstrap(let founders):
            let members: [HostPort] = membersToAsk.isEmpty ? membersAfterRemoval(of: nodeName) : membersToAsk
            guard !members.isEmpty else { return nil }
            return JoinQuestion(
                nodeName, members: members, port: founders.port, advertised: founders.advertised, keepsAddress: true)
        case .joining(let join):
            var question = JoinQuestion(nodeName, members: join.members, port: join.port, advertised: join.advertised)
            guard membersToAsk.isEmpty else {
                question.members = membersToAsk
                return question
            }
            guard let stored else {
                question.mayLackDisk = true
                guard try foundersFlag(flags) != nil else { return question }
                question.members = join.members.map(addressChanges.applied)
                return hasFounderMoved ? question : nil
            }
            // It may have stopped before its log reached the entry that added it.
            return try storedMember(named: nodeName, in: stored) == nil ? question : nil
        }
    }

    /// Whether `-new-addresses` outdates the founders file. The cluster exists then, and rejects the old address.
    private var hasFounderMoved: Bool { founders?.addresses.contains { addressChanges.applied(to: $0) != $0 } ?? false }

    /// This node, if it is a founder with `-join` that the bootstrap skipped, and its log has neither its name nor its
    /// store yet. Only the founders file proves that: a later member may have the address, and be replaying the log.
    private func unnamedFounder(_ start: NodeSettings.Start, _ nodeName: String) -> MemberID? {
        guard case .joining(let join) = start, founders != nil, membersToAsk.isEmpty,
            let stored, find(nodeName, in: stored) == nil
        else { return nil }
        let unnamed = OwnMember.peers(stored.members.filter(\.nodeName.isEmpty))
        let own: HostPort? = localAddress(among: unnamed.map(\.address), join)
        return unnamed.first { $0.address == own }?.member
    }

    /// Unlike in `-cluster`, this node need not be among them, so a name that does not resolve is never its own.
    private func localAddress(among addresses: [HostPort], _ join: NodeSettings.Join) -> HostPort? {
        try? OwnAddress.find(
            in: addresses, port: join.port, advertised: join.advertised, isLocal: { [isLocal] in isLocal($0) == true })
    }

    /// The remaining members, if the log shows that this node was removed. It may have been added again under a new id.
    private func membersAfterRemoval(of nodeName: String) -> [HostPort] {
        let members: [Member] = stored?.members ?? []
        let mayBeListed: Bool = members.contains { member in
            // The name of a founder that the bootstrap skipped is not known yet.
            member.store == store || ["", nodeName].contains(member.nodeName) || member.address == Member.loneAddress
        }
        return mayBeListed && beforeRemoval == nil ? [] : OwnMember.peers(members).map(\.address)
    }

    /// The name on record for this store, if that is `nodeName` plus quotes or a comment. Earlier versions parsed those
    /// as part of the name in a flags file.
    private func recordedName(insteadOf nodeName: String) -> String {
        guard let known = stored?.members.first(where: { $0.store == store })?.nodeName else { return nodeName }
        let words: [Substring] = known.prefix(while: { $0 != "#" }).split(separator: " ")
        let isMeant: Bool =
            words.count == 1 && [nodeName, "\"\(nodeName)\"", "'\(nodeName)'"].contains(String(words[0]))
        return isMeant ? known : nodeName
    }

    // MARK: Empty stores

    /// `-cluster`, or the founders file that stands for it; nil if the node may only join.
    private func foundersFlag(_ flags: NodeSettings.Replication) throws(StartError) -> NodeSettings.Founders? {
        switch flags.start {
        case .bootstrap(let founders): return founders
        case .joining(let join):
            guard let founders else {
                guard join.bootstrapWithout.isEmpty else { throw .flags("-bootstrap-without needs -cluster") }
                return nil
            }
            for address in join.bootstrapWithout where !founders.addresses.contains(address) {
                throw .flags("-bootstrap-without \(address) is not an entry in \(founders.path)")
            }
            var flag = NodeSettings.Founders(cluster: founders.addresses, port: join.port, advertised: join.advertised)
            flag.bootstrapWithout = join.bootstrapWithout
            return flag
        }
    }

    private func founder(named nodeName: String, among founders: NodeSettings.Founders) throws(StartError) -> OwnMember
    {
        let address: HostPort = try ownAddress(among: founders)
        var own = OwnMember(id: .founder(address: address.description), nodeName: nodeName, address: address)
        own.peers = founders.cluster.filter { $0 != address }.map { (.founder(address: $0.description), $0) }
        own.founders = founders.cluster.map(\.description)
        own.addressChanges = addressChanges
        own.bootstrapWithout = founders.bootstrapWithout.map(\.description)
        return own
    }

    private func ownAddress(among founders: NodeSettings.Founders) throws(StartError) -> HostPort {
        try OwnAddress.find(
            in: founders.cluster, port: founders.port, advertised: founders.advertised, isLocal: isLocal)
    }

    // MARK: Stores with a configuration

    private func alone() throws(StartError) -> OwnMember {
        guard let stored else {
            var own = OwnMember(id: .founder(address: Member.loneAddress), nodeName: Member.loneName, address: nil)
            own.founders = [Member.loneAddress]
            return own
        }
        guard let member = find(Member.loneName, in: stored) else {
            throw .flags("these directories belong to a cluster: start the node with its -node-id and -cluster")
        }
        // The only member of a cluster may run standalone.
        guard member.address == Member.loneAddress || stored.members.count == 1 else {
            throw .flags(
                "these directories belong to the member \(member.nodeName) at \(member.address), not a standalone node: "
                    + "start it with its -node-id and -cluster, or with other directories")
        }
        return OwnMember(id: member.id, nodeName: Member.loneName, address: nil)
    }

    private func member(
        named nodeName: String, of recorded: Configuration, _ flags: NodeSettings.Replication, unnamed: MemberID?
    )
        throws(StartError) -> OwnMember
    {
        let changes: AddressChanges = addressChanges.inEffect(at: storedIndex)
        let stored = Configuration(
            clusterID: recorded.clusterID, members: changes.applied(to: recorded.members), level: recorded.level)
        let mistyped: [OwnMember.Warning] = changes.unknown(among: recorded.members).map { .mistyped($0) }
        let member: Member? = try storedMember(named: nodeName, in: stored) ?? unnamed.flatMap(stored.member)
        if let member, member.address == Member.loneAddress {
            var own = OwnMember(id: member.id, nodeName: nodeName, address: try firstAddress(flags.start))
            own.warnings = mistyped
            return own
        }
        guard case .bootstrap(let founders) = flags.start else {
            // Otherwise it would have asked.
            var own = try OwnMember(member!, named: nodeName, of: stored)
            own.warnings = mistyped
            return own
        }
        let found: Member = if let member { member } else { try skippedFounder(nodeName, founders, stored) }
        var own = try OwnMember(found, named: nodeName, of: stored)
        let addresses: [String] = stored.members.map(\.address)
        let differs: Bool = Set(addresses) != Set(founders.cluster.map(\.description))
        own.warnings = mistyped + (differs ? [.outdatedCluster(stored: addresses)] : [])
        return own
    }

    /// If the bootstrap skipped this node, its store and name may not be on record yet.
    private func skippedFounder(_ nodeName: String, _ founders: NodeSettings.Founders, _ stored: Configuration)
        throws(StartError) -> Member
    {
        let address: String = try ownAddress(among: founders).description
        guard let member = stored.members.first(where: { $0.address == address }) else {
            throw .flags(
                "\(nodeName) is no member of the stored cluster "
                    + "(\(stored.members.map { "\($0.nodeName) at \($0.address)" }.joined(separator: ", "))): it was "
                    + "removed, or has not been added yet. To add it, start it with -join instead of -cluster")
        }
        try check(member, isNamed: nodeName, in: stored)
        return member
    }

    /// The address at which a standalone node becomes a single-member cluster, to which others can be added.
    private func firstAddress(_ start: NodeSettings.Start) throws(StartError) -> HostPort {
        switch start {
        case .joining(let join):
            // That is how `vikdb setup` installs the only member of a cluster.
            guard join.members.count == 1, let address = localAddress(among: join.members, join) else {
                throw .flags(
                    "these directories hold a standalone node's data, so it cannot join a cluster: start it with only "
                        + "its own address in -cluster, then add the other nodes to it; or join with other directories")
            }
            return address
        case .bootstrap(let founders):
            guard founders.cluster.count == 1 else {
                throw .flags(
                    "these directories hold a standalone node's data, which the other nodes in -cluster lack: start it "
                        + "with only its own address, then add the others to it")
            }
            return try ownAddress(among: founders)
        }
    }

    /// The member with this store, or else the one with this name.
    private func find(_ nodeName: String, in stored: Configuration) -> Member? {
        stored.members.first { $0.store == store } ?? stored.members.first { $0.nodeName == nodeName }
    }

    private func storedMember(named nodeName: String, in stored: Configuration) throws(StartError) -> Member? {
        guard let member = find(nodeName, in: stored) else { return nil }
        try check(member, isNamed: nodeName, in: stored)
        return member
    }

    private func check(_ member: Member, isNamed nodeName: String, in stored: Configuration) throws(StartError) {
        // A standalone node may become a member.
        guard member.address != Member.loneAddress else { return }
        guard member.nodeName.isEmpty || member.nodeName == nodeName else {
            throw .flags(
                "these directories belong to the member \(member.nodeName) at \(member.address), not to -node-id "
                    + "\(nodeName): start it with its own -node-id, or with its own -wal-path and -sstable-dir")
        }
        if let other = stored.members.first(where: { $0.nodeName == nodeName && $0.id != member.id }) {
            throw .flags("-node-id \(nodeName) is taken by the member at \(other.address)")
        }
    }
}

/// Whom a node asks for its identity.
package struct JoinQuestion: Sendable {
    package let nodeName: String
    package var members: [HostPort]
    /// `-replication-port` and `-advertise-replication`, for the log line with the command that adds this node.
    let port: Int
    let advertised: HostPort?
    /// Whether the node's flags say where it listens, as `-cluster` does. Otherwise the cluster decides.
    package var keepsAddress: Bool
    /// Whether the node cannot tell its first start from one without its disk.
    package var mayLackDisk: Bool = false
    /// How long to wait for a first reply of any kind; nil, for no limit, unless the node has a pending removal.
    package var timeout: TimeAmount?

    package init(
        _ nodeName: String, members: [HostPort], port: Int, advertised: HostPort? = nil, keepsAddress: Bool = false
    ) {
        self.nodeName = nodeName
        self.members = members
        self.port = port
        self.advertised = advertised
        self.keepsAddress = keepsAddress
    }
}

/// A member's response to a joining node.
package struct JoinedMember: Equatable, Sendable {
    package let id: MemberID
    /// Contains that member.
    package let configuration: Configuration

    package init(id: MemberID, configuration: Configuration) {
        self.id = id
        self.configuration = configuration
    }
}
