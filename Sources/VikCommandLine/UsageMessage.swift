/// Rewrites the argument parser's errors so that they repeat no argument, which may be a value or a secret. An unset
/// variable is enough to move one into the place of a flag's value.
package enum UsageMessage {
    /// Whether a word may be repeated as a mistyped command or flag. Generated secrets have digits or capitals.
    package static func looksLikeName(_ word: some StringProtocol) -> Bool {
        word.utf8.count <= 32 && word.utf8.allSatisfy("abcdefghijklmnopqrstuvwxyz-_".utf8.contains)
    }

    /// - Parameters:
    ///   - arguments: those on the command line, whose positions the result names.
    ///   - takesValues: whether the command's operands include a value, which can look like any flag.
    package static func redacted(_ message: String, arguments: [String], takesValues: Bool = false) -> String {
        let text: String.UTF8View = message.utf8
        func rest(after marker: String) -> String? {
            Array(text).ranges(of: Array(marker.utf8)).last.map {
                String(decoding: text.dropFirst($0.upperBound), as: UTF8.self)
            }
        }
        func place(where isMeant: (String) -> Bool) -> String {
            arguments.firstIndex(where: isMeant).map { "argument \($0 + 1)" } ?? "an argument"
        }
        if text.starts(with: "The value '".utf8) {
            return rest(after: "' is invalid for ").map { "The value is invalid for " + $0 } ?? "A value is invalid"
        }
        if let match = message.prefixMatch(of: /The option '[-a-z]+' does not take any value/) {
            return String(match.0)
        }
        let surplus = #/(?:Unexpected argument|\d+ unexpected arguments:) /#
        if let match = message.prefixMatch(of: surplus.matchingSemantics(.unicodeScalar)) {
            let quoted = text.dropFirst(match.0.utf8.count)
            let first: String = place { quoted.starts(with: "'\($0)'".utf8) }
            return "\(first) is unexpected; put quotes around a key or value with spaces"
        }
        guard let start = ["Unknown option '", "Invalid option: "].first(where: { text.starts(with: $0.utf8) }) else {
            return message
        }
        let option = text.dropFirst(start.utf8.count).prefix { $0 != UInt8(ascii: "'") }
        if !takesValues, option.count > 2, looksLikeName(String(decoding: option, as: UTF8.self)) { return message }
        return place { $0.utf8.starts(with: option) }
            + " is not a flag; put -- before a key or value that begins with a dash"
    }
}
