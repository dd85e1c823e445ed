import VikWire

/// Decides which copy of the data `vikdb recover` continues from, if any. It does no I/O.
///
/// - What a running node says of itself outranks every list, since an old copy lacks later members.
/// - Only the newest copy that runs may count a majority or the losses.
/// - Unknown is not empty: the operator must name each listed node that shows no data, and judges nothing else.
package struct RecoveryPlanner {
    package enum Step: Equatable {
        /// Add the configuration of this archive to the facts, and plan again.
        case readArchive(Int)
        /// Add these members of this cluster to the facts, and plan again.
        case contact([Member], ClusterID)
        /// Add the diallers to the facts, and plan again.
        case listen
        case reject(Rejection)
        case useStore
        case useArchive(Int)
    }

    package enum Rejection: Equatable {
        case noCopy
        case clusterNotChosen([ClusterID])
        case successorResponds(String)
        case unknownPeer(String)
        /// After a rollback, the log that ends later need not contain the other.
        case quarantinedStoreNotComparable
        /// The store and an archive have different entries at one index.
        case historiesDiffer
        /// Starting this node is enough.
        case majorityExists
        /// It is enough if the votes of these members count, which only an election can show.
        case majorityUncertain([String])
        /// The stores of a majority are old copies, which would serve without what the archive has.
        case majorityLacksArchive
        case notAMember(String)
        case notLost(String)
        /// All members that show no data, of which the operator has not named each.
        case lossNotConfirmed([String])
        case archiveNotNamed
        /// That member has, or may have, the newest copy.
        case runElsewhere(String)
    }

    /// Which old members retire when they return. Each dials only the members in its own log (invariant 54).
    package enum Retirement: Equatable {
        /// All that know this copy's members.
        case all
        /// This copy removes the member at the new cluster's address.
        case thoseUnawareOfRemoval
        /// This copy has no member at that address.
        case unlikely
    }

    private let facts: RecoveryFacts
    private let lost: [String]
    private let isArchiveSettled: Bool
    /// Nil if the operator must choose.
    package let cluster: ClusterID?
    /// This machine's, if it belongs to that cluster.
    private let store: RecoveryFacts.Store?
    /// The position of that cluster's newest archive, if it has entries that ``store`` lacks.
    private let newerArchive: Int?

    /// - Parameters:
    ///   - lost: names or addresses.
    ///   - hasNoArchive: whether the operator says so.
    ///   - origin: the start of the id of the cluster to recover.
    package init(_ facts: RecoveryFacts, lost: [String], hasNoArchive: Bool, origin: String?) {
        let cluster = Self.cluster(in: facts, origin: origin)
        let store = facts.store?.configuration.clusterID == cluster ? facts.store : nil
        let archives = facts.archives.enumerated().filter { $1.cluster == cluster && store?.contains($1) != true }
        self.facts = facts
        self.lost = lost
        self.cluster = cluster
        self.store = store
        isArchiveSettled = hasNoArchive || !facts.archives.isEmpty
        newerArchive = archives.max { $0.element.last.index < $1.element.last.index }?.offset
    }

    /// A later generation wins unasked only with a store, since a recovery may have been abandoned.
    private static func cluster(in facts: RecoveryFacts, origin: String?) -> ClusterID? {
        let candidates = facts.clusters.filter { $0.description.hasPrefix(origin?.lowercased() ?? "") }
        if candidates.count == 1 { return candidates[0] }
        guard origin == nil, let own = facts.store?.configuration.clusterID else { return nil }
        return candidates.allSatisfy { $0 == own || own.succeeds($0) } ? own : nil
    }

    package var nextStep: Step {
        guard !facts.clusters.isEmpty else { return .reject(.noCopy) }
        guard let cluster else { return .reject(.clusterNotChosen(facts.clusters)) }
        if let newerArchive, facts.archives[newerArchive].configuration == nil { return .readArchive(newerArchive) }
        guard facts.diallers != nil else { return .listen }
        let uncontacted = others.filter { peer($0) == nil }
        guard uncontacted.isEmpty else { return .contact(uncontacted, cluster) }
        if let rejection = objectionFromPeers ?? objectionFromQuarantine { return .reject(rejection) }
        if let better = betterSurvivor { return .reject(.runElsewhere(better.label)) }
        if let rejection = objectionFromHistory ?? objectionFromMajority ?? objectionToLosses {
            return .reject(rejection)
        }
        guard isArchiveSettled else { return .reject(.archiveNotNamed) }
        return newerArchive.map(Step.useArchive) ?? .useStore
    }

    // MARK: Members

    /// According to the newest copy that can be read here.
    private var members: [Member] {
        let archived = newerArchive.flatMap { facts.archives[$0].configuration }
        return (archived?.members ?? store?.members)?.filter { $0.address != Member.loneAddress } ?? []
    }

    /// Whether the newest copy here is the store, and has the removal of its own member.
    package var isBeingRemoved: Bool { newerArchive == nil && store?.isBeingRemoved == true }

    /// Nil on a machine that was added later.
    package var ownMember: Member? {
        members.first { $0.id == store?.member } ?? members.first { $0.label == facts.nodeName }
    }

    /// One node for each other address that may have a copy.
    package var others: [Member] {
        // Those that this store has replaced were judged by an earlier recovery.
        let running = (facts.diallers ?? []).filter { dialler in
            dialler.cluster.map { store?.configuration.clusterID.succeeds($0) != true } ?? false
        }
        // Without a store, this node may be no member, which nobody dials. So its settings count too.
        let configured = (store == nil ? facts.configuredAddresses : []).map {
            Member(id: .founder(address: $0), store: .zero, address: $0, nodeName: "")
        }
        var nodes = [ownMember].compactMap(\.self)
        let ownCount = nodes.count
        for node in running.map(\.member) + members + configured {
            let isKnown = nodes.contains { $0.id == node.id || HostPort.areSame($0.address, node.address) }
            if !isKnown { nodes.append(node) }
        }
        return Array(nodes.dropFirst(ownCount))
    }

    /// Nil until it has been contacted.
    package func peer(_ member: Member) -> RecoveryFacts.Peer? {
        let reply = facts.peers[member.address]
        guard let dialler = facts.diallers?.first(where: { HostPort.areSame($0.member.address, member.address) }) else {
            return reply
        }
        if dialler.cluster == nil { return .empty }
        guard case .silent(let cause) = reply else { return reply }
        return .unknown("it dials this node, but cannot be reached: \(cause)")
    }

    /// - Parameter address: what the recovered node announces.
    package func retirement(at address: String) -> Retirement {
        guard !members.isEmpty else { return .all }
        guard let member = members.first(where: { $0.store != .zero && HostPort.areSame($0.address, address) }) else {
            return .unlikely
        }
        return isBeingRemoved && member.id == store?.member ? .thoseUnawareOfRemoval : .all
    }

    private struct Survivor {
        let member: Member
        let store: StoreID
        let last: LogPlace
    }

    private var survivors: [Survivor] {
        others.compactMap { member in
            guard case .store(let store, let end) = peer(member) else { return nil }
            return Survivor(
                member: member, store: store, last: LogPlace(term: end.durableTerm, index: end.durableIndex))
        }
    }

    /// The other members that show no data.
    private var missing: [Member] {
        let present = survivors.map(\.member)
        return others.filter { !present.contains($0) }
    }

    // MARK: Objections

    private var objectionFromPeers: Rejection? {
        if let member = others.first(where: { peer($0) == .successor }) {
            return .successorResponds(member.label)
        }
        for member in others {
            if case .unknown = peer(member) { return .unknownPeer(member.label) }
        }
        return nil
    }

    private var objectionFromQuarantine: Rejection? {
        guard store?.isQuarantined == true else { return nil }
        return newerArchive == nil && survivors.isEmpty ? nil : .quarantinedStoreNotComparable
    }

    private var hasConflict: Bool {
        facts.archives.contains { $0.cluster == cluster && store?.conflicts(with: $0) == true }
    }

    /// The operator chooses the archive by giving up this node's data.
    package var isStoreGivenUp: Bool { hasConflict && lost.contains(facts.nodeName) }

    private var objectionFromHistory: Rejection? { hasConflict && !isStoreGivenUp ? .historiesDiffer : nil }

    /// Whether this node's data takes no part, because there is none or the operator has given it up.
    private var isOwnDataLost: Bool { store == nil || isStoreGivenUp }

    private var objectionFromMajority: Rejection? {
        let voters = members.filter { $0.role == .voter }.map(\.id)
        func isMajority(_ some: [Survivor]) -> Bool { 2 * some.count > voters.count }
        var present = survivors
        if let store, store.canStart, !isOwnDataLost {
            if voters.isEmpty { return newerArchive == nil ? .majorityExists : .majorityLacksArchive }
            if let ownMember { present.append(Survivor(member: ownMember, store: ownMember.store, last: store.last)) }
        }
        present.removeAll { !voters.contains($0.member.id) }
        guard let store, newerArchive == nil else { return isMajority(present) ? .majorityLacksArchive : nil }
        let votes = Dictionary(grouping: present) { store.vote(of: $0.member.id, store: $0.store, end: $0.last) }
        let counting = votes[.counts] ?? []
        let uncertain = votes[.uncertain] ?? []
        if isMajority(counting) { return .majorityExists }
        return isMajority(counting + uncertain) ? .majorityUncertain(uncertain.map(\.member.label)) : nil
    }

    private var objectionToLosses: Rejection? {
        var confirmed: Set<String> = []
        let absent = (isOwnDataLost ? [ownMember].compactMap(\.self) : []) + missing
        let nodes = others + members
        for name in lost {
            guard let member = nodes.first(where: { $0.nodeName == name || HostPort.areSame($0.address, name) })
            else {
                if name == facts.nodeName, isOwnDataLost { continue }
                return .notAMember(name)
            }
            guard absent.contains(member) else { return .notLost(member.label) }
            confirmed.insert(member.label)
        }
        guard confirmed.count < absent.count || (lost.isEmpty && store == nil) else { return nil }
        return .lossNotConfirmed(absent.isEmpty ? [facts.nodeName] : absent.map(\.label).sorted())
    }

    /// A committed entry is in every log that ends later than it in the same term, and in none that ends earlier. With
    /// a later term, only the log itself can tell.
    private var betterSurvivor: Member? {
        let better = survivors.filter { survivor in
            let last = survivor.last
            if let store, !isStoreGivenUp {
                // A member that is being removed loses a tie, because the old members might not retire for it.
                guard last > store.last || (last == store.last && isBeingRemoved) else { return false }
            }
            guard let newerArchive else { return true }
            let archived = facts.archives[newerArchive].last
            return last.index >= archived.index && last.term >= archived.term
        }
        return better.max { $0.last < $1.last }?.member
    }
}
