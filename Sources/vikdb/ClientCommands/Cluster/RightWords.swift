import ArgumentParser

/// How commands spell rights. The API's empty prefix stands for all keys, but on a command line it more likely comes
/// from an unset variable, so there those rights have words of their own.
package enum RightWords {
    private static let kinds: [String] = ["read", "write", "history"]

    /// The word for a right as the API spells it.
    static func word(for right: String) -> String { kinds.first { right == $0 + ":" }.map { $0 + "-all" } ?? right }

    package static func text(of rights: [String]) -> String { rights.map(word).joined(separator: ",") }

    /// The API's spelling of a word.
    static func right(for word: String) throws -> String {
        let proper: String = Self.word(for: word)
        guard proper == word else {
            throw ValidationError("the right \(word) has no prefix; is a variable unset? For all keys, write \(proper)")
        }
        return kinds.first { word == $0 + "-all" }.map { $0 + ":" } ?? word
    }
}
