import NIOCore

/// The clients' work over the whole benchmark: runs, then reading back. Confined to their event loop.
final class Session {
    private let plan: ClusterPlan
    private let system: any SystemUnderTest
    private let eventLoop: any EventLoop
    private let ledger: Ledger
    /// Keyed by client count.
    private var keys: [Int: KeyCycles] = [:]
    /// The load started by ``putUntilStopped(clients:rate:)``.
    private var endless: Load?
    private weak var running: ClientLoop<Load>?
    private var interruption: ClockReading?

    init(_ plan: ClusterPlan, _ workload: Workload, system: any SystemUnderTest, eventLoop: any EventLoop) {
        self.plan = plan
        self.system = system
        self.eventLoop = eventLoop
        ledger = Ledger(keys: plan.keys, workload)
    }

    var acknowledgedKeys: Int { ledger.acknowledgedKeys }
    var uncheckedPuts: Int { ledger.uncheckedPuts }

    /// Runs the plan's operations at its rate. When its time is up, a run finishes the operations in progress.
    func run(_ length: RunLength, clients: Int, label: String) -> EventLoopFuture<RunFigures> {
        let load = load(length.maximumOperations(at: plan.rate), readPercent: plan.readPercent, clients)
        let figures = run(load, clients, plan.rate, ProgressLine(label: label))
        if let deadline = length.deadline(at: plan.rate) {
            eventLoop.assumeIsolated().scheduleTask(in: deadline) { load.stop() }
        }
        return figures
    }

    /// Ends the current run once its attempts in progress are done.
    func interrupt() {
        interruption = ClockReading()
        running?.stop(because: "interrupted")
    }

    /// Has each client make one request. If that fails, so will the run, which reports it.
    func connect(clients: Int) -> EventLoopFuture<Void> {
        let loop = ClientLoop(
            OneGetEach(clients: clients), clients: clients, RetryPolicy(timeout: .zero), system: system,
            eventLoop: eventLoop, progress: ProgressLine(label: "connecting"))
        return loop.run().assumeIsolated().map { extendLifetime(loop) }.nonisolated()
    }

    func putUntilStopped(clients: Int, rate: Int) -> EventLoopFuture<RunFigures> {
        let load = load(nil, readPercent: 0, clients)
        endless = load
        return run(load, clients, rate, nil)
    }

    func stopPutting() {
        endless?.stop()
        endless = nil
    }

    func readBack(node: Int?, label: String) -> EventLoopFuture<ReadBackFigures> {
        let loop = ClientLoop(
            ReadBack(node: node, ledger: ledger), clients: ReadBack.clients, plan.retries, system: system,
            eventLoop: eventLoop, progress: ProgressLine(label: label))
        return loop.run().assumeIsolated().map {
            ReadBackFigures(
                keys: loop.source.keys, checked: loop.source.checked, wrongValues: loop.source.wrongValues,
                obstacle: loop.stopReason ?? loop.record.firstFailure)
        }.nonisolated()
    }

    private func load(_ total: Int?, readPercent: Int, _ clients: Int) -> Load {
        let cycles = keys[clients] ?? KeyCycles(keys: plan.keys, clients: clients, seed: plan.seed)
        keys[clients] = cycles
        return Load(
            total: total, readPercent: readPercent, checksEveryPut: plan.checksEveryPut, ledger: ledger, keys: cycles)
    }

    private func run(
        _ load: Load, _ clients: Int, _ rate: Int?, _ progress: ProgressLine?
    ) -> EventLoopFuture<RunFigures> {
        let loop = ClientLoop(
            load, clients: clients, pace: rate.map { Pace(perSecond: $0) }, plan.retries, system: system,
            eventLoop: eventLoop, progress: progress)
        running = loop
        system.findLeader()
        let start = ClockReading()
        return loop.run().assumeIsolated().map { [self] in
            var elapsed = start.elapsed(until: ClockReading())
            if let rate {
                // The last operation has its whole interval too, or three in 2 s would exceed a rate of 1.
                let planned = TimeAmount(seconds: Double(loop.record.successes) / Double(rate))
                elapsed.wallTime = max(elapsed.wallTime, planned)
            }
            var figures = RunFigures(loop.record, loop.timeline, elapsed: elapsed)
            figures.wrongValues = load.wrongValues
            figures.abandoned = loop.record.abandoned + load.dropped
            figures.stopReason = loop.stopReason
            figures.isInterrupted = interruption != nil
            if let rate, let interruption {
                let due = min(
                    Int(start.elapsed(until: interruption).wallTime.inSeconds * Double(rate)), load.total ?? .max)
                figures.abandoned = max(loop.record.abandoned, due - loop.record.successes)
            }
            return figures
        }.nonisolated()
    }
}

/// One get for each client, which opens its connection. Confined to the clients' event loop.
final class OneGetEach: OperationSource {
    let total: Int?
    private var waiting: Set<Int>

    init(clients: Int) {
        total = clients
        waiting = Set(0..<clients)
    }

    func next(client: Int) -> Operation? {
        waiting.remove(client).map { .get(key: $0, node: nil) }
    }

    /// The key need not exist yet, so any value is valid.
    func completed(_ operation: Operation, _ outcome: Outcome) {}
}
