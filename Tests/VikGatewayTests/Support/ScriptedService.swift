import NIOCore
import Synchronization
import VikService
import VikServiceTestSupport
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// A fake node for the gateway tests: a dictionary whose next outcome can be forced and whose replies can be held back.
/// Thread-safe.
final class ScriptedService: KeyValueService {
    enum BackupCall: Equatable {
        case begin(isStale: Bool)
        case next(UInt64)
        case abandon(UInt64)
    }

    private struct State {
        var values: [[UInt8]: StoredValue] = [:]
        var index: LogIndex = 1
        var status: NodeStatus
        var metrics = NodeMetrics()
        var dictated: AnyOutcome?
        var isHolding = false
        var heldWrites: [(reply: Reply<WriteOutcome>, sink: ReplySink<WriteOutcome>)] = []
        /// Each delivers one reply of another kind.
        var heldOthers: [@Sendable () -> Void] = []
        var writes = 0
        var servesLocks = false
        var transactionReads: [TransactionReadResult]?
        /// Also tracks idempotency keys.
        var model = ClusterModel()

        /// A transaction's reads see the state after it, regardless of their position.
        func read(_ along: TransactionReads?, _ decision: Decision) -> [TransactionReadResult] {
            let reads = decision.outcome == .then ? along?.then : along?.otherwise
            if decision.firstRun != 0 { return (reads ?? []).map { _ in .omitted } }
            return transactionReads ?? (reads ?? []).map { .value(values[$0.key]) }
        }
        var consistencies: [ReadConsistency] = []
        var backupSteps: [BackupCall] = []
        /// The parts of every backup; nil is a lost part.
        var backup: [ByteBuffer?] = []

        var wishes: [AdminRequest] = []
    }

    private let state: Mutex<State>
    let registry = TokenRegistry()
    var tokens: any TokenDirectory { registry }
    let cutoffs: any HistoryCutoffSource = HistoryCutoffRegistry()
    let gatewayMetrics = GatewayMetrics()

    init() {
        state = Mutex(State(status: Self.leader))
    }

    static let leader = {
        var status = NodeStatus(isReplicated: true, nodeID: "node1")
        status.role = .leader
        status.term = 3
        status.leaderID = "node1"
        status.leaderAPIAddress = APIAddress("10.0.0.1:8080")
        status.commitIndex = 9
        status.appliedIndex = 8
        status.lastIndex = 10
        status.memtableBytes = 11
        status.logBytes = 12
        status.tableCount = 13
        return status
    }()

    static func follower(of address: String?) -> NodeStatus {
        var status = NodeStatus(isReplicated: true, nodeID: "node2")
        status.term = 3
        status.leaderID = address.map { _ in "node1" }
        status.leaderAPIAddress = address.map { APIAddress($0) }
        return status
    }

    var status: NodeStatus {
        get { state.withLock { $0.status } }
        set { state.withLock { $0.status = newValue } }
    }

    var metrics: NodeMetrics {
        get { state.withLock { $0.metrics } }
        set { state.withLock { $0.metrics = newValue } }
    }

    /// The outcome of every request that can have it, until reset to nil.
    var dictated: AnyOutcome? {
        get { state.withLock { $0.dictated } }
        set { state.withLock { $0.dictated = newValue } }
    }

    /// What transactions read instead, if not nil.
    var transactionReads: [TransactionReadResult]? {
        get { state.withLock { $0.transactionReads } }
        set { state.withLock { $0.transactionReads = newValue } }
    }

    /// The steps that the gateway has requested since the backup was offered.
    var backupSteps: [BackupCall] { state.withLock(\.backupSteps) }

    func offerBackup(_ parts: [ByteBuffer?]) {
        state.withLock { state in
            state.backup = parts
            state.backupSteps = []
        }
    }

    var writes: Int { state.withLock { $0.writes } }
    var consistencies: [ReadConsistency] { state.withLock { $0.consistencies } }
    var heldCount: Int { state.withLock { $0.heldWrites.count + $0.heldOthers.count } }
    var contents: [[UInt8]: StoredValue] { state.withLock { $0.values } }

    /// Grants leases, which never expire, and wakes each waiter at once.
    func serveLocks() {
        state.withLock { $0.servesLocks = true }
    }

    func hold() {
        state.withLock { $0.isHolding = true }
    }

    /// Delivers the held replies, those to writes in one batch per sink.
    func release() {
        let (writes, others) = state.withLock { state in
            defer {
                state.heldWrites = []
                state.heldOthers = []
                state.isHolding = false
            }
            return (state.heldWrites, state.heldOthers)
        }
        for held in Dictionary(grouping: writes, by: { ObjectIdentifier($0.sink) }).values {
            held[0].sink.deliver(held.map(\.reply))
        }
        for deliver in others { deliver() }
    }

    func fill(_ pairs: [[UInt8]: [UInt8]]) {
        state.withLock { $0.values = pairs.mapValues { StoredValue(bytes: $0, version: 1) } }
    }

    func write(_ proposal: Proposal, for caller: Caller<WriteOutcome>) {
        reply(caller) { state in
            switch state.dictated {
            case .written(let version, let result): return .written(version: version, result: result)
            case .notApplied(let rejection): return .notApplied(rejection)
            case .unknown(let reason): return .unknown(reason)
            default: break
            }
            state.index += 1
            state.writes += 1
            let index = state.index
            if proposal.kind == .lease, state.servesLocks {
                return .written(
                    version: index, result: try! state.model.apply(lease: proposal.payload, at: index).result)
            }
            // It has no clock.
            if proposal.kind == .lease || proposal.kind == .token { return .notApplied(.notEnabled) }
            if proposal.kind == .transaction {
                let transaction = try! Transaction(from: proposal.payload)
                state.model.values = state.values
                let decision = state.model.apply(transaction, at: index)
                state.values = state.model.values
                let reads = state.read(proposal.reads, decision)
                return .written(version: index, result: .decided(decision, reads))
            }
            var changes: [([UInt8], [UInt8]?)] = []
            let count = try! Command.forEachOperation(in: proposal.payload) { _, key, value in
                changes.append((Array(key), value.map { Array($0) }))
            }
            for (key, value) in changes {
                state.values[key] = value.map { StoredValue(bytes: $0, version: index) }
            }
            return .written(version: index, result: .applied(operations: count))
        }
    }

    func read(_ query: Query, _ options: ReadOptions, for caller: Caller<ReadOutcome>) {
        reply(caller) { state in
            if case .served(let result, let index) = state.dictated {
                // A node would wait for the next change, and a reader that got a reply at once would never rest.
                if case .changes(index?, _) = query { return .notServed(.overloaded) }
                return .served(result, index: index)
            }
            if case .notServed(let rejection) = state.dictated { return .notServed(rejection) }
            state.consistencies.append(options.consistency)
            switch query {
            case .pinned(_, let range):
                return .served(.page(RangePage(items: [], next: range.start)), index: state.index)
            case .get(let key):
                return .served(.value(state.values[key]), index: state.index)
            case .stateHash: return .served(.stateHash(0x0123_4567_89AB_CDEF), index: state.index)
            case .changes where state.servesLocks: return .served(.changes(nil), index: state.index)
            // It has no log.
            case .changes, .changesWithPrevious, .history, .log, .listing, .lease, .leases, .tokens:
                return .notServed(.overloaded)
            case .decide(let transaction, let along):
                var model = ClusterModel()
                model.values = state.values
                let decision = model.apply(transaction, at: state.index)
                return .served(.decided(decision, state.read(along, decision)), index: state.index)
            case .range(let range):
                let start = range.start
                let end = range.end
                let limit = range.limit
                let maxBytes = range.maxBytes
                let keys = state.values.keys.filter {
                    !$0.lexicographicallyPrecedes(start) && (end.isEmpty || $0.lexicographicallyPrecedes(end))
                }.sorted { $0.lexicographicallyPrecedes($1) }
                var items: [RangePage.Item] = []
                var bytes = 0
                if range.content == .count {
                    var page = RangePage(items: [], next: nil)
                    page.count = keys.count
                    return .served(.page(page), index: state.index)
                }
                for key in range.isDescending ? keys.reversed() : keys {
                    let value = state.values[key]!.bytes
                    bytes += key.count + value.count
                    if items.count == limit || (bytes > maxBytes && !items.isEmpty) {
                        let next = range.isDescending ? items.last!.key : key
                        return .served(.page(RangePage(items: items, next: next)), index: state.index)
                    }
                    items.append(
                        RangePage.Item(
                            key: key, value: value, version: state.values[key]!.version,
                            metadata: state.values[key]!.metadata))
                }
                return .served(.page(RangePage(items: items, next: nil)), index: state.index)
            }
        }
    }

    func administer(
        _ request: AdminRequest, forwards: Bool, stamp: AuthorizationStamp, for caller: Caller<AdminOutcome>
    ) {
        reply(caller) { state in
            if case .notChanged(let rejection) = state.dictated { return .notChanged(rejection) }
            if case .unknown(let reason) = state.dictated { return .unknown(reason) }
            state.wishes.append(request)
            state.index += 1
            return .changed(index: state.index)
        }
    }

    /// Each member responds with its name.
    func report(_ subject: PeerRequest.Subject, of nodeName: String, for caller: Caller<ReportOutcome>) {
        reply(caller) { state in
            if case .notChanged(let rejection) = state.dictated { return .noReport(rejection) }
            return .report(ByteBuffer(string: nodeName))
        }
    }

    func backUp(_ step: BackupStep, for caller: Caller<BackupOutcome>) {
        reply(caller) { state in
            if case .notServed(let rejection) = state.dictated { return .notServed(rejection) }
            switch step {
            case .begin(let options): state.backupSteps.append(.begin(isStale: options.consistency == .stale))
            case .next(let id): state.backupSteps.append(.next(id))
            }
            let number = state.backupSteps.count { if case .next = $0 { true } else { false } }
            guard let part = state.backup[number % state.backup.count] else { return .notServed(.gone) }
            return .part(BackupPart(id: 7, bytes: part, isLast: number == state.backup.count - 1), index: state.index)
        }
    }

    func abandonBackup(_ id: UInt64) { state.withLock { $0.backupSteps.append(.abandon(id)) } }

    var counters: NodeCounters { NodeCounters() }
    /// The operator requests received.
    var wishes: [AdminRequest] { state.withLock { $0.wishes } }

    private func reply<Outcome>(_ caller: Caller<Outcome>, _ work: (inout State) -> Outcome) {
        let now = state.withLock { state -> Outcome? in
            let outcome = work(&state)
            guard state.isHolding else { return outcome }
            if let outcome = outcome as? WriteOutcome, let sink = caller.sink as? ReplySink<WriteOutcome> {
                state.heldWrites.append((Reply(requestID: caller.requestID, outcome: outcome), sink))
            } else {
                state.heldOthers.append { caller.deliver(outcome) }
            }
            return nil
        }
        if let now { caller.deliver(now) }
    }
}
