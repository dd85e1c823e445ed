import FoundationEssentials
import NIOCore
import VikClient
import VikDB
import VikWire

/// The results of a benchmark as text; ``ReportDocument`` has them as JSON.
struct Report: Sendable {
    enum Ending: Sendable, Equatable {
        case completed
        case interrupted
        case failed(String)
    }

    let plan: ClusterPlan
    /// When the benchmark started, in ISO 8601.
    let date: String = Date.now.formatted(.iso8601)
    /// One series per client count that has a run.
    private(set) var series: [Series] = []
    /// Of all runs and warm-ups.
    var wrongValues = WrongValues()
    /// Acknowledged puts that were overwritten before any get.
    var uncheckedPuts: Int = 0
    var readBacks: [ReadBackFigures] = []
    var ending: Ending = .completed
    /// The latency of one fdatasync on this machine's disk; nil for external nodes.
    var fdatasyncTime: TimeAmount?
    var failovers: Failovers?
    var machine = MachineFacts(filesIn: nil)
    /// The nodes' version, if known.
    var version: String?

    init(_ plan: ClusterPlan) {
        self.plan = plan
    }

    /// A run in which no put succeeded has no figures to show.
    mutating func add(_ run: RunFigures, clients: Int) {
        wrongValues.add(run.wrongValues)
        guard run.acknowledged > 0 else { return }
        if let position = series.firstIndex(where: { $0.clients == clients }) {
            series[position].runs.append(run)
        } else {
            series.append(Series(clients: clients, runs: [run]))
        }
    }

    var runs: [RunFigures] { series.flatMap(\.runs) }
    var failures: FailureCounts { FailureCounts(sumOf: runs.compactMap(\.failedAttempts)) }
    var isVerified: Bool { problem == nil }
    var verifiedKeys: Int { readBacks.map(\.checked).max() ?? 0 }

    var text: String {
        let lines: [[String]] = [setting, [""], table, [""], failoverLines, notes.map(\.text)]
        return lines.joined().map { $0 + "\n" }.joined()
    }

    /// Describes the system under test.
    var subject: String {
        switch plan.subject {
        case .nodes(let count, _), .processes(let count, _): "\(count) \(count == 1 ? "node" : "nodes") \(plan.mode)"
        case .target(let cluster): "\(cluster.targets.map(\.address).joined(separator: ", ")): \(plan.mode)"
        }
    }

    private var setting: [String] {
        let order = plan.clients.count == 1 ? "" : " per client count, interleaved"
        let runs = plan.runs == 1 ? "1 run\(order)" : "\(plan.runs) runs\(order): median, lowest, highest"
        let clients = plan.clients.map(grouped).joined(separator: ", ")
        return [
            subject,
            "\(plan.loopText) of \(clients) \(plan.clients == [1] ? "client" : "clients"), "
                + "\(plan.runText), values of \(grouped(plan.valueSize)) B, "
                + "\(grouped(plan.keys)) keys of \(plan.keyBytes) B, seed \(plan.seed)",
            "warm-up of \(plan.warmup.text(in: plan.unit)) discarded; \(runs); started \(date)",
        ]
    }

    private var table: [String] {
        let hasOneSeries = series.count == 1
        var table = FigureTable(columnWidth: hasOneSeries || plan.runs == 1 ? 12 : 18)
        if !hasOneSeries { table.add("clients", series.map { grouped($0.clients) }) }
        let add = hasOneSeries ? addColumnsOfRuns : addColumnsOfClients
        for row in FigureRow.results { add(row, &table) }
        table.addBlankLine()
        for row in FigureRow.details { add(row, &table) }
        if let fdatasyncTime {
            table.add("fdatasync of 4 KiB on this disk, p50, us", [decimal(fdatasyncTime.inMicroseconds, 0)])
        }
        return table.lines
    }

    /// The figure of the run, or median, lowest and highest of several.
    private func addColumnsOfRuns(_ row: FigureRow, to table: inout FigureTable) {
        let values = runs.compactMap(row.value)
        guard let lowest = values.min(), let highest = values.max() else { return }
        table.add(row.name, (runs.count == 1 ? [lowest] : [median(values), lowest, highest]).map(row.text))
    }

    /// One column per client count: the median, with the range below it if there are several runs.
    private func addColumnsOfClients(_ row: FigureRow, to table: inout FigureTable) {
        let values = series.map { $0.runs.compactMap(row.value) }
        guard values.contains(where: { !$0.isEmpty }) else { return }
        table.add(row.name, values.map { $0.isEmpty ? "-" : row.text(median($0)) })
        guard plan.runs > 1 else { return }
        table.add("", values.map { $0.isEmpty ? "" : "\(row.text($0.min()!))-\(row.text($0.max()!))" })
    }

    private var failoverLines: [String] {
        guard let failovers else { return [] }
        let times = failovers.all.count
        return [
            "the leader was killed \(times == 1 ? "once" : "\(times) times") at \(grouped(failovers.rate)) puts/s: until "
                + "the next put was acknowledged, median \(decimal(failovers.median, 0)) ms, at most "
                + "\(decimal(failovers.max, 0)) ms",
            "  each in ms: " + failovers.all.map { decimal($0, 0) }.joined(separator: " "),
            "  puts meanwhile: \(counted(failovers.notApplied, "attempt")) not applied, "
                + "\(grouped(failovers.unknown)) unknown",
            "  by cause: \((failovers.failedAttempts ?? FailureCounts()).text)",
        ]
    }
}
