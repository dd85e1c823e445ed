import VikDB

extension ClusterBenchmark {
    /// Runs the benchmark over HTTP, with each node in a separate process.
    static func asProcesses(_ plan: ClusterPlan, nodes: Int, program: String, parent: String?) throws -> Report {
        let programs = ChildPrograms()
        let scratch = try ScratchDirectory(parent: parent) { programs.close() }
        defer { scratch.remove() }
        defer { programs.close() }
        let syncTime = try SyncProbe.medianTime(in: scratch.path)
        ProgressLine.write("starting \(nodes) nodes")
        let cluster = try ServerCluster(count: nodes, program, programs, in: scratch.path)
        let clients = try httpClients(plan, cluster.targets, nil)
        defer { clients.stop() }
        let series = try measure(plan, clients) { cluster.counters }
        let failovers = try plan.leaderKills.map { times in
            try FailoverTrial(
                cluster: cluster, clients: clients, clientCount: min(FailoverTrial.maximumClients, plan.keys),
                rate: plan.rate ?? FailoverTrial.defaultRate, seed: plan.seed
            ).run(times: times)
        }
        return Report(
            plan: plan, series: series, readBacks: try clients.readBack(nodes: nodes),
            fdatasyncTime: syncTime, failovers: failovers,
            machine: MachineFacts(filesIn: scratch.path),
            version: ProgramVersion.text(of: program, programs, in: scratch.path))
    }
}
