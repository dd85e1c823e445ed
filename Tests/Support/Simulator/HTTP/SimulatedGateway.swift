import Logging
import NIOCore
import NIOEmbedded
import Synchronization
import VikGateway
import VikNetwork
import VikNode
import VikService
import VikStorage
import VikTestSupport
import VikWire

/// The production gateway of one simulated process, on an embedded event loop that follows the simulated clock. After
/// every turn it checks what the turn has cost. Bound to its simulation.
final class SimulatedGateway {
    /// The most that the change feed may do without yielding: its budget, and the job that exceeds it.
    private static let maxFeedTurn = 2_000_000
    /// The most bytes that streams may be sent in one turn.
    private static let maxStreamedBytes = 2 << 20
    /// In microseconds. The loop's timers are not visible, so it is run at growing intervals after any activity.
    private static let intervals: ClosedRange<UInt64> = 50...3_200

    unowned let simulation: Simulation
    unowned let process: SimulatedProcess
    let eventLoop = EmbeddedEventLoop()
    let loop: GatewayLoop
    private let options: GatewayOptions
    private let service: SimulatedService
    private(set) var connections: [SimulatedConnection] = []
    private(set) var isStopping = false

    private var lastRun: UInt64
    private var interval = intervals.lowerBound
    /// Identifies the newest scheduled run, and its time.
    private var next = (number: 0, time: UInt64.max)
    private var isActive = false
    private var turn = (time: NIODeadline.distantPast, streamedBytes: 0)
    /// The bytes of watch streams that the simulated kernel has not taken.
    var unsentStreamBytes = 0

    init(of process: SimulatedProcess, _ options: GatewayOptions, in simulation: Simulation) {
        self.simulation = simulation
        self.process = process
        self.options = options
        service = SimulatedService(board: process.board, engine: process.engine, seed: UInt64(process.number))
        loop = GatewayLoop(
            eventLoop: eventLoop, service: service, options: options,
            redirect: LeaderRedirect(ownAddress: APIAddress("\(process.node.nodeName):8080")),
            budget: ConnectionBudget(maxConnections: options.maxConnections), auditLog: nil,
            rootToken: Rotating(try! TokenFile.rootToken(Array(TokenWorkload.root.utf8))),
            logger: Logger(label: process.node.nodeName) { _ in SwiftLogNoOpLogHandler() })
        lastRun = simulation.now
    }

    func add(_ connection: SimulatedConnection) { connections.append(connection) }
    func remove(_ connection: SimulatedConnection) { connections.removeAll { $0 === connection } }

    /// Runs the loop soon, because a reply or a client's bytes may be waiting.
    func wake() { schedule(after: Self.intervals.lowerBound) }

    /// Runs `event` on the loop, as a socket event would.
    func handle(_ event: () -> Void) {
        advance()
        event()
        isActive = true
        finishTurn()
    }

    func noteWrite(of bytes: Int, isStream: Bool) {
        isActive = true
        guard isStream else { return }
        if turn.time != eventLoop.now { turn = (eventLoop.now, 0) }
        turn.streamedBytes += bytes
        unsentStreamBytes += bytes
        if turn.streamedBytes > Self.maxStreamedBytes { fail("sends \(turn.streamedBytes) bytes in one turn") }
        // A part may exceed its size by one key and the JSON around it.
        if unsentStreamBytes > options.maxUnsentBytes / 2 + 256 * connections.count {
            fail("holds \(unsentStreamBytes) bytes for its watchers")
        }
    }

    func stop() {
        isStopping = true
        handle { _ = loop.stop() }
    }

    /// The process has ended, or the run.
    func shutDown() {
        isStopping = true
        if service.metrics.throttledWrites > 0 { simulation.coverage[.throttledWrites] = 1 }
        for connection in connections { connection.reset() }
        _ = loop.stop()
        try? eventLoop.syncShutdownGracefully()
        _ = service.inputs.takeAll()
    }

    private func schedule(after delay: UInt64) {
        guard simulation.now + delay < next.time else { return }
        next = (next.number + 1, simulation.now + delay)
        simulation.at(process, after: delay) { [self, number = next.number] in
            guard number == next.number else { return }
            next.time = .max
            advance()
            finishTurn()
        }
    }

    private func advance() {
        // After a pause, a real loop runs a repeating timer once and not once for every period that it has missed.
        eventLoop.advanceTime(by: .microseconds(Int64(min(simulation.now - lastRun, 10_000))))
        lastRun = simulation.now
    }

    private func finishTurn() {
        eventLoop.run()
        for input in service.inputs.takeAll() {
            simulation.arrive(input, at: process)
            isActive = true
        }
        for violation in service.violations.takeAll() { fail(violation) }
        let feed = loop.usage.feed
        if feed.longestTurn > Self.maxFeedTurn { fail("works \(feed.longestTurn) ns for watchers in one turn") }
        if feed.bytes > options.maxUnsentBytes + (1 << 20) { fail("buffers \(feed.bytes) bytes of changes") }
        interval = isActive ? Self.intervals.lowerBound : min(2 * interval, Self.intervals.upperBound)
        isActive = false
        schedule(after: interval)
    }

    private func fail(_ text: String) { simulation.fail("\(process.node.nodeName)'s gateway \(text)") }
}

/// Holds the gateway's requests until the simulation hands them to the shell.
private final class SimulatedService: KeyValueService {
    let inputs = Mailbox<NodeInput>()
    let violations = Mailbox<String>()
    let tokens: any TokenDirectory
    let cutoffs: any HistoryCutoffSource
    let gatewayMetrics = GatewayMetrics()
    private let board: StatusBoard
    private let random: Mutex<SplitMix64>

    init(board: StatusBoard, engine: Engine, seed: UInt64) {
        self.board = board
        tokens = engine.stateMachine.tokens
        cutoffs = engine.stateMachine.cutoffs
        random = Mutex(SplitMix64(seed: seed))
    }

    func randomSecret() -> [UInt8] { random.withLock { random in (0..<32).map { _ in random.next() } } }

    func write(_ proposal: Proposal, for caller: Caller<WriteOutcome>) {
        inputs.append(.request(.write(proposal, caller)))
    }

    /// Also checks that only the last entry of a batch takes its changes beyond the requested size.
    func read(_ query: Query, _ options: ReadOptions, for caller: Caller<ReadOutcome>) {
        guard case .changes(_, let maxBytes) = query else {
            return inputs.append(.request(.read(query, options, caller)))
        }
        let sink = ReplySink<ReadOutcome> { [violations] replies in
            for case .served(.changes(let batch?), _) in replies.map(\.outcome) {
                let bytes = batch.entries.dropLast().flatMap(\.changes).reduce(0) { $0 + $1.bytes }
                if bytes > maxBytes { violations.append("gets \(bytes) bytes of changes after asking for \(maxBytes)") }
            }
            caller.sink.deliver(replies)
        }
        inputs.append(.request(.read(query, options, Caller(sink, requestID: caller.requestID))))
    }

    func administer(
        _ request: AdminRequest, forwards: Bool, stamp: AuthorizationStamp, for caller: Caller<AdminOutcome>
    ) {
        inputs.append(.request(.administer(request, forwards: forwards, stamp: stamp, caller)))
    }

    func report(_ subject: PeerRequest.Subject, of nodeName: String, for caller: Caller<ReportOutcome>) {
        inputs.append(.request(.report(subject, of: nodeName, caller)))
    }

    func backUp(_ step: BackupStep, for caller: Caller<BackupOutcome>) {
        inputs.append(.request(.backUp(step, caller)))
    }
    func abandonBackup(_ id: UInt64) { inputs.append(.request(.abandonBackup(id))) }
    var status: NodeStatus { board.status }
    var counters: NodeCounters { board.counters }
    var metrics: NodeMetrics { board.metrics }
}
