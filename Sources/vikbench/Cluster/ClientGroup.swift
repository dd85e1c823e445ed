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
        let workload = Workload(valueSize: plan.valueSize, seed: plan.seed)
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

    /// - Parameter rate: puts per second of an open loop, or nil for a closed loop.
    func put(_ operations: Int, clients: Int, rate: Int?, label: String) throws -> RunFigures {
        try eventLoop.flatSubmit { [session] in
            session.value.put(operations, clients: clients, rate: rate, label: label)
        }.wait()
    }

    func readBack(nodes: Int) throws -> [ReadBackFigures] {
        try (0..<nodes).map { node in
            try eventLoop.flatSubmit { [session] in
                session.value.readBack(node: node, label: "reading back at node \(node + 1) of \(nodes)")
            }.wait()
        }
    }
}
