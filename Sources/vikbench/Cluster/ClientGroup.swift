import NIOCore
import NIOPosix

/// Runs the clients on a dedicated thread. The main thread submits work and waits for it to finish.
final class ClientGroup<System: SystemUnderTest> {
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    let eventLoop: any EventLoop
    let system: NIOLoopBound<System>
    let session: NIOLoopBound<Session>

    init(_ plan: ClusterPlan, makeSystem: @escaping @Sendable (Workload, any EventLoop) -> System) throws {
        let eventLoop = group.next()
        let workload = Workload(valueSize: plan.valueSize, seed: plan.seed, folder: plan.keyFolder)
        self.eventLoop = eventLoop
        (system, session) = try eventLoop.submit {
            let system = makeSystem(workload, eventLoop)
            let session = Session(plan, workload, system: system, eventLoop: eventLoop)
            return (NIOLoopBound(system, eventLoop: eventLoop), NIOLoopBound(session, eventLoop: eventLoop))
        }.wait()
    }

    func stop() {
        try? group.syncShutdownGracefully()
    }

    /// A first signal only ends the run.
    func runUntilSignal(_ length: RunLength, clients: Int, label: String) throws -> RunFigures {
        let figures = eventLoop.flatSubmit { [session] in session.value.run(length, clients: clients, label: label) }
        return try Interruption.intercepting {
            try figures.wait()
        } onSignal: { [eventLoop, session] in
            printNotice("ending the run and reading its keys back; another signal stops at once")
            eventLoop.execute { session.value.interrupt() }
        }
    }

    func uncheckedPuts() throws -> Int {
        try eventLoop.submit { [session] in session.value.uncheckedPuts }.wait()
    }

    func connect(clients: Int) throws {
        try eventLoop.flatSubmit { [session] in session.value.connect(clients: clients) }.wait()
    }

    func readBack(node: Int?, label: String) throws -> ReadBackFigures {
        try eventLoop.flatSubmit { [session] in session.value.readBack(node: node, label: label) }.wait()
    }

    func acknowledgedKeys() throws -> Int {
        try eventLoop.submit { [session] in session.value.acknowledgedKeys }.wait()
    }
}
