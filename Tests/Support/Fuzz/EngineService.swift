import NIOCore
import Synchronization
import VikPlatform
import VikService
import VikStorage
import VikTestSupport
import VikWire

/// A leader without Raft and without a log. It applies each proposal to a real engine at once, and notes those that a
/// real cluster would fail on.
final class EngineService: KeyValueService {
    let gatewayMetrics = GatewayMetrics()
    private let engine: Engine
    private let errors: Mutex<[String]> = Mutex([])

    init() throws {
        engine = try Engine.open(
            directory: "/tables", fileSystem: MemoryFileSystem(), options: StoreExercise.engineOptions)
        let member = Member(id: .founder(address: ""), store: StoreID(high: 1, low: 1), address: "", nodeName: "node1")
        let configuration = Configuration(clusterID: ClusterID(high: 1, low: 1), members: [member], level: .newest)
        _ = try engine.apply([Entry(index: 1, term: 1, kind: .configuration, payload: configuration.encoded())])
    }

    var failures: [String] { errors.withLock { $0 } }
    var tokens: any TokenDirectory { engine.stateMachine.tokens }
    var cutoffs: any HistoryCutoffSource { engine.stateMachine.cutoffs }
    var counters: NodeCounters { NodeCounters() }
    var metrics: NodeMetrics { NodeMetrics() }

    var status: NodeStatus {
        var status = NodeStatus(isReplicated: true, nodeID: "node1")
        status.role = .leader
        status.level = .newest
        status.term = 1
        status.leaderID = status.nodeID
        status.commitIndex = engine.appliedIndex
        status.appliedIndex = engine.appliedIndex
        status.lastIndex = engine.appliedIndex
        return status
    }

    func randomSecret() -> [UInt8] { Array(repeating: 7, count: 32) }

    func write(_ proposal: Proposal, for caller: Caller<WriteOutcome>) {
        do {
            caller.deliver(try commit(proposal))
        } catch {
            errors.withLock { $0.append("a \(proposal.kind) cannot be committed: \(error)") }
            caller.deliver(.notApplied(.overloaded))
        }
    }

    private func commit(_ proposal: Proposal) throws -> WriteOutcome {
        let index: LogIndex = engine.appliedIndex + 1
        let entries: [Entry] = Entry.batch(from: index, term: 1, [proposal])
        try WireProperties.sendToFollower(entries[0])
        let results: [CommandResult?] = try engine.apply(entries, reading: proposal.reads.map { [index: $0] } ?? [:])
        while let job = engine.takeBackgroundJob() { try job.run() }
        return .written(version: index, result: results[0] ?? .applied(operations: 0))
    }

    func read(_ query: Query, _ options: ReadOptions, for caller: Caller<ReadOutcome>) {
        do throws(StorageError) {
            caller.deliver(try outcome(of: query, in: engine.view()))
        } catch {
            errors.withLock { $0.append("\(query) fails: \(error)") }
            caller.deliver(.notServed(.overloaded))
        }
    }

    private func outcome(of query: Query, in view: EngineView) throws(StorageError) -> ReadOutcome {
        switch query {
        case .changes(nil, _): return .served(.changes(ChangeBatch(through: view.index)), index: view.index)
        case .changes, .changesWithPrevious, .log: return .notServed(.overloaded)
        case .history(let query):
            guard case .found(let result, let index) = try engine.execute(query, in: view) else {
                return .notServed(.beforeHistory(try engine.historyExtent(in: view)))
            }
            return .served(result, index: index)
        default: return .served(try view.execute(query), index: view.index)
        }
    }

    func administer(
        _ request: AdminRequest, forwards: Bool, stamp: AuthorizationStamp, for caller: Caller<AdminOutcome>
    ) {
        caller.deliver(.changed(index: engine.appliedIndex))
    }

    func report(_ subject: PeerRequest.Subject, of nodeName: String, for caller: Caller<ReportOutcome>) {
        caller.deliver(.noReport(.noSuchMember(nodeName)))
    }

    func backUp(_ step: BackupStep, for caller: Caller<BackupOutcome>) { caller.deliver(.notServed(.backupUnderWay)) }
    func abandonBackup(_ id: UInt64) {}
}
