import ArgumentParser
import Glibc

/// Parses the values of flags. Each function throws a `ValidationError` that says what is expected.
package enum FlagValues {
    package static func directory(_ text: String) throws -> String {
        guard !text.isEmpty else { throw ValidationError("expected a directory") }
        return try path(text)
    }

    package static func file(_ text: String) throws -> String {
        guard !text.isEmpty else { throw ValidationError("expected a file") }
        return try path(text)
    }

    /// Rejects a path that starts with an unexpanded `~` or variable, unless it exists. Only shells expand these, and
    /// not in every position, so a file would be created with that literal name.
    private static func path(_ text: String) throws -> String {
        guard text.hasPrefix("~") || text.hasPrefix("$"), access(text, F_OK) != 0 else { return text }
        throw ValidationError(
            "its \(text.prefix(1)) was not expanded: write the full path, or begin it with ./ if you mean it literally")
    }

    /// Parses an integer in `range`.
    package static func number(_ range: ClosedRange<Int>) -> @Sendable (String) throws -> Int {
        { text in
            guard let number = Int(text), range.contains(number) else {
                throw ValidationError("expected a whole number from \(range.lowerBound) to \(range.upperBound)")
            }
            return number
        }
    }
}
