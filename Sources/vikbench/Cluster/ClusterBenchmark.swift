import NIOCore
import VikClient
import VikCommandLine
import VikDB

/// Runs a benchmark step by step: start the nodes, warm up, measure, read back. Each step adds to the results as soon
/// as it is done. Blocks, so call it on the main thread.
struct ClusterBenchmark {
    let plan: ClusterPlan
    let results: PartialReport

    /// Nodes publish metrics every 10 ms, and late counts from one run must not be attributed to the next.
    private static let metricsDelay: TimeAmount = .milliseconds(25)
    /// A shorter warm-up says more about opening connections than about the rate.
    private static let leastSecondsToJudgeRate: Double = 2

    /// - Parameter directory: where the nodes' temporary directory goes.
    func run(in directory: String?) throws {
        switch plan.subject {
        case .nodes(let count, let security): try runInProcess(nodes: count, security, parent: directory)
        case .processes(let count, let program): try runAsProcesses(nodes: count, program: program, parent: directory)
        case .target(let cluster): try run(against: cluster)
        }
    }

    private func runInProcess(nodes: Int, _ security: PeerSecurity, parent: String?) throws {
        let scratch = try ScratchDirectory(parent: parent)
        defer { scratch.remove() }
        try describeNodes(in: scratch.path, version: "vikdb \(Release.version)")
        ProgressLine.write("starting \(nodes) nodes")
        let cluster = try LocalCluster.start(count: nodes, security, in: scratch.path, seed: plan.seed)
        defer { cluster.stop() }
        let clients = try ClientGroup(plan) { [isConditional = plan.isConditional] workload, eventLoop in
            DirectClients(cluster, workload, isConditional: isConditional, eventLoop: eventLoop)
        }
        defer { clients.stop() }
        try measure(clients) { cluster.counters }
        try readBack(clients) { _ in nil }
    }

    private func run(against cluster: TargetCluster) throws {
        ProgressLine.write("connecting")
        try cluster.probe()
        for notice in cluster.notices { printNotice(notice) }
        let clients = try httpClients(cluster.targets, cluster.trust, token: cluster.token)
        defer { clients.stop() }
        do {
            try measure(clients) { nil }
        } catch {
            throw BenchmarkError(cluster.explained("\(error)"))
        }
        try readBack(clients, obstacle: cluster.obstacle)
    }

    func describeNodes(in directory: String, version: String?) throws {
        let syncTime = try SyncProbe.medianTime(in: directory)
        let machine = MachineFacts(filesIn: directory)
        results.update { report in
            report.fdatasyncTime = syncTime
            report.machine = machine
            report.version = version
        }
    }

    func httpClients(_ targets: [APITarget], _ trust: APITrust?, token: String?) throws -> ClientGroup<HTTPClients> {
        let most = max(plan.clients.max()!, ReadBack.clients)
        return try ClientGroup(plan) { workload, eventLoop in
            HTTPClients(targets: targets, trust, token: token, clients: most, workload, eventLoop: eventLoop)
        }
    }

    /// Interleaves the runs of the different client counts, so that background noise affects them equally.
    func measure<System>(_ clients: ClientGroup<System>, counters: () -> SystemCounters?) throws {
        for count in plan.clients where plan.warmup != .operations(0) {
            try warmUp(clients, count: count)
            if Interruption.interceptedSignal != nil { return }
        }
        for run in 1...plan.runs {
            let text = plan.runs == 1 ? "\(plan.unit)s" : "run \(run) of \(plan.runs)"
            for count in plan.clients {
                try checkLatestPuts(clients)
                let figures = try withCounters(counters) {
                    try clients.runUntilSignal(plan.length, clients: count, label: label(text, count))
                }
                results.update { $0.add(figures, clients: count) }
                try countUncheckedPuts(clients)
                if Interruption.interceptedSignal != nil { return }
                if let reason = figures.stopReason { throw BenchmarkError(reason) }
                guard figures.acknowledged > 0 else {
                    throw BenchmarkError("no put was acknowledged: \(figures.firstFailure ?? "none was sent")")
                }
            }
        }
    }

    /// Reads what has been written since the last check, before the next load overwrites it.
    func checkLatestPuts<System>(_ clients: ClientGroup<System>) throws {
        let figures = try clients.readBack(node: nil, label: "checking the puts so far")
        results.update { $0.wrongValues.add(figures.wrongValues) }
        guard figures.checked == figures.keys else { throw BenchmarkError(figures.obstacle ?? "no response") }
    }

    func countUncheckedPuts<System>(_ clients: ClientGroup<System>) throws {
        let count = try clients.uncheckedPuts()
        results.update { $0.uncheckedPuts = count }
    }

    /// - Parameter obstacle: why a node is not worth trying, if that is known.
    func readBack<System>(_ clients: ClientGroup<System>, obstacle: (_ node: Int) -> String?) throws {
        for node in 0..<plan.nodes {
            let label = "reading back at node \(node + 1) of \(plan.nodes)"
            ProgressLine.write(label)
            let figures =
                if let obstacle = obstacle(node) {
                    ReadBackFigures(keys: try clients.acknowledgedKeys(), obstacle: obstacle)
                } else {
                    try clients.readBack(node: node, label: label)
                }
            results.update { $0.readBacks.append(figures) }
        }
    }

    private func warmUp<System>(_ clients: ClientGroup<System>, count: Int) throws {
        try checkLatestPuts(clients)
        let figures = try clients.runUntilSignal(plan.warmup, clients: count, label: label("warm-up", count))
        results.update { $0.wrongValues.add(figures.wrongValues) }
        if Interruption.interceptedSignal != nil { return }
        if let reason = figures.stopReason { throw BenchmarkError(reason) }
        // A warm-up at a low rate does not reach every client, and the run would measure their TCP and TLS handshakes.
        if plan.rate != nil, figures.acknowledged < count { try clients.connect(clients: count) }
        guard figures.elapsedSeconds ?? 0 >= Self.leastSecondsToJudgeRate else { return }
        if let shortfall = plan.shortfall(of: figures) { printNotice("the warm-up \(shortfall)") }
    }

    private func label(_ text: String, _ clients: Int) -> String {
        plan.clients.count == 1 ? text : "\(text), \(clientsText(clients))"
    }

    /// Adds the nodes' counters to the figures of a run.
    private func withCounters(_ counters: () -> SystemCounters?, run: () throws -> RunFigures) throws -> RunFigures {
        sleepThread(for: Self.metricsDelay)
        let start = counters()
        var figures = try run()
        sleepThread(for: Self.metricsDelay)
        if let start, let end = counters() { figures.add(from: start, to: end) }
        return figures
    }
}

/// Measures what one fdatasync costs on this disk. No commit can be faster.
enum SyncProbe {
    private static let blockBytes = 4_096
    private static let blocks = 256
    /// Enough for a median even on a slow disk.
    private static let duration = TimeAmount.seconds(3)

    /// The median time to write 4 KiB and call fdatasync. It overwrites existing blocks, so that no metadata has to be
    /// synced.
    static func medianTime(in directory: String) throws(StorageError) -> TimeAmount {
        let fileSystem = PosixFileSystem()
        let path = "\(directory)/sync-probe"
        let file = try fileSystem.open(path, .create)
        let block = ByteBuffer(repeating: 0xA5, count: blockBytes)
        for place in 0..<blocks { try file.write(block, at: UInt64(place * blockBytes)) }
        try file.sync()

        var samples: [Double] = []
        let deadline = NIODeadline.now() + duration
        for place in 0..<blocks where samples.isEmpty || NIODeadline.now() < deadline {
            let start = NIODeadline.now()
            try file.write(block, at: UInt64(place * blockBytes))
            try file.sync()
            samples.append((NIODeadline.now() - start).inSeconds)
        }
        try fileSystem.remove(path)
        return TimeAmount(seconds: median(samples))
    }
}
