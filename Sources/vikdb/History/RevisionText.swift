import FoundationEssentials
import VikClient
import VikDB

extension VikBytes {
    /// Nil for binary data, which is only summarized.
    var printableText: String? { data.contains(0) ? nil : string }

    var summary: String { "\(data.count) bytes of binary data" }
}

extension VikClient.Revision {
    /// Which write this was, and who made it when.
    var origin: String {
        ["version \(version)", timestamp, author.map { "by \($0)" }].compactMap { $0.map(LogText.escaped) }
            .joined(separator: ", ")
    }
}

/// A revision in JSON output. Unlike in the HTTP API, `expires` also stands for a lease.
struct RevisionLine: Encodable {
    struct Earlier: Encodable {
        let value: Data?
        let version: UInt64
        let time: String?
        let token: String?
        let expires: Bool?
    }

    let key: Data
    let op: String
    let value: Data?
    let version: UInt64
    let time: String?
    let token: String?
    let expires: Bool?
    let before: Earlier?

    init(_ revision: VikClient.Revision, before: VikClient.Revision? = nil, hasValues: Bool) {
        (key, op) = (revision.key.data, revision.value == nil ? "delete" : "put")
        value = hasValues ? revision.value?.data : nil
        (version, time, token) = (revision.version, revision.timestamp, revision.author)
        expires = revision.expires ? true : nil
        self.before = before.map {
            Earlier(
                value: hasValues ? $0.value?.data : nil, version: $0.version, time: $0.timestamp, token: $0.author,
                expires: $0.expires ? true : nil)
        }
    }
}

extension Encodable {
    func jsonLine() throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        encoder.keyEncodingStrategy = .convertToSnakeCase
        return String(decoding: try encoder.encode(self), as: UTF8.self)
    }
}

extension StandardOutput {
    static func write(lines: [String]) throws(CommandFailure) {
        if !lines.isEmpty { try write(line: lines.joined(separator: "\n")) }
    }
}
