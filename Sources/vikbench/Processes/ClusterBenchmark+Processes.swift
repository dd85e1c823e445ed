import FoundationEssentials
import Glibc
import NIOCore
import VikDB
import VikWire

extension ClusterBenchmark {
    /// Runs the benchmark over HTTP, with each node in a separate process.
    func runAsProcesses(nodes: Int, program: String, parent: String?) throws {
        let programs = ChildPrograms()
        let scratch = try ScratchDirectory(parent: parent) { programs.close() }
        defer { scratch.remove() }
        defer { programs.close() }
        try describeNodes(in: scratch.path, version: ProgramVersion.text(of: program, programs, in: scratch.path))
        ProgressLine.write("starting \(nodes) nodes")
        let cluster = try ServerCluster(count: nodes, program, programs, in: scratch.path)
        let clients = try httpClients(cluster.targets, nil, token: nil)
        defer { clients.stop() }
        try measure(clients) { cluster.counters }
        if let times = plan.leaderKills, Interruption.interceptedSignal == nil {
            try checkLatestPuts(clients)
            let (failovers, wrongValues) = try FailoverTrial(
                cluster: cluster, clients: clients, clientCount: min(FailoverTrial.maximumClients, plan.keys),
                rate: plan.rate ?? FailoverTrial.defaultRate, seed: plan.seed
            ).run(times: times)
            results.update { report in
                report.failovers = failovers
                report.wrongValues.add(wrongValues)
            }
            try countUncheckedPuts(clients)
        }
        try readBack(clients, obstacle: cluster.exitNotice)
    }
}

/// The version that a `vikdb` executable reports.
enum ProgramVersion {
    private static let pollInterval: TimeAmount = .milliseconds(2)
    private static let maximumPolls = 1_000

    /// Nil if the executable is missing or does not respond promptly.
    static func text(of program: String, _ programs: ChildPrograms, in directory: String) -> String? {
        let output = "\(directory)/version"
        guard access(program, X_OK) == 0, let child = try? programs.start(program, ["-version"], log: output) else {
            return nil
        }
        for _ in 0..<maximumPolls where !programs.hasEnded(child) { sleepThread(for: pollInterval) }
        programs.kill(child)
        let text = try? String(contentsOf: URL(filePath: output), encoding: .utf8)
        return text?.split(separator: "\n").first.map(String.init)
    }
}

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
