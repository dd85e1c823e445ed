import Glibc
import VikWire

/// The seeds for randomized tests. If `VIK_SEED` is set, only that seed runs; a failed run prints the value to use.
package enum Seeds {
    private static var given: UInt64? { number("VIK_SEED") }

    private static func number(_ variable: String) -> UInt64? {
        getenv(variable).flatMap { UInt64(String(cString: $0)) }
    }

    /// Whether the slowest tests run all their seeds and cases, as in CI. Otherwise they run a sample.
    package static let isExhaustive = number("VIK_EXHAUSTIVE") == 1

    /// `count` fixed seeds.
    package static func list(_ count: Int) -> [UInt64] {
        if let given { return [given] }
        return Array(1...UInt64(count))
    }

    /// One seed per input, for tests with very many inputs: `count` fixed seeds, or `VIK_FUZZ_RUNS` consecutive seeds
    /// from a random start, which is printed.
    static func range(_ count: Int, _ test: String) -> ClosedRange<UInt64> {
        if let given { return given...given }
        guard let runs = number("VIK_FUZZ_RUNS"), runs > 0 else { return 1...UInt64(count) }
        let first = UInt64.random(in: 1 ... .max - runs)
        print("\(test): VIK_SEED=\(first) and the \(runs - 1) after it")
        return first...first + runs - 1
    }

    /// A generator for one test with a seed that differs from run to run, and is printed.
    package static func announced(_ test: String = #function) -> SplitMix64 {
        let seed = given ?? UInt64.random(in: .min ... .max)
        print("\(test): VIK_SEED=\(seed)")
        return SplitMix64(seed: seed)
    }
}
