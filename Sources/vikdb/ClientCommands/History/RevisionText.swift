import FoundationEssentials
import VikClient
import VikPlatform
import VikWire

extension VikBytes {
    /// Nil for binary data, which is only summarized.
    var printableText: String? {
        let hasZero: Bool = data.withUnsafeBytes {
            $0.assumingMemoryBound(to: UInt8.self).span.firstOffset(of: 0) != nil
        }
        return hasZero ? nil : string
    }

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

extension VikClient.Revision {
    /// Unlike in the HTTP API, `expires` also stands for a lease.
    func writeLine(to json: inout JSONWriter, before: VikClient.Revision? = nil, hasValues: Bool) {
        json.object { json in
            if let before {
                json.object("before") { json in
                    if before.expires { json.field("expires", true) }
                    json.field("time", ifPresent: before.timestamp)
                    json.field("token", ifPresent: before.author)
                    json.field("value", data: hasValues ? before.value?.data : nil)
                    json.field("version", before.version)
                }
            }
            if expires { json.field("expires", true) }
            json.field("key", data: key.data)
            json.field("op", value == nil ? "delete" : "put")
            json.field("time", ifPresent: timestamp)
            json.field("token", ifPresent: author)
            json.field("touched", ifPresent: isTouch ? index : nil)
            json.field("value", data: hasValues ? value?.data : nil)
            json.field("version", version)
        }
        json.endLine()
    }
}

extension StandardOutput {
    static func write(lines: [String]) throws(CommandFailure) {
        if !lines.isEmpty { try write(line: lines.joined(separator: "\n")) }
    }
}
