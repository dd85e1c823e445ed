import NIOCore
import VikClient
import VikDB
import VikWire

/// The results of a benchmark as text; ``ReportDocument`` has them as JSON.
struct Report: Sendable {
    let plan: ClusterPlan
    /// One series per client count.
    let series: [Series]
    let readBacks: [ReadBackFigures]
    /// The latency of one fdatasync on this machine's disk; nil for external nodes.
    var fdatasyncTime: TimeAmount?
    var failovers: Failovers?
    let machine: MachineFacts
    /// The nodes' version, if known.
    var version: String?

    /// No disk is this fast, but a file system in memory is.
    private static let implausibleSyncTime: TimeAmount = .microseconds(5)

    var isVerified: Bool { readBacks.allSatisfy(\.isRight) }

    var text: String {
        (setting + [""] + table + [""] + failoverLines + notes).map { $0 + "\n" }.joined()
    }

    /// Describes the system under test.
    var subject: String {
        switch plan.subject {
        case .nodes(let count, _), .processes(let count, _): "\(count) \(count == 1 ? "node" : "nodes") \(plan.mode)"
        case .targets(let targets, _, _): "\(targets.map(\.address).joined(separator: ", ")): \(plan.mode)"
        }
    }

    private var setting: [String] {
        let order = plan.clients.count == 1 ? "" : " per client count, interleaved"
        let runs = plan.runs == 1 ? "1 run\(order)" : "\(plan.runs) runs\(order): median, lowest, highest"
        let clients = plan.clients.map(grouped).joined(separator: ", ")
        return [
            subject,
            "\(Self.loop(plan.rate)) of \(clients) \(plan.clients == [1] ? "client" : "clients"), "
                + "\(grouped(plan.operations)) puts per run, values of \(grouped(plan.valueSize)) B, "
                + "\(grouped(plan.keys)) keys of \(Workload.keyBytes) B, seed \(plan.seed)",
            "warm-up of \(grouped(plan.warmup)) puts discarded; \(runs)",
        ]
    }

    static func loop(_ rate: Int?) -> String {
        rate.map { "open loop of \(grouped($0)) puts/s" } ?? "closed loop"
    }

    private var table: [String] {
        var table = series.count == 1 ? columnsOfRuns(series[0].runs) : columnsOfClients
        if let fdatasyncTime {
            table.add("fdatasync of 4 KiB on this disk, p50, us", [decimal(fdatasyncTime.inMicroseconds, 0)])
        }
        return table.lines
    }

    /// The figure of the run, or median, lowest and highest of several.
    private func columnsOfRuns(_ runs: [RunFigures]) -> FigureTable {
        var table = FigureTable()
        for row in FigureRow.all {
            let values = runs.compactMap(row.value)
            guard let lowest = values.min(), let highest = values.max() else { continue }
            table.add(row.name, (runs.count == 1 ? [lowest] : [median(values), lowest, highest]).map(row.text))
        }
        return table
    }

    /// One column per client count: the median, with the range below it if there are several runs.
    private var columnsOfClients: FigureTable {
        var table = FigureTable(columnWidth: plan.runs == 1 ? 12 : 18)
        table.add("clients", series.map { grouped($0.clients) })
        for row in FigureRow.all {
            let values = series.map { $0.runs.compactMap(row.value) }
            guard values.contains(where: { !$0.isEmpty }) else { continue }
            table.add(row.name, values.map { $0.isEmpty ? "-" : row.text(median($0)) })
            guard plan.runs > 1 else { continue }
            table.add("", values.map { $0.isEmpty ? "" : "\(row.text($0.min()!))-\(row.text($0.max()!))" })
        }
        return table
    }

    private var failoverLines: [String] {
        guard let failovers else { return [] }
        let times = failovers.all.count
        return [
            "the leader was killed \(times == 1 ? "once" : "\(times) times") at \(grouped(failovers.rate)) puts/s: until "
                + "the next put was acknowledged, median \(decimal(failovers.median, 0)) ms, at most "
                + "\(decimal(failovers.max, 0)) ms",
            "  each in ms: " + failovers.all.map { decimal($0, 0) }.joined(separator: " "),
            "  puts meanwhile: \(grouped(failovers.notApplied)) not applied, \(grouped(failovers.unknown)) unknown",
        ]
    }

    /// Caveats and the result of the verification.
    var notes: [String] {
        var lines: [String] = []
        if let fdatasyncTime, fdatasyncTime < Self.implausibleSyncTime {
            lines.append("fdatasync is too fast for a real disk: choose another directory with --dir")
        }
        let runs = series.flatMap(\.runs)
        let notApplied = runs.reduce(0) { $0 + $1.notApplied }
        let unknown = runs.reduce(0) { $0 + $1.unknown }
        if notApplied + unknown > 0 {
            let reason = runs.compactMap(\.firstFailure).first.map { " (first: \($0))" } ?? ""
            lines.append("failed puts: \(grouped(notApplied)) not applied, \(grouped(unknown)) unknown\(reason)")
        }
        for (node, readBack) in readBacks.enumerated() where !readBack.isRight {
            lines.append(
                "WRONG at node \(node + 1): of \(grouped(readBack.keys)) acknowledged keys \(grouped(readBack.wrong)) "
                    + "are wrong, \(grouped(readBack.unanswered)) unanswered (first: \(readBack.firstFailure ?? ""))")
        }
        if isVerified, let keys = readBacks.first?.keys {
            let nodes = readBacks.count == 1 ? "the node" : "each of \(readBacks.count) nodes"
            lines.append("verified: all \(grouped(keys)) acknowledged keys read back correctly from \(nodes)")
        }
        return lines
    }
}
