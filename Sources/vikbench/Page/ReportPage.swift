/// `--report`: the results as a self-contained HTML page for sharing.
struct ReportPage {
    let report: Report
    let comparison: Comparison?
    /// The benchmark's command line.
    let command: String

    var text: String {
        let page: Markup = """
            <!doctype html>
            <html lang="en">
            <head>
            <meta charset="utf-8">
            <meta name="viewport" content="width=device-width">
            <meta name="color-scheme" content="light dark">
            <title>VikDB benchmark: \(headline)</title>
            <style>\(PageStyle.text)</style>
            </head>
            <body>
            \(header)
            <main>
            \(loads)\(latency)\(failovers)\(stages)
            </main>
            \(figures)\(compared)\(setting)
            <footer>Written by vikbench. See vikbench --help for the definition of each figure.</footer>
            </body>
            </html>

            """
        return page.text
    }

    /// With `--rate`, the throughput was given, so the result is the latency. If the cluster fell short of that rate,
    /// the latency measures only the backlog.
    private var headline: String {
        guard report.plan.rate != nil, report.rateWarning == nil else {
            return throughput(of: report.series.max { $0.medians.commitsPerSecond < $1.medians.commitsPerSecond }!)
        }
        let best = report.series.min { $0.medians.latency.p99 < $1.medians.latency.p99 }!
        let latency = best.medians.latency
        return "Commit latency of \(duration(latency.p50)) (p99: \(duration(latency.p99))) at \(throughput(of: best))"
    }

    private func throughput(of series: Series) -> String {
        "\(decimal(series.medians.commitsPerSecond, 0)) commits/s with \(clientsText(series.clients))"
    }

    private var header: Markup {
        let notes = report.notes.map { note -> Markup in
            "<li class=\"\(note.isWarning ? "wrong" : "")\">\(note.text)</li>\n"
        }
        return """
            <header>
            <p class="brand">VikDB benchmark</p>
            <h1>\(headline)</h1>
            <p>\(report.subject)</p>
            <ul>\(notes)</ul>
            </header>
            """
    }

    /// One panel per client count.
    private var loads: [Markup] {
        zip(0..., report.series).map { place, series in
            let medians = series.medians
            let colour = Chart.colour(place)
            let gets = medians.gets.map { gets in
                keyFigures([
                    ("gets/s", decimal(gets.perSecond, 0)), ("latency p50", duration(gets.latency.p50)),
                    ("p99", duration(gets.latency.p99)),
                ])
            }
            return """
                <section>
                <h2><i class="\(colour)"></i>\(clientsText(series.clients))</h2>
                \(keyFigures([
                    ("commits/s", decimal(medians.commitsPerSecond, 0)),
                    ("latency p50", duration(medians.latency.p50)), ("p99", duration(medians.latency.p99)),
                ]))\(gets ?? "" as Markup)\(TimelineChart(runs: series.runs, colour: colour).html())</section>

                """
        }
    }

    private func keyFigures(_ figures: [(name: String, value: String)]) -> Markup {
        let items = figures.map { name, value -> Markup in "<div><dt>\(name)</dt><dd>\(value)</dd></div>" }
        return "<dl class=\"key\">\(items)</dl>\n"
    }

    private var latency: Markup {
        let legend = zip(0..., report.series).map { place, series -> Markup in
            "<li><i class=\"\(Chart.colour(place))\"></i>\(clientsText(series.clients))</li>"
        }
        return """
            <section>
            <h2>Put latency by percentile</h2>
            \(LatencyChart(series: report.series).svg())\
            \(legend.count > 1 ? "<ul class=\"legend\">\(legend)</ul>" : "" as Markup)
            </section>

            """
    }

    private var stages: Markup {
        guard report.series.contains(where: { $0.medians.leaderTime != nil }) else { return "" }
        return """
            <section class="stretched">
            <h2>Where a put spends its time at the leader</h2>
            \(StageBars(series: report.series).html())
            </section>

            """
    }

    private var failovers: Markup {
        guard let failovers = report.failovers else { return "" }
        return """
            <section>
            <h2>Failover time</h2>
            \(keyFigures([
                ("median", duration(failovers.median * 1_000)), ("longest", duration(failovers.max * 1_000)),
                ("kills", grouped(failovers.all.count)), ("load", "\(grouped(failovers.rate)) puts/s"),
            ]))\(FailoverChart(failovers: failovers).svg())</section>

            """
    }

    private var figures: Markup {
        let rows = FigureRow.all.compactMap { row -> Markup? in
            let values = report.series.map { $0.runs.compactMap(row.value) }
            guard values.contains(where: { !$0.isEmpty }) else { return nil }
            let cells = values.map { values -> Markup in
                guard let lowest = values.min(), let highest = values.max() else { return "<td></td>" }
                let range: Markup =
                    values.count == 1 ? "" : " <small>\(row.text(lowest))–\(row.text(highest))</small>"
                return "<td>\(row.text(median(values)))\(range)</td>"
            }
            return "<tr><th scope=\"row\">\(row.name)</th>\(cells)</tr>\n"
        }
        let columns = report.series.map { "<th scope=\"col\">\(clientsText($0.clients))</th>" as Markup }
        let title = report.plan.runs == 1 ? "Figures" : "Figures: median and range"
        return """
            <section class="wide">
            <h2>\(title)</h2>
            <div class="scroll"><table class="\(report.series.count == 1 ? "single" : "")">
            <thead><tr><td></td>\(columns)</tr></thead>
            <tbody>
            \(rows)</tbody>
            </table></div>
            </section>

            """
    }

    private var compared: Markup {
        guard let comparison else { return "" }
        let groups = comparison.groups.map { group -> Markup in
            let rows = group.figures.map { figure -> Markup in
                """
                <tr class="\(figure.isClear == true ? "clear" : "")"><th scope="row">\(figure.name)</th>\
                <td>\(figure.earlierText)</td><td>\(figure.nowText)</td><td>\(figure.ratioText)</td>\
                <td>\(figure.verdict)</td></tr>

                """
            }
            return """
                <tbody>
                <tr><th scope="rowgroup">\(group.title)</th>\
                <th>before</th><th>now</th><th>ratio</th><th>clear</th></tr>
                \(rows)</tbody>

                """
        }
        return """
            <section class="wide">
            <h2>Compared with \(comparison.earlier.path)</h2>
            <div class="scroll"><table class="compared">
            \(groups)</table></div>
            \(comparison.notes.map { note -> Markup in "<p class=\"note\">\(note)</p>\n" })\
            </section>

            """
    }

    private var setting: Markup {
        let items = settings.map { name, value -> Markup in "<div><dt>\(name)</dt><dd>\(value)</dd></div>\n" }
        return """
            <section class="wide">
            <h2>Settings</h2>
            <dl class="setting">
            \(items)</dl>
            <pre>\(command)</pre>
            </section>
            """
    }

    private var settings: [(String, String)] {
        let plan = report.plan
        let machine = report.machine
        let data = "\(grouped(plan.keys)) keys of \(plan.keyBytes) B, values of \(grouped(plan.valueSize)) B"
        let gibibytes = Double(machine.memoryBytes) / 1_073_741_824
        let items: [(String, String?)] = [
            ("Load", "\(plan.loopText), \(plan.runText)"),
            ("Runs", "\(plan.runs), after a warm-up of \(plan.warmup.text(in: plan.unit))"),
            ("Data", data),
            ("Seed", "\(plan.seed)"),
            ("Processor", machine.processor),
            ("Cores and memory", "\(machine.cores), \(decimal(gibibytes, 1)) GiB"),
            ("System", machine.system),
            ("File system", machine.fileSystem),
            ("fdatasync of 4 KiB", report.fdatasyncTime.map { "\(duration($0.inMicroseconds)), median" }),
            ("Version", report.version),
            ("Measured", report.date),
        ]
        return items.compactMap { name, value in value.map { (name, $0) } }
    }
}

/// A dot plot of failover times, in which similar times are stacked.
struct FailoverChart {
    let failovers: Failovers

    private static let columns = 60
    private static let largestRadius = 6.0

    func svg() -> Markup {
        let chart = Chart(height: 170)
        let left = 24.0
        let top = 30.0
        let x = Axis(upTo: failovers.max, from: left, to: Chart.right - 12, maximumTicks: 6)
        let width = (Chart.right - 12 - left) / Double(Self.columns)
        let columns = Dictionary(grouping: failovers.all) { Int((x.place($0) - left) / width) }
        let tallest = Double(columns.values.map(\.count).max() ?? 1)
        let radius = min(Self.largestRadius, (chart.bottom - top) / tallest / 2)
        let dots = columns.flatMap { column, times in
            zip(0..., times.sorted()).map { place, time -> Markup in
                """
                <circle cx="\(left + (Double(column) + 0.5) * width)" \
                cy="\(chart.bottom - radius * Double(2 * place + 1) - 1)" r="\(radius - 0.5)">\
                <title>\(decimal(time, 0)) ms</title></circle>
                """
            }
        }
        let middle = x.place(failovers.median)
        let marks: [Markup] = [
            "<line class=\"base\" x1=\"\(left)\" x2=\"\(Chart.right)\" y1=\"\(chart.bottom)\" y2=\"\(chart.bottom)\"/>",
            "<line class=\"median\" x1=\"\(middle)\" x2=\"\(middle)\" y1=\"18\" y2=\"\(chart.bottom)\"/>",
            "<text class=\"middle\" x=\"\(middle)\" y=\"12\">median</text>",
        ]
        let labels = x.ticks.map { chart.columnLabel(x.place($0), "\(decimal($0, 0)) ms") }
        return chart.svg("Times until the next put was acknowledged", marks + labels + dots)
    }
}

/// Latencies by percentile, with one curve per client count.
struct LatencyChart {
    let series: [Series]

    func svg() -> Markup {
        let curves = series.map(\.medians.curve.microseconds)
        let values = curves.joined().filter { $0 > 0 }
        guard let lowest = values.min(), let highest = values.max() else { return "" }
        let chart = Chart(height: 280)
        let last = LatencyCurve.nines((curves.map(\.count).max() ?? 1) - 1)
        let x = Axis(0...max(last, 1), from: Chart.left, to: Chart.right)
        let y = Axis(logarithmic: lowest...highest, from: chart.bottom, to: Chart.top)
        let columns = zip(0..., ["0 %", "90 %", "99 %", "99.9 %", "99.99 %", "99.999 %"]).filter {
            Double($0.0) <= max(last, 1)
        }
        let lines = zip(0..., curves).map { place, curve in
            let points = zip(0..., curve).map { (x.place(LatencyCurve.nines($0)), y.place($1)) }
            return Chart.line(points, class: "curve \(Chart.colour(place))")
        }
        return chart.svg(
            "Latency by percentile",
            chart.rows(y, label: duration) + columns.map { chart.columnLabel(x.place(Double($0)), $1) } + lines)
    }
}

/// Where the leader's writes spent their time: one full-width bar per client count.
struct StageBars {
    let series: [Series]

    /// A narrower part has no room for its percentage.
    private static let leastShareWithText = 0.07

    func html() -> Markup {
        let bars = series.compactMap { series -> Markup? in
            let medians = series.medians
            guard let time = medians.leaderTime, time > 0 else { return nil }
            let parts = Stage.allCases.map { stage -> Markup in
                let share = medians.share(of: stage) ?? 0
                let percent = "\(decimal(share * 100, 0)) %"
                return """
                    <span class="\(stage.rawValue)" style="flex:\(Int(share * 10_000))" \
                    title="\(stage.rawValue): \(duration(share * time))">\
                    \(share < Self.leastShareWithText ? "" : percent)</span>
                    """
            }
            return """
                <p class="label">\(clientsText(series.clients)) <span>\(duration(time))</span></p>
                <div class="bar">\(parts)</div>

                """
        }
        guard !bars.isEmpty else { return "" }
        let legend = Stage.allCases.map { stage -> Markup in
            """
            <li><i class="\(stage.rawValue)"></i><b>\(stage.rawValue)</b> \(stage.meaning)</li>

            """
        }
        return "\(bars)<ul class=\"stages\">\(legend)</ul>"
    }
}

extension Stage {
    fileprivate var meaning: String {
        switch self {
        case .queue: "until it was proposed"
        case .log: "until it was on the leader’s disk"
        case .replicate: "until a majority had it"
        case .apply: "until it was applied"
        case .answer: "until the response was sent"
        }
    }
}
