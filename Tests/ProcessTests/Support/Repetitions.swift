import Glibc

/// Iteration counts and sizes for tests. They are small for `make test`, and the environment variables listed in
/// docs/testing.md raise them.
enum Repetitions {
    /// How long one test may take. Long runs need more.
    static let maxMinutes = count("VIK_MINUTES", default: 4)

    static func count(_ variable: String, default small: Int) -> Int {
        guard let text = getenv(variable) else { return small }
        guard let count = Int(String(cString: text)), count > 0 else {
            preconditionFailure("\(variable) must be a number from 1 on")
        }
        return count
    }
}
