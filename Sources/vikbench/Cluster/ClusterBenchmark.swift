import Glibc
import NIOCore
import VikClient
import VikDB

/// Runs a benchmark step by step: start the nodes, warm up, measure, read back. Blocks, so call it on the main thread.
enum ClusterBenchmark {
    static func inProcess(
        _ plan: ClusterPlan, nodes: Int, _ security: PeerSecurity, parent: String?
    ) throws -> Report {
        let scratch = try ScratchDirectory(parent: parent)
        defer { scratch.remove() }
        let syncTime = try SyncProbe.medianTime(in: scratch.path)
        ProgressLine.write("starting \(nodes) nodes")
        let cluster = try LocalCluster.start(count: nodes, security, in: scratch.path, seed: plan.seed)
        defer { cluster.stop() }
        let clients = try ClientGroup(plan) { workload, eventLoop in
            DirectClients(cluster, workload, isConditional: plan.isConditional, eventLoop: eventLoop)
        }
        defer { clients.stop() }
        let series = try measure(plan, clients) { cluster.counters }
        return Report(
            plan: plan, series: series, readBacks: try clients.readBack(nodes: nodes),
            fdatasyncTime: syncTime, machine: MachineFacts(filesIn: scratch.path),
            version: ProgramVersion.text(of: Siblings.path(of: "vikdb"), ChildPrograms(), in: scratch.path))
    }

    static func overHTTP(_ plan: ClusterPlan, targets: [APITarget], _ trust: APITrust?, token: String?) throws -> Report
    {
        let clients = try httpClients(plan, targets, trust, token: token)
        defer { clients.stop() }
        let series = try measure(plan, clients) { nil }
        return Report(
            plan: plan, series: series, readBacks: try clients.readBack(nodes: targets.count),
            machine: MachineFacts(filesIn: nil))
    }

    static func httpClients(
        _ plan: ClusterPlan, _ targets: [APITarget], _ trust: APITrust?, token: String? = nil
    ) throws -> ClientGroup<HTTPClients> {
        let most = max(plan.clients.max()!, ReadBack.clients)
        return try ClientGroup(plan) { workload, eventLoop in
            HTTPClients(targets: targets, trust, token: token, clients: most, workload, eventLoop: eventLoop)
        }
    }

    /// Interleaves the runs of the different client counts, so that background noise affects them equally.
    static func measure<System>(
        _ plan: ClusterPlan, _ clients: ClientGroup<System>, counters: () -> SystemCounters?
    ) throws -> [Series] {
        func label(_ text: String, _ count: Int) -> String {
            plan.clients.count == 1 ? text : "\(text), \(clientsText(count))"
        }
        for count in plan.clients where plan.warmup > 0 {
            _ = try clients.put(plan.warmup, clients: count, rate: nil, label: label("warm-up", count))
        }
        var series = plan.clients.map { Series(clients: $0, runs: []) }
        for run in 1...plan.runs {
            let text = plan.runs == 1 ? "puts" : "run \(run) of \(plan.runs)"
            for (place, count) in plan.clients.enumerated() {
                let figures = try withCounters(counters) {
                    try clients.put(plan.operations, clients: count, rate: plan.rate, label: label(text, count))
                }
                guard figures.acknowledged > 0 else {
                    throw BenchmarkError("no put was acknowledged\(figures.firstFailure.map { ": \($0)" } ?? "")")
                }
                series[place].runs.append(figures)
            }
        }
        return series
    }

    /// Nodes publish metrics every 10 ms, and late counts from one run must not be attributed to the next.
    private static let metricsDelay: TimeAmount = .milliseconds(25)

    /// Adds the nodes' counters to the figures of a run.
    private static func withCounters(
        _ counters: () -> SystemCounters?, run: () throws -> RunFigures
    ) throws -> RunFigures {
        sleepThread(for: metricsDelay)
        let start = counters()
        var figures = try run()
        sleepThread(for: metricsDelay)
        if let start, let end = counters() { figures.add(from: start, to: end) }
        return figures
    }
}
