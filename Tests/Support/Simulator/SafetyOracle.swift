import NIOCore
import VikNode
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Records everything the nodes do, and checks each step against Raft's guarantees (Ongaro and Ousterhout 2014, figure
/// 3). A plain value.
struct SafetyOracle {
    private struct Place: Hashable {
        let index: LogIndex
        let term: Term
    }

    private struct Known {
        let previousTerm: Term
        let entry: Entry
        /// When the entry first appeared in any log, in microseconds.
        let since: UInt64
    }

    private struct Ballot: Hashable {
        let store: StoreID
        let term: Term
    }

    private var leaders: [Term: MemberID] = [:]
    private var ballots: [Ballot: MemberID] = [:]
    private var known: [Place: Known] = [:]
    private var base: LogIndex = 0
    /// The committed entries after `base`.
    private(set) var committed: [Entry] = []
    private(set) var model = StateModel()
    private var lives = TrueLifetimes()
    /// The newest committed configuration.
    private(set) var configuration: Configuration?
    private(set) var configurationIndex: LogIndex = 0
    /// Every member id ever used.
    private var memberIDs: Set<MemberID> = []
    /// The highest index that a store, lost or not, acknowledged to the leader of a term.
    var acknowledged: [StoreID: [Term: LogIndex]] = [:]
    /// The highest index of a write or linearizable read whose response has reached a client.
    var heardIndex: LogIndex = 0
    /// What clients did and saw.
    var history = History()

    init() {}

    /// A cluster that starts with existing data.
    ///
    /// - Parameter state: the state at `index`, after which the log starts.
    init(_ configuration: Configuration, after index: LogIndex, _ state: ClusterModel) {
        base = index
        self.configuration = configuration
        configurationIndex = index
        memberIDs = Set(configuration.members.map(\.id))
        heardIndex = index
        model = StateModel(state, at: index)
        history.operations = model.allKeys.map { key in
            let value = model.get(key, at: index)!
            return HistoryOperation(
                client: .max, kind: .put, key: key, value: SimulatedValue.name(value.bytes), call: 0, return: 1,
                outcome: .ok)
        }
    }

    var committedIndex: LogIndex { base + committed.count }

    /// The committed entry at `index`, if it is known.
    func committedEntry(at index: LogIndex) -> Entry? {
        index > base && index <= committedIndex ? committed[Int(index - base) - 1] : nil
    }

    // MARK: Votes and leaders

    mutating func voted(_ store: StoreID, for candidate: MemberID, in term: Term) throws(Violation) {
        let ballot = Ballot(store: store, term: term)
        if let other = ballots.updateValue(candidate, forKey: ballot), other != candidate {
            throw Violation("a store voted for both \(other) and \(candidate) in term \(term)")
        }
    }

    /// - Returns: whether this leader is new.
    mutating func leads(_ core: borrowing RaftCore) throws(Violation) -> Bool {
        if let leader = leaders[core.term] {
            if leader != core.id { throw Violation("\(leader) and \(core.id) both lead in term \(core.term)") }
            return false
        }
        leaders[core.term] = core.id
        // A delayed election may finish after a newer leader has committed entries; its winner need not have those.
        for entry in committed where entry.term < core.term {
            guard let term = core.termOfEntry(at: entry.index) else {
                if entry.index <= core.lastIndex { continue }
                throw Violation("leader \(core.id) of term \(core.term) lacks committed entry \(entry.index)")
            }
            if term != entry.term {
                throw Violation(
                    "leader \(core.id) of term \(core.term) has term \(term) at committed entry \(entry.index), not "
                        + "\(entry.term)")
            }
        }
        return true
    }

    // MARK: Logs

    /// Checks an entry in a log for log matching: an index and term always identify the same entry and previous term.
    mutating func contains(_ entry: Entry, after previousTerm: Term, at now: UInt64) throws(Violation) {
        let place = Place(index: entry.index, term: entry.term)
        guard let before = known[place] else {
            known[place] = Known(previousTerm: previousTerm, entry: entry, since: now)
            return
        }
        // There is nothing to compare if the term of the base is no longer known.
        if before.previousTerm != previousTerm, previousTerm != .max {
            throw Violation("entry \(entry.index) of term \(entry.term) follows two different terms")
        }
        if before.entry != entry { throw Violation("two entries have index \(entry.index) and term \(entry.term)") }
    }

    /// Records that a node considers `index` committed, with `term` in its own log (nil if compacted).
    ///
    /// - Returns: whether it is the first node to do so.
    mutating func commits(
        _ index: LogIndex, term: Term?, by member: MemberID, at now: UInt64
    ) throws(Violation) -> Bool {
        if let entry = committedEntry(at: index) {
            if let term, entry.term != term {
                throw Violation("\(member) commits term \(term) at \(index), others committed term \(entry.term)")
            }
            return false
        }
        guard let term, index == committedIndex + 1, let known = known[Place(index: index, term: term)] else {
            throw Violation("\(member) commits entry \(index), which no log is known to hold")
        }
        let entry = known.entry
        committed.append(entry)
        let level = Proposal(entry.kind, entry.payload).level
        if level > configuration?.level ?? .first { throw Violation("entry \(index) needs level \(level)") }
        if let configuration, configuration.level < .oldest { throw Violation("the cluster is below the oldest level") }
        // Only clock entries look back, and a copy would cost every other entry as much as the whole state.
        let before = entry.kind == .clock ? model.newest : ClusterModel()
        switch entry.kind {
        case .noOp, .cleanup, .archive: break
        case .command: try model.apply(entry.payload, at: index)
        case .transaction: try model.decide(entry.payload, at: index, configuration)
        case .clock: try model.advance(entry.payload, in: term, at: index)
        case .lease: try model.carryOut(entry.payload, at: index, configuration)
        case .token: try model.changeTokens(entry.payload, at: index)
        case .history: try model.noteHistory(entry.payload, at: index)
        case .configuration: try recordConfiguration(entry)
        }
        defer { lives.follow(entry, to: model, since: known.since) }
        if entry.kind == .clock {
            for id in before.leases.keys where model.newest.leases[id] == nil {
                guard let due = lives.earliestEnd(of: id), known.since < due else { continue }
                throw Violation("lease \(id) ends \(due - known.since) us before its time")
            }
        }
        if let ends = model.ends[index], !ends.isEmpty { try noteEnds(ends, of: known, before, at: now) }
        return true
    }

    /// Records expired keys. To clients, expiry looks like a delete.
    private mutating func noteEnds(
        _ ends: [(key: [UInt8], cause: Change.Cause)], of known: Known, _ before: ClusterModel, at now: UInt64
    ) throws(Violation) {
        for (key, cause) in ends {
            let name = String(decoding: key, as: UTF8.self)
            history.operations.append(
                HistoryOperation(
                    client: .max, kind: .delete, key: name, call: known.since * 1_000, return: now * 1_000, outcome: .ok
                ))
            let isRevoked = known.entry.kind == .lease
            if !isRevoked, let due = lives.earliestEnd(of: key, in: before), known.since < due {
                throw Violation("\(name) ends by \(cause) \(due - known.since) us before its time")
            }
        }
    }

    private mutating func recordConfiguration(_ entry: Entry) throws(Violation) {
        guard let new = try? Configuration(from: entry.payload) else {
            throw Violation("committed configuration \(entry.index) does not decode")
        }
        if let old = configuration {
            if old.clusterID != new.clusterID { throw Violation("the cluster changed its incarnation") }
            let before = Dictionary(uniqueKeysWithValues: old.members.map { ($0.id, $0) })
            let after = Dictionary(uniqueKeysWithValues: new.members.map { ($0.id, $0) })
            if old.level > new.level { throw Violation("the cluster's level fell") }
            // Names and addresses do not affect a majority, and one entry may record several.
            let changes = Set(before.keys).union(after.keys).count { id in
                before[id]?.role != after[id]?.role || before[id]?.store != after[id]?.store
            }
            if changes > 1 { throw Violation("a configuration changes \(changes) members at once") }
            for id in after.keys where before[id] == nil {
                if !memberIDs.insert(id).inserted { throw Violation("the member id \(id) is used again") }
            }
        }
        memberIDs.formUnion(new.members.map(\.id))
        configuration = new
        configurationIndex = entry.index
    }
}

/// The earliest times at which keys and leases may expire, by the simulation's true clock. A plain value.
struct TrueLifetimes {
    /// In microseconds.
    private var keys: [[UInt8]: UInt64] = [:]
    private var leases: [LeaseID: UInt64] = [:]

    /// - Parameters:
    ///   - model: the state after the entry.
    ///   - since: when the entry first appeared in a log.
    mutating func follow(_ entry: Entry, to model: StateModel, since: UInt64) {
        switch entry.kind {
        case .transaction:
            guard let transaction = try? Transaction(from: entry.payload) else { return }
            guard let decision = model.decisions[entry.index], decision.firstRun == 0 else { return }
            for operation in transaction.operations(for: decision.outcome) {
                let isNew = model.get(String(decoding: operation.key, as: UTF8.self), at: entry.index - 1) == nil
                switch operation {
                case .put(let key, _, .limited(let ttl)), .touch(let key, let ttl, _):
                    keys[key] = since + ttl.milliseconds * 1_000
                case .increment(let key, _, let ttl?) where isNew: keys[key] = since + ttl.milliseconds * 1_000
                default: break
                }
            }
        case .lease:
            if case .forbidden = model.leaseOutcomes[entry.index] { return }
            let renewed: [LeaseID]
            switch try? LeaseCommand(from: entry.payload) {
            case .grant, .grantChosen:
                guard case .granted(let id) = model.leaseOutcomes[entry.index] else { return }
                renewed = [id ?? LeaseID(grantedAt: entry.index)]
            case .renew(let ids): renewed = ids
            case .end, nil: renewed = []
            }
            for id in renewed { leases[id] = model.newest.leases[id].map { since + $0.ttl.milliseconds * 1_000 } }
        default: break
        }
    }

    /// Nil if the lease was part of the cluster's initial data.
    func earliestEnd(of lease: LeaseID) -> UInt64? { leases[lease] }

    func earliestEnd(of key: [UInt8], in model: ClusterModel) -> UInt64? {
        switch model.values[key]?.expiration {
        case .at: keys[key]
        case .withLease(let lease): earliestEnd(of: LeaseID(rawValue: lease))
        case .after, nil: nil
        }
    }
}
