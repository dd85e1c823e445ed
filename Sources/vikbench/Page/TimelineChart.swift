/// A figure over time: the median run as a bold line, with the others behind it. The seconds in which any run had a
/// failure or no success are shaded.
struct TimelineChart {
    private typealias Line = [(seconds: Double, value: Double)]

    private let runs: [RunFigures]
    private let colour: String

    init(runs: [RunFigures], colour: String) {
        self.runs = runs.sorted { $0.commitsPerSecond < $1.commitsPerSecond }
        self.colour = colour
    }

    private var length: Double { runs.compactMap(\.elapsedSeconds).max() ?? 0 }

    func html() -> Markup {
        let latencies = latencies()
        let legend: Markup =
            """
            <ul class="legend"><li><i class="trouble"></i>seconds with a failed attempt, or without a success</li></ul>
            """
        return throughput() + latencies + (troubledSeconds.isEmpty ? "" : legend)
    }

    private func throughput() -> Markup {
        let lines = runs.map { run -> [Line] in
            length < Timeline.lengthInSeconds ? [run.timeline.rates] : Self.rateSteps(of: run)
        }
        let values = lines.joined().joined().map(\.value)
        // A run this short has no curve.
        guard values.count > runs.count, let highest = values.max() else { return "" }
        let chart = Chart(height: 190)
        let y = Axis(upTo: highest, from: chart.bottom, to: Chart.top, maximumTicks: 4)
        return draw("Commits per second", lines, in: chart, y, label: Self.shortened)
    }

    private func latencies() -> Markup {
        let lines = runs.map { run in Self.steps(of: run) { second, _ in second.p99.map { max($0, 1) } } }
        let values = lines.joined().joined().map(\.value)
        guard length > 1, let lowest = values.min(), let highest = values.max() else { return "" }
        let chart = Chart(height: 150)
        let y = Axis(logarithmic: lowest...highest, from: chart.bottom, to: Chart.top, maximumTicks: 5)
        return draw("p99 of the puts in each second", lines, in: chart, y, label: duration)
    }

    /// - Parameter lines: the pieces of each run's line.
    private func draw(
        _ title: String, _ lines: [[Line]], in chart: Chart, _ y: Axis, label: (Double) -> String
    ) -> Markup {
        let x = Axis(upTo: length, from: Chart.left, to: Chart.right, maximumTicks: 6)
        func pieces(_ run: Int, _ name: String) -> [Markup] {
            lines[run].map { line in
                Chart.line(line.map { (x.place($0.seconds), y.place($0.value)) }, class: "\(name) \(colour)")
            }
        }
        let shades = troubledSeconds.map { seconds -> Markup in
            let left = x.place(Double(seconds.lowerBound))
            // Wide enough to see, however long the run is.
            let width = max(x.place(min(Double(seconds.upperBound), length)) - left, 1)
            return """
                <rect class="trouble" x="\(left)" y="\(Chart.top)" width="\(width)" \
                height="\(chart.bottom - Chart.top)"/>
                """
        }
        let middle = runs.count / 2
        let columns = x.ticks.map { chart.columnLabel(x.place($0), $0 == 0 ? "0" : duration($0 * 1e6)) }
        let others = runs.indices.filter { $0 != middle }.flatMap { pieces($0, "other") }
        let content = [shades, chart.rows(y, label: label), columns, others, pieces(middle, "curve")].flatMap { $0 }
        return "<p class=\"label\">\(title)</p>\(chart.svg(title, content))"
    }

    private var troubledSeconds: [Range<Int>] {
        var troubled: Set<Int> = []
        for second in runs.compactMap(\.seconds).joined() {
            let hasSuccess: Bool = second.commits > 0 || second.gets != nil
            if second.failedAttempts > 0 || !hasSuccess { troubled.insert(second.second) }
        }
        var ranges: [Range<Int>] = []
        for second in troubled.sorted() {
            let start: Int = ranges.last?.upperBound == second ? ranges.removeLast().lowerBound : second
            ranges.append(start..<(second + 1))
        }
        return ranges
    }

    /// The last second is partial, and may be too short for a meaningful rate.
    private static func rateSteps(of run: RunFigures) -> [Line] {
        steps(of: run) { second, length in length < 0.5 ? nil : Double(second.commits) / length }
    }

    /// One level step for each second, with a gap where a second has no value.
    private static func steps(of run: RunFigures, value: (SecondFigures, _ length: Double) -> Double?) -> [Line] {
        var lines: [Line] = [[]]
        for second in run.seconds ?? [] {
            let start = Double(second.second)
            let end = min(start + 1, run.elapsedSeconds ?? start)
            if let value = value(second, end - start) {
                lines[lines.count - 1] += [(start, value), (end, value)]
            } else {
                lines.append([])
            }
        }
        return lines.filter { !$0.isEmpty }
    }

    /// `20k`, `1.5M`.
    private static func shortened(_ value: Double) -> String {
        let units: [(name: String, size: Double)] = [("M", 1e6), ("k", 1e3), ("", 1)]
        let unit = units.first { value >= $0.size } ?? units[2]
        let text = decimal(value / unit.size, 1)
        return (text.hasSuffix(".0") ? String(text.dropLast(2)) : text) + unit.name
    }
}
