import VikService
import VikWire

/// The first start of a cluster (invariant 9): which founders have answered, and whether this node may take part.
package struct Bootstrap {
    /// One entry of `-cluster`.
    package struct Founder: Sendable {
        package let id: MemberID
        package let address: String
        /// Named by `-bootstrap-without`: the cluster is bootstrapped without waiting for it.
        package let isOptional: Bool

        package init(id: MemberID, address: String, isOptional: Bool = false) {
            self.id = id
            self.address = address
            self.isOptional = isOptional
        }
    }

    private let founders: [Founder]
    private let own: Member
    /// What this node's Hello says about its root token.
    private let ownFeatures: HelloFeatures
    private var answers: [MemberID: Hello] = [:]
    /// Founders whose last response said that they belong to a cluster that does not know this node.
    private var strangers: [MemberID: Hello] = [:]
    /// A non-founder that belongs to a cluster with data and considers this node a member.
    private var lastCaller: Hello?
    /// Whether nodes that the bootstrap may skip have had time to respond or connect.
    private var hasListened = false

    /// - Parameter founders: none for a node that joins a cluster, which bootstraps nothing.
    package init(founders: [Founder], own: Member, features: HelloFeatures = []) {
        self.founders = founders
        self.own = own
        ownFeatures = features
    }

    /// Records a founder's Hello.
    package mutating func record(_ hello: Hello) {
        var hello = hello
        // All that matters is whether the founder voted before this store existed, and it did not.
        if hello.state == .voted, let before = answers[hello.member], before.store == hello.store,
            before.state == .empty
        {
            hello.state = .empty
        }
        answers[hello.member] = hello
        strangers[hello.member] = nil
    }

    /// A founder says that it belongs to a cluster which does not know this node.
    package mutating func exclude(_ hello: Hello) {
        strangers[hello.member] = hello
    }

    /// Records that a member of a cluster with data has dialled this node. So this is not a first start: the store was
    /// lost, or its volume is not mounted.
    package mutating func noteCaller(_ hello: Hello) {
        if founders.contains(where: { $0.id == hello.member }) { record(hello) } else { lastCaller = hello }
    }

    /// A member added since the bootstrap may connect before this store has its first entry. That is not data loss.
    private var caller: Hello? { isRecorded ? nil : lastCaller }

    /// Ends the grace period in which optional founders can respond, and members of an existing cluster can connect.
    package mutating func endListening() {
        hasListened = true
    }

    /// Whether this node is the only founder. It can then learn of an existing cluster only if a member dials it.
    package var isAlone: Bool { founders.count == 1 && own.address != Member.loneAddress }

    private var silent: [Founder] { founders.filter { $0.id != own.id && answers[$0.id] == nil } }
    /// Without a majority of the founders nobody can be elected.
    private var hasMajority: Bool { 2 * (founders.count - silent.count) > founders.count }

    /// The addresses of the founders whose response is still required.
    package var missing: [String] {
        silent.filter { !$0.isOptional || !hasListened || !hasMajority }.map(\.address)
    }

    /// A `-node-id` that two founders share. The bootstrap waits until one of them is renamed.
    package var doubledName: String? {
        var seen: Set<String> = [own.nodeName]
        let nodeNames = founders.lazy.filter { $0.id != own.id }.compactMap { answers[$0.id]?.nodeName }
        return nodeNames.first { !seen.insert($0).inserted }
    }

    /// A founder that was meant to have a root token, if none has one. The cluster would be open (invariant 59).
    private var founderWithoutRootToken: String? {
        let others: [Hello] = founders.filter { $0.id != own.id }.compactMap { answers[$0.id] }
        let hasToken: Bool = ownFeatures.contains(.rootToken) || others.contains { $0.understands(.rootToken) }
        guard !hasToken, !isRecorded else { return nil }
        if ownFeatures.contains(.missingRootToken) { return own.nodeName }
        return others.first { $0.understands(.missingRootToken) }?.nodeName
    }

    /// A founder that holds entries, but whose log does not record this store. So the cluster exists already, and this
    /// store is new to it and must not vote.
    package var memberWithEntries: Hello? {
        founders.lazy.compactMap { answers[$0.id] }.first { $0.state == .entries && !records($0) }
    }

    /// What blocks the bootstrap, and what an operator can do about it; nil if nothing does.
    ///
    /// - Parameters:
    ///   - hasSeenTerm: whether this node's own store has seen a term.
    ///   - peers: the links, which explain why a founder has not responded.
    package func obstacle(hasSeenTerm: Bool, peers: [PeerStatus] = []) -> String? {
        guard !founders.isEmpty else { return nil }
        if let doubledName {
            return "two members of -cluster have the -node-id \(doubledName): rename one of them"
        }
        if let member = memberWithEntries, strangers[member.member] == nil {
            return
                "the store is empty but the cluster has data, according to \(Self.name(member)): waiting to be recorded by "
                + "the leader, which requires a majority of the others"
        }
        if let stranger = founders.lazy.compactMap({ strangers[$0.id] }).first {
            return "\(Self.name(stranger)) belongs to a cluster that does not know this node: add it there as "
                + "\(own.nodeName) at \(own.address), and it will join automatically"
        }
        if let caller {
            return
                "the store is empty, but \(Self.name(caller)), whose cluster has data, takes this node for a member: "
                + "if a volume is not mounted here, mount it and restart. If the store was lost, the node rejoins "
                + "automatically once that cluster knows \(own.nodeName) at \(own.address). To bootstrap a new "
                + "cluster, remove this node from the old one or stop its remaining members, then restart"
        }
        if !missing.isEmpty {
            let founders = missing.map { address in
                let diagnosis = peers.first { $0.id == .founder(address: address) }?.outgoingDiagnosis
                return diagnosis.map { "\(address) (\($0))" } ?? address
            }
            return "first start: waiting for \(founders.joined(separator: ", "))"
        }
        if let nodeName = founderWithoutRootToken {
            return "first start: the -root-token-file of \(nodeName) is missing or empty, so the cluster would let "
                + "everybody in: correct the path or write a token there, or leave the flag out, and restart that node"
        }
        if isAlone, !hasListened { return "first start: listening for members of a cluster that already has data" }
        let voted = hasSeenTerm || isRecorded ? [] : votedMembers
        guard !voted.isEmpty else { return nil }
        return "first start: all members of -cluster have answered, but "
            + "\(voted.map(Self.name).joined(separator: ", ")) took part in an election before, of which this empty store "
            + "knows nothing: it may have lost its own vote, so it waits until the others have founded the cluster. If "
            + "they cannot, and no member has data yet, stop all members, remove the directories of -wal-path and "
            + "-sstable-dir on the members named here, and restart all members"
    }

    private static func name(_ hello: Hello) -> String { "\(hello.nodeName) (\(hello.address))" }

    /// Members that have seen a term and hold no entry.
    private var votedMembers: [Hello] {
        founders.filter { $0.id != own.id }.compactMap { answers[$0.id] }.filter { $0.state == .voted }
    }

    /// Whether any founder's first entry records this store.
    private var isRecorded: Bool { answers.values.contains { records($0) } }

    /// Whether the first entry of a founder's log records this store, which proves that the store has lost nothing
    /// since.
    private func records(_ hello: Hello) -> Bool { hello.recordedStore == own.store }

    /// The cluster's first configuration, once every founder has answered that it is empty or that its log records this
    /// store, and all have different names; nil until then.
    ///
    /// A store that has seen a term but holds no entry comes from a bootstrap that a crash interrupted. It may resume
    /// with other such stores. An empty store may not join them, because it might have lost its vote.
    ///
    /// - Parameters:
    ///   - hasSeenTerm: whether this node's own store has seen a term.
    ///   - highestLevel: the highest cluster level that this node allows.
    package func configuration(
        clusterID: ClusterID, hasSeenTerm: Bool, highestLevel: Level = .newest
    ) -> Configuration? {
        guard founders.contains(where: { $0.id == own.id }), missing.isEmpty, doubledName == nil, strangers.isEmpty,
            caller == nil, founderWithoutRootToken == nil, !isAlone || hasListened
        else { return nil }
        var members: [Member] = [own]
        for founder in founders where founder.id != own.id {
            guard let answer = answers[founder.id] else {
                members.append(Member(id: founder.id, store: .zero, address: founder.address, nodeName: ""))
                continue
            }
            switch answer.state {
            case .empty: break
            case .voted: guard hasSeenTerm || isRecorded else { return nil }
            case .entries: guard records(answer) else { return nil }
            }
            members.append(
                Member(id: founder.id, store: answer.store, address: founder.address, nodeName: answer.nodeName))
        }
        // A founder that has not responded may run the previous release.
        let levels = founders.lazy.filter { $0.id != own.id }.map {
            answers[$0.id].map { Level(ofVersion: $0.maxVersion) } ?? .oldest
        }
        return Configuration(
            clusterID: clusterID, members: members,
            level: max(.oldest, levels.reduce(highestLevel) { min($0, $1) }))
    }
}
