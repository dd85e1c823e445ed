/// One scrape of a node's `/metrics`: values keyed by name and labels.
package struct MetricsSample {
    private var values: [Substring: Double] = [:]
    private let time = Instant.now

    package init(_ text: String) {
        for line in text.split(separator: "\n") where !line.hasPrefix("#") {
            guard let space = line.lastIndex(of: " "), let value = Double(line[line.index(after: space)...]) else {
                continue
            }
            values[line[..<space]] = value
        }
    }

    /// The metric with this name, labels included; nil if there is none.
    package subscript(name: String) -> Double? { values[name[...]] }

    /// A counter's increase per second.
    package func rate(of name: String, since earlier: MetricsSample) -> Double? {
        guard let now = self[name], let then = earlier[name], now >= then, time > earlier.time else { return nil }
        return (now - then) / ((time - earlier.time) / .seconds(1))
    }

    /// The quantile `part` of a histogram's observations since `earlier`, interpolated within its bucket like
    /// Prometheus's histogram_quantile. Nil if there were no observations.
    package func quantile(_ part: Double, of name: String, since earlier: MetricsSample) -> Double? {
        let prefix = "\(name)_bucket{le=\""
        let buckets: [(bound: Double, count: Double)] = values.compactMap { key, value in
            guard key.hasPrefix(prefix) else { return nil }
            let bound = key.dropFirst(prefix.count).dropLast(2)
            return (bound == "+Inf" ? .infinity : Double(bound) ?? .infinity, value - (earlier.values[key] ?? 0))
        }.sorted { $0.bound < $1.bound }
        guard let total = buckets.last?.count, total > 0 else { return nil }
        let rank = part * total
        var lower = 0.0
        var below = 0.0
        for bucket in buckets {
            guard bucket.count < rank else {
                guard bucket.bound.isFinite else { return lower }
                let within = bucket.count > below ? (rank - below) / (bucket.count - below) : 1
                return lower + (bucket.bound - lower) * within
            }
            lower = bucket.bound
            below = bucket.count
        }
        return lower
    }
}
