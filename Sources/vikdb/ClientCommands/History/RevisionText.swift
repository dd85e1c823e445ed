import FoundationEssentials
import VikClient
import VikPlatform

extension VikBytes {
    /// Nil for binary data, which is only summarized.
    var printableText: String? { data.contains(0) ? nil : string }

    var summary: String { "\(data.count) bytes of binary data" }
}

extension VikClient.Revision {
    /// A touch keeps the value and the version of an earlier put.
    var isTouch: Bool { index != version }

    /// Which write this was, and who made it when.
    var origin: String {
        var parts: [String] = [isTouch ? "touched in version \(index)" : "version \(version)"]
        if let timestamp { parts.append(timestamp) }
        if let author { parts.append("by \(author)") }
        return parts.map(LogText.escaped).joined(separator: ", ")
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
    let touched: UInt64?
    let before: Earlier?

    init(_ revision: VikClient.Revision, before: VikClient.Revision? = nil, hasValues: Bool) {
        key = revision.key.data
        op = revision.value == nil ? "delete" : "put"
        value = hasValues ? revision.value?.data : nil
        version = revision.version
        time = revision.timestamp
        token = revision.author
        expires = revision.expires ? true : nil
        touched = revision.isTouch ? revision.index : nil
        self.before = before.map { earlier in
            Earlier(
                value: hasValues ? earlier.value?.data : nil, version: earlier.version, time: earlier.timestamp,
                token: earlier.author,
                expires: earlier.expires ? true : nil)
        }
    }
}

extension StandardOutput {
    static func write(lines: [String]) throws(CommandFailure) {
        if !lines.isEmpty { try write(line: lines.joined(separator: "\n")) }
    }
}
