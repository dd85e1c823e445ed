import FoundationEssentials
import VikClient

/// Writes a state as one line: a JSON object from keys to values, in the order of the keys' bytes.
struct StateFormat: Sendable {
    let keyEncoding: KeyEncoding
    /// Nil if each value is `null`.
    let valueEncoding: KeyEncoding?

    /// - Throws: ``CommandFailure`` if a key or value should be text, but is not UTF-8.
    func line(of entries: some Sequence<VikClient.Entry>) throws -> Data {
        // Strings are encoded one by one, because a Swift dictionary would merge keys that differ only in their Unicode
        // normalization.
        let encoder = JSONEncoder()
        encoder.outputFormatting = .withoutEscapingSlashes
        var line = Data("{".utf8)
        let state = entries.map { (key: $0.key.data, value: $0.value.data) }
        let pairs = state.sorted { $0.key.lexicographicallyPrecedes($1.key) }
        for (position, (key, value)) in pairs.enumerated() {
            if position > 0 { line += ",".utf8 }
            line += try encoder.encode(text(ofKey: key))
            line += ":".utf8
            line += try encoder.encode(text(ofValue: value, under: key))
        }
        return line + "}\n".utf8
    }

    private func text(ofKey key: Data) throws(CommandFailure) -> String {
        if let text = Self.text(of: key, in: keyEncoding) { return text }
        throw CommandFailure(
            "the key \(keyEncoding.text(of: key)) is not UTF-8: use -key-encoding base64, and encode the prefix too",
            status: ClusterStatus.rejected
        )
    }

    private func text(ofValue value: Data, under key: Data) throws(CommandFailure) -> String? {
        guard let valueEncoding else { return nil }
        if let text = Self.text(of: value, in: valueEncoding) { return text }
        throw CommandFailure(
            "the value of \(keyEncoding.text(of: key)) is not UTF-8: use -output base64", status: ClusterStatus.rejected
        )
    }

    /// Nil if the bytes should be text, but are not UTF-8. Text is not escaped here, because JSON does that.
    private static func text(of bytes: Data, in encoding: KeyEncoding) -> String? {
        encoding == .text ? String(validating: bytes, as: UTF8.self) : encoding.text(of: bytes)
    }
}
