import Glibc
import NIOCore
import VikDB
import VikWire

/// Repeatedly kills the leader under a light load. Confined to the main thread, like the cluster.
struct FailoverTrial {
    let cluster: ServerCluster
    let clients: ClientGroup<HTTPClients>
    let clientCount: Int
    let rate: Int
    let seed: UInt64

    /// Enough clients to sustain the load while many are waiting for a new leader.
    static let maximumClients = 64
    /// The default if `--rate` is not given.
    static let defaultRate = 200
    /// Longer than the heartbeat interval, so that kills fall anywhere within it.
    private static let maximumPause: UInt32 = 100_000

    func run(times: Int) throws -> (Failovers, WrongValues) {
        let load = clients.eventLoop.flatSubmit { [session = clients.session, clientCount, rate] in
            session.value.putUntilStopped(clients: clientCount, rate: rate)
        }
        let result = Result {
            var random = SplitMix64(seed: seed)
            return try (1...times).map { round in
                ProgressLine.write("killing the leader: \(round) of \(times)")
                usleep(.random(in: 0..<Self.maximumPause, using: &random))
                return try killLeader()
            }
        }
        try clients.eventLoop.submit { [session = clients.session] in session.value.stopPutting() }.wait()
        let puts = try load.wait()
        if let reason = puts.stopReason { throw BenchmarkError(reason) }
        return (Failovers(try result.get(), rate: rate, puts), puts.wrongValues)
    }

    /// The time from the leader's death to the next acknowledgement, in milliseconds.
    private func killLeader() throws -> Double {
        let leader = try cluster.waitForLeader()
        let target = cluster.targets[leader]
        let acknowledgement = clients.eventLoop.flatSubmit { [system = clients.system] in
            system.value.nextAcknowledgement(notFrom: target)
        }
        let start = NIODeadline.now()
        cluster.kill(leader)
        let end = try acknowledgement.wait()
        try cluster.restart(leader)
        return rounded(Double((end - start).nanoseconds) / 1e6)
    }
}
