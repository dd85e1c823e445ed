import NIOCore

/// The clients' work over the whole benchmark: runs of puts, then reading back. Confined to their event loop.
final class Session {
    private let system: any SystemUnderTest
    private let eventLoop: any EventLoop
    private let workload: Workload
    private let ledger: Ledger
    /// Keyed by client count.
    private var keys: [Int: KeyCycles] = [:]
    /// The load started by ``putUntilStopped(clients:rate:)``.
    private var endless: Puts?

    init(_ plan: ClusterPlan, _ workload: Workload, system: any SystemUnderTest, eventLoop: any EventLoop) {
        self.system = system
        self.eventLoop = eventLoop
        self.workload = workload
        ledger = Ledger(keys: plan.keys)
    }

    /// - Parameter rate: puts per second of an open loop, or nil for a closed loop.
    func put(_ operations: Int, clients: Int, rate: Int?, label: String) -> EventLoopFuture<RunFigures> {
        run(puts(operations, clients), clients, rate, ProgressLine(label: label))
    }

    func putUntilStopped(clients: Int, rate: Int) -> EventLoopFuture<RunFigures> {
        let puts = puts(.max, clients)
        endless = puts
        return run(puts, clients, rate, nil)
    }

    func stopPutting() {
        endless?.stop()
        endless = nil
    }

    func readBack(node: Int, label: String) -> EventLoopFuture<ReadBackFigures> {
        let gets = ClientLoop(
            ReadBack(node: node, ledger: ledger, workload: workload), clients: ReadBack.clients, system: system,
            eventLoop: eventLoop, progress: ProgressLine(label: label))
        return gets.run().assumeIsolated().map {
            let source = gets.source
            return ReadBackFigures(
                keys: source.total, wrong: source.wrong, unanswered: source.unanswered,
                firstFailure: source.firstFailure)
        }.nonisolated()
    }

    private func puts(_ operations: Int, _ clients: Int) -> Puts {
        let cycles = keys[clients] ?? KeyCycles(keys: ledger.keys.count, clients: clients)
        keys[clients] = cycles
        return Puts(total: operations, ledger: ledger, keys: cycles)
    }

    private func run(
        _ puts: Puts, _ clients: Int, _ rate: Int?, _ progress: ProgressLine?
    ) -> EventLoopFuture<RunFigures> {
        let loop = ClientLoop(
            puts, clients: clients, pace: rate.map { Pace(perSecond: $0) }, system: system, eventLoop: eventLoop,
            progress: progress)
        system.findLeader()
        let start = ClockReading()
        return loop.run().assumeIsolated().map {
            RunFigures(puts, loop.latency, loop.timeline, elapsed: start.elapsed(until: ClockReading()))
        }.nonisolated()
    }
}
