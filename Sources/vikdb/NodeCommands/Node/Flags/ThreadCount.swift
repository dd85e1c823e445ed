import ArgumentParser

/// The value of a flag that sets a number of threads.
struct ThreadCount: Sendable {
    /// Nil for `automatic`, which lets a flag undo a number in the configuration file.
    let fixed: Int?

    static func parser(max: Int) -> @Sendable (String) throws -> ThreadCount {
        { text in
            if text == "automatic" { return ThreadCount(fixed: nil) }
            guard let count = Int(text), (1...max).contains(count) else {
                throw ValidationError("expected a whole number from 1 to \(max), or automatic")
            }
            return ThreadCount(fixed: count)
        }
    }
}
