/// One figure from both the earlier benchmark and the current one.
package struct ComparedFigure: Sendable {
    let name: String
    let decimals: Int
    private let earlier: [Double]
    private let now: [Double]

    /// Nil if one side does not have it.
    package init?(_ name: String, _ decimals: Int, earlier: [Double], now: [Double]) {
        guard !earlier.isEmpty, !now.isEmpty else { return nil }
        self.name = name
        self.decimals = decimals
        self.earlier = earlier
        self.now = now
    }

    var earlierText: String { decimal(median(earlier), decimals) }
    var nowText: String { decimal(median(now), decimals) }

    var ratioText: String {
        guard median(earlier) > 0 else { return "-" }
        let hundredths = Int((median(now) / median(earlier) * 100).rounded())
        return "\(grouped(hundredths / 100)).\(hundredths % 100 < 10 ? "0" : "")\(hundredths % 100)"
    }

    /// Whether the medians differ by more than the range of the runs on either side, and by at least one unit of the
    /// last digit shown. Nil if a side has only one run, and therefore no range.
    package var isClear: Bool? {
        guard earlier.count > 1, now.count > 1 else { return nil }
        let difference = abs(median(now) - median(earlier))
        let resolution: Double = decimals > 0 ? 0.1 : 1
        return difference >= resolution && difference > max(Self.spread(earlier), Self.spread(now))
    }

    var verdict: String { isClear.map { $0 ? "yes" : "no" } ?? "?" }

    private static func spread(_ values: [Double]) -> Double { values.max()! - values.min()! }
}

/// All figures that an earlier benchmark and this one have in common.
struct Comparison: Sendable {
    struct Group: Sendable {
        let title: String
        let figures: [ComparedFigure]
    }

    let earlier: EarlierReport
    /// One group per client count, then failovers, the disk and failed attempts.
    let groups: [Group]
    /// The earlier benchmark's machine, if it differs from this one.
    private let otherMachine: MachineFacts?

    init(_ earlier: EarlierReport, with report: Report) {
        self.earlier = earlier
        otherMachine = earlier.machine == report.machine ? nil : earlier.machine
        let loads = report.series.map { now in
            let before = earlier.series.first { $0.clients == now.clients }?.runs ?? []
            let figures = FigureRow.all.compactMap { row in
                ComparedFigure(
                    row.name, row.decimals, earlier: before.compactMap(row.value),
                    now: now.runs.compactMap(row.value))
            }
            return Group(title: clientsText(now.clients), figures: figures)
        }
        let failover = ComparedFigure(
            "until the next put, ms", 0, earlier: earlier.failovers?.all ?? [], now: report.failovers?.all ?? [])
        let disk = ComparedFigure(
            "fdatasync of 4 KiB, p50, us", 0, earlier: earlier.fdatasync.map { [$0] } ?? [],
            now: report.fdatasyncTime.map { [$0.inMicroseconds] } ?? [])
        let others = [("failover", failover), ("the disk", disk)].compactMap { title, figure in
            figure.map { Group(title: title, figures: [$0]) }
        }
        groups = loads + others + Self.failures(earlier: earlier.series.flatMap(\.runs), now: report.runs)
    }

    /// Totals, because a median would hide the failures of one run. Empty if neither side had any.
    private static func failures(earlier: [RunFigures], now: [RunFigures]) -> [Group] {
        func total(_ name: String, _ count: (RunFigures) -> Int?) -> ComparedFigure? {
            let sums = [earlier, now].map { runs in Double(runs.compactMap(count).reduce(0, +)) }
            return sums == [0, 0] ? nil : ComparedFigure(name, 0, earlier: [sums[0]], now: [sums[1]])
        }
        let causes = Set((earlier + now).flatMap { $0.failedAttempts?.sorted.map(\.cause) ?? [] }).sorted()
        let byOutcome = [total("puts not applied") { $0.notApplied }, total("puts unknown") { $0.unknown }]
        let byCause = causes.map { cause in total("cause: \(cause)") { $0.failedAttempts?.byCause[cause] } }
        let figures = (byOutcome + byCause).compactMap { $0 }
        return figures.isEmpty ? [] : [Group(title: "failed attempts in all runs", figures: figures)]
    }

    var text: String {
        var lines: [String] = []
        for group in groups {
            var table = FigureTable()
            table.add(group.title, ["before", "now", "ratio", "clear"])
            for figure in group.figures {
                table.add(figure.name, [figure.earlierText, figure.nowText, figure.ratioText, figure.verdict])
            }
            lines += [""] + table.lines
        }
        return (lines + ["", "before: \(earlier.path)"] + notes).map { $0 + "\n" }.joined()
    }

    /// Notes that explain the comparison.
    var notes: [String] {
        let legend =
            "clear: the medians differ by more than the range of the runs on either side, and by at least one in the "
            + "last digit; ?: only one run"
        let machine = otherMachine.map { "the earlier report is from a different machine or system: \($0.summary)" }
        let problem = earlier.problem.map { "the earlier benchmark was not verified: \($0)" }
        return [legend, machine, problem].compactMap { $0 }
    }
}
