/// Searches that compare bytes, as shells, parsers and the kernel do. `String` itself compares whole characters, so it
/// does not find a quote or a slash that a combining mark follows.
extension StringProtocol {
    /// The parts between the occurrences of an ASCII character, including empty ones.
    package func fields(separatedBy separator: Unicode.Scalar, maxSplits: Int = .max) -> [String] {
        utf8.split(separator: UInt8(ascii: separator), maxSplits: maxSplits, omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
    }

    package func replacingASCII(_ character: Unicode.Scalar, with replacement: String) -> String {
        fields(separatedBy: character).joined(separator: replacement)
    }

    package func hasBytePrefix(_ prefix: String) -> Bool { utf8.starts(with: prefix.utf8) }

    /// For a path: what precedes its last slash, with that slash, or nil if it has none; and what follows.
    package var splitAtLastSlash: (directory: String?, name: String) {
        var names: [String] = fields(separatedBy: "/")
        let name: String = names.removeLast()
        return (names.isEmpty ? nil : names.joined(separator: "/") + "/", name)
    }

    /// As the text between the double quotes of a log field or of a label for Prometheus.
    package var backslashEscaped: String {
        replacingASCII("\\", with: #"\\"#).replacingASCII("\"", with: #"\""#).replacingASCII("\n", with: #"\n"#)
    }
}
