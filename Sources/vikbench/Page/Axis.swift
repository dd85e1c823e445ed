import Glibc

/// Maps values to positions along one axis of a chart, and chooses the ticks.
struct Axis {
    private let values: ClosedRange<Double>
    private let start: Double
    private let end: Double
    private let isLogarithmic: Bool
    let ticks: [Double]

    /// From 0 to a round number that is not below `highest`.
    init(upTo highest: Double, from start: Double, to end: Double, maximumTicks: Int = 5) {
        let highest = max(highest, 1e-9)
        let step = Self.roundSteps(around: highest / Double(maximumTicks)).first {
            (highest / $0).rounded(.up) <= Double(maximumTicks)
        }!
        let count = (highest / step).rounded(.up)
        ticks = (0...Int(count)).map { Double($0) * step }
        values = 0...(count * step)
        self.start = start
        self.end = end
        isLogarithmic = false
    }

    /// A logarithmic axis that covers these values, which must be positive.
    init(logarithmic values: ClosedRange<Double>, from start: Double, to end: Double, maximumTicks: Int = 7) {
        // Leave some room even if the curve is flat.
        let values = values.lowerBound * 0.9...max(values.upperBound * 1.1, values.lowerBound * 2)
        let decades = Int(log10(values.lowerBound).rounded(.down))...Int(log10(values.upperBound).rounded(.up))
        let choices = [[1.0, 2, 5], [1, 3], [1]].map { digits in
            decades.flatMap { decade in digits.map { $0 * pow(10, Double(decade)) } }.filter(values.contains)
        }
        ticks = choices.first { $0.count <= maximumTicks } ?? choices[2]
        self.values = values
        self.start = start
        self.end = end
        isLogarithmic = true
    }

    /// An axis that covers exactly these values, without labels.
    init(_ values: ClosedRange<Double>, from start: Double, to end: Double) {
        self.values = values
        self.start = start
        self.end = end
        isLogarithmic = false
        ticks = []
    }

    func place(_ value: Double) -> Double {
        func scaled(_ value: Double) -> Double { isLogarithmic ? log10(value) : value }
        let lowest = scaled(values.lowerBound)
        let highest = scaled(values.upperBound)
        let value = min(max(value, values.lowerBound), values.upperBound)
        return start + (scaled(value) - lowest) / (highest - lowest) * (end - start)
    }

    /// 1, 2 and 5 times powers of ten, in order.
    private static func roundSteps(around value: Double) -> [Double] {
        let decade = Int(log10(value).rounded(.down))
        return (decade...decade + 2).flatMap { decade in [1.0, 2, 5].map { $0 * pow(10, Double(decade)) } }
    }
}
