import Glibc
import VikTestSupport

/// Iteration counts and sizes for tests. A plain `make test` runs a sample, CI runs the exhaustive amount, and the
/// environment variables listed in docs/testing.md override both.
enum Repetitions {
    /// How long one test may take. Long runs need more.
    static let maxMinutes = count("VIK_MINUTES", default: 10)

    static func choose<Value>(sample: Value, exhaustive: Value) -> Value {
        Seeds.isExhaustive ? exhaustive : sample
    }

    static func count(_ variable: String, sample: Int, exhaustive: Int) -> Int {
        count(variable, default: choose(sample: sample, exhaustive: exhaustive))
    }

    static func count(_ variable: String, default small: Int) -> Int {
        guard let text = getenv(variable) else { return small }
        guard let count = Int(String(cString: text)), count > 0 else {
            preconditionFailure("\(variable) must be a number from 1 on")
        }
        return count
    }
}
