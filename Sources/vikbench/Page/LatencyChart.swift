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
