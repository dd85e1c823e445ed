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
