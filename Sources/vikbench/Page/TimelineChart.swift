/// Commits per second over time: the median run as a bold line, with the others behind it.
struct TimelineChart {
    let runs: [RunFigures]
    let colour: String

    func svg() -> Markup {
        let byCommits = runs.sorted { $0.commitsPerSecond < $1.commitsPerSecond }
        let middle = byCommits[byCommits.count / 2]
        let others = byCommits.enumerated().filter { $0.offset != byCommits.count / 2 }.map(\.element)
        let rates = runs.flatMap(\.timeline.rates)
        // A run this short has no curve.
        guard middle.timeline.rates.count > 1 else { return "" }
        let chart = Chart(height: 225)
        let x = Axis(
            upTo: rates.map(\.seconds).max() ?? 1, from: Chart.left, to: Chart.right, maximumTicks: 6)
        let y = Axis(
            upTo: rates.map(\.perSecond).max() ?? 1, from: chart.bottom, to: Chart.top, maximumTicks: 4)
        func line(_ run: RunFigures, _ name: String) -> Markup {
            let points = run.timeline.rates.map { (x.place($0.seconds), y.place($0.perSecond)) }
            return Chart.line(points, class: "\(name) \(colour)")
        }
        return chart.svg(
            "Commits per second over time",
            chart.rows(y) { shortened($0) }
                + x.ticks.map { chart.columnLabel(x.place($0), $0 == 0 ? "0" : duration($0 * 1e6)) }
                + others.map { line($0, "other") } + [line(middle, "curve")])
    }

    /// `20k`, `1.5M`.
    private func shortened(_ value: Double) -> String {
        let units: [(name: String, size: Double)] = [("M", 1e6), ("k", 1e3), ("", 1)]
        let unit = units.first { value >= $0.size } ?? units[2]
        let text = decimal(value / unit.size, 1)
        return (text.hasSuffix(".0") ? String(text.dropLast(2)) : text) + unit.name
    }
}
