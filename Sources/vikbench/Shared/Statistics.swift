import Histogram
import NIOCore

/// The library's histogram under another name, because VikDB has a `Histogram` too.
typealias Latencies = Histogram<UInt64>

/// The middle value, or the mean of the middle two.
func median(_ values: [Double]) -> Double {
    precondition(!values.isEmpty, "an empty list has no median")
    let sorted = values.sorted()
    let middle = sorted.count / 2
    return sorted.count % 2 == 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2
}

/// Rounds to two decimals; the clocks are not more precise.
func rounded(_ value: Double) -> Double {
    (value * 100).rounded() / 100
}

/// `1 put`, `2,000 puts`.
func counted(_ count: Int, _ noun: String) -> String { "\(grouped(count)) \(noun)\(count == 1 ? "" : "s")" }

/// `30 s`, `0.25 s`.
func secondsText(_ time: TimeAmount) -> String {
    let seconds = time.inSeconds
    return seconds == seconds.rounded() ? "\(grouped(Int(seconds))) s" : "\(seconds) s"
}

/// The number with commas between thousands.
func grouped(_ number: Int) -> String {
    let digits = String(number)
    var text = ""
    for (place, digit) in digits.enumerated() {
        if place > 0, (digits.count - place) % 3 == 0 { text += "," }
        text.append(digit)
    }
    return text
}
