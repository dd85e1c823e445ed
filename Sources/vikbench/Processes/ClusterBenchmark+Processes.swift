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
