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
