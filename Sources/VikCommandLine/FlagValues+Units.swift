import ArgumentParser
import VikPlatform
import VikWire

/// Times and sizes, with or without a unit.
extension FlagValues {
    private typealias Units = [(name: String, value: UInt64)]

    /// In milliseconds, largest first.
    private static let timeUnits: Units = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)]
    private static let binaryUnits: Units = [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)]
    private static let decimalUnits: Units = [
        ("TB", 1_000_000_000_000), ("GB", 1_000_000_000), ("MB", 1_000_000), ("kB", 1_000), ("B", 1),
    ]
    /// The node's tick: its times are multiples of it.
    private static let tick = UInt64(NodeClock.tickMilliseconds)

    /// Splits `1.5 GiB` into its number and the rest.
    private static func split(_ text: some StringProtocol) -> (number: Double?, unit: String) {
        let digits = text.drop { $0 == "+" }.prefix { $0.isASCII && $0.isNumber || $0 == "." }
        return (Double(digits), String(text[digits.endIndex...].drop { $0 == " " }))
    }

    /// The rounded product; nil if either factor is missing, or the product does not fit.
    private static func amount(_ number: Double?, _ unit: UInt64?) -> UInt64? {
        guard let number, let unit else { return nil }
        return UInt64(exactly: (number * Double(unit)).rounded())
    }

    /// Writes an amount in the largest unit that divides it.
    private static func text(of amount: UInt64, in units: Units) -> String {
        guard let unit = units.first(where: { amount > 0 && amount % $0.value == 0 }) else { return "\(amount)" }
        return "\(amount / unit.value)\(unit.name)"
    }

    // MARK: Sizes

    /// Parses a size such as `4096`, `100MiB`, `512Mi` or `1.5GB`. The result is in bytes, and in `range`.
    package static func size(_ range: ClosedRange<Int>) -> @Sendable (String) throws -> Int {
        { text in
            let (number, unit) = split(text)
            var name = unit.isEmpty ? "b" : unit.lowercased()
            // Kubernetes writes binary units without their B.
            if name.hasSuffix("i") { name += "b" }
            let known = (binaryUnits + decimalUnits).first { $0.name.lowercased() == name }
            let bytes = amount(number, known?.value)
            // "1.5" is a size whose unit was forgotten.
            let isFractionOfBytes = name == "b" && text.contains(".")
            guard let size = bytes.flatMap(Int.init(exactly:)), range.contains(size), !isFractionOfBytes else {
                throw ValidationError(
                    "expected a size from \(self.text(ofSize: range.lowerBound)) to "
                        + "\(self.text(ofSize: range.upperBound)), in bytes or with a unit such as KiB, MiB or GB")
            }
            return size
        }
    }

    package static func text(ofSize bytes: some BinaryInteger) -> String { text(of: UInt64(bytes), in: binaryUnits) }

    // MARK: Times

    /// Parses a bare number, or numbers with ever smaller units, as in `1h30m`.
    private static func time(_ text: some StringProtocol, bareUnit: String) -> Duration? {
        var units: Units = [("w", 7 * 86_400_000)] + timeUnits
        var rest = String(text)
        var total: UInt64 = 0
        repeat {
            let (number, tail) = split(rest)
            let isBare = tail.isEmpty && rest == text
            let name = isBare ? bareUnit : String(tail.prefix(while: \.isLetter))
            guard let position = units.firstIndex(where: { $0.name == name }),
                let part = amount(number, units[position].value), part <= .max - total
            else { return nil }
            total += part
            units.removeFirst(position + 1)
            rest = String(tail.drop(while: \.isLetter))
        } while !rest.isEmpty
        return .milliseconds(total)
    }

    package static func text(ofTime time: Duration) -> String { text(of: time.wholeMilliseconds, in: timeUnits) }

    private static func expectation(_ range: ClosedRange<Duration>, bareUnit: String) -> String {
        "expected a time from \(text(ofTime: range.lowerBound)) to \(text(ofTime: range.upperBound)), "
            + "in ms, s, m, h or d "
            + "(a bare number is in \(bareUnit))"
    }

    /// The TTLs that a cluster accepts.
    package static let lifetimes: ClosedRange<Duration> =
        .seconds(WireLimits.lifetimes.lowerBound.seconds) ... .seconds(WireLimits.lifetimes.upperBound.seconds)

    /// Parses a time such as `30`, `1.5s`, `10m`, `1h30m` or `1w`. The result is whole milliseconds, and in `range`.
    package static func duration(
        _ range: ClosedRange<Duration>, bareUnit: String = "s"
    ) -> @Sendable (String) throws -> Duration {
        { text in
            guard let time = time(text, bareUnit: bareUnit), range.contains(time) else {
                throw ValidationError(expectation(range, bareUnit: bareUnit))
            }
            return time
        }
    }

    /// Parses one of the node's times, which is at least a tick, and for which a bare number is in milliseconds.
    package static func nodeDuration(atMost limit: Duration) -> @Sendable (String) throws -> NodeDuration {
        let range = Duration.milliseconds(tick)...limit
        return { text in
            guard let time = time(text, bareUnit: "ms"), range.contains(time), time.wholeMilliseconds % tick == 0 else {
                throw ValidationError(expectation(range, bareUnit: "ms") + ", in steps of \(tick)ms")
            }
            return .milliseconds(Int(time.wholeMilliseconds))
        }
    }

    /// Parses `minimum-maximum`. As in `1-2s`, the maximum's unit also applies to a bare minimum.
    package static func nodeDurationRange(_ text: String) throws -> ClosedRange<NodeDuration> {
        let parts = text.split(separator: "-", omittingEmptySubsequences: false)
        let unit = parts.last.map { split($0).unit } ?? ""
        let parse = nodeDuration(atMost: .seconds(600))
        let ends = parts.compactMap { part -> NodeDuration? in
            let isBare = split(part).unit.isEmpty
            return try? parse(isBare ? String(part) + unit : String(part))
        }
        guard parts.count == 2, ends.count == 2, ends[0] < ends[1] else {
            throw ValidationError("expected minimum-maximum in steps of \(tick)ms, such as 300ms-600ms or 1s-2s")
        }
        return ends[0]...ends[1]
    }
}
