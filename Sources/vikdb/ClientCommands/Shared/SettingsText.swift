/// Parses settings as people type them, and as their editors save them.
package enum SettingsText {
    private static let quotes: [Character: Character] = ["\"": "\"", "'": "'", "“": "”", "‘": "’"]

    /// Parses a `name = value` line. Returns nil for a blank line or a comment.
    ///
    /// - Throws: ``Misuse`` without the line's location.
    package static func setting(_ line: Substring) throws(Misuse) -> (name: String, value: Substring)? {
        let line = line.trimmed
        guard let first = line.first, !"#;".contains(first) else { return nil }
        guard !line.contains("\0"), !line.contains("\u{FFFD}") else {
            throw Misuse(sentence: "it is not UTF-8: save the file in that encoding")
        }
        let parts = line.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        // The name may have leading dashes, as on the command line.
        let name = parts[0].trimmed.drop { $0 == "-" }
        let malformed = Misuse(sentence: "expected name = value")
        guard parts.count == 2, !name.isEmpty, !name.contains(where: \.isWhitespace) else { throw malformed }
        if try value(parts[1]).isEmpty { throw malformed }
        return (String(name), parts[1])
    }

    /// Strips surrounding spaces, a trailing comment and quotes from a value. Quoted text is taken literally.
    ///
    /// - Throws: ``Misuse`` if a quote is not closed, or something follows it.
    package static func value(_ text: Substring) throws(Misuse) -> String {
        let value = text.trimmed
        guard let first = value.first, let closing = quotes[first] else {
            let comment = text.indices.dropFirst().first { index in
                text[index] == "#" && text[text.index(before: index)].isWhitespace
            }
            return String(text[..<(comment ?? text.endIndex)].trimmed)
        }
        let quoted = value.dropFirst()
        guard let end = quoted.firstIndex(of: closing) else {
            throw Misuse(sentence: "the quote \(first) is not closed")
        }
        guard try Self.value(quoted[quoted.index(after: end)...]).isEmpty else {
            throw Misuse(sentence: "something follows the closing quote \(closing)")
        }
        return String(quoted[..<end])
    }
}

extension Substring {
    /// The text without leading and trailing whitespace or byte order marks, which concatenated files have on inner
    /// lines.
    package var trimmed: Substring {
        func isBlank(_ character: Character) -> Bool { character.isWhitespace || character == "\u{FEFF}" }
        let start = drop(while: isBlank)
        guard let last = start.lastIndex(where: { !isBlank($0) }) else { return start }
        return start[...last]
    }
}
