import FoundationEssentials
import VikWire

/// Why a file of keys cannot be read. Its reader adds the line.
package struct MalformedKeys: JSONFailure {
    package let message: String

    package static func malformed(_ message: String) -> MalformedKeys { MalformedKeys(message: message) }

    package static func message(expecting expected: String, at offset: Int?) -> String {
        "expected \(expected)" + (offset == nil ? " where the input ends" : "")
    }
}

/// The forms in which programs save keys as JSON.
package enum SavedKeys {
    /// One object for each key, as from `vikdb export`.
    case records
    /// An array of such objects, as from `consul kv export`.
    case array
    /// An object with such an array in `kvs`, as from `etcdctl get -w json`.
    case etcd
    /// A ``FolderFile``.
    case folder

    /// Enough for the first slash of any key, even if all before it is escaped.
    package static let maxStartBytes: Int = 8 * WireLimits.maxKeyBytes

    /// Anything unknown counts as ``records``.
    ///
    /// - Parameter start: the first bytes, in UTF-8.
    /// - Returns: nil if more of them are needed.
    package init?(start: some Sequence<UInt8>) {
        // This leaves out white space and any byte order mark.
        var visible = start.lazy.filter { (UInt8(ascii: "!")...UInt8(ascii: "~")).contains($0) }.makeIterator()
        guard let first = visible.next() else { return nil }
        guard first == UInt8(ascii: "{") else {
            self = first == UInt8(ascii: "[") ? .array : .records
            return
        }
        guard visible.next() != nil else { return nil }
        var name: [UInt8] = []
        while let byte = visible.next() {
            // The keys of a folder have a slash, which no field of the other forms has.
            if byte == UInt8(ascii: "/") || byte == UInt8(ascii: "\\") {
                self = .folder
                return
            }
            if byte == UInt8(ascii: "\"") {
                let isEtcd: Bool = ["header", "kvs", "count", "more"].contains(String(decoding: name, as: UTF8.self))
                self = isEtcd ? .etcd : .records
                return
            }
            name.append(byte)
        }
        return nil
    }

    /// Whether the text begins like the UTF-16 that PowerShell writes when output is redirected.
    static func isUTF16(_ start: some Sequence<UInt8>) -> Bool {
        start.starts(with: [0xFF, 0xFE]) || start.starts(with: [0xFE, 0xFF])
    }

    /// Unlike ``SavedText``, this keeps a byte order mark that is part of a value.
    static func utf8(of contents: [UInt8], path: String) throws(CommandFailure) -> [UInt8] {
        let text: String? =
            isUTF16(contents) ? String(bytes: contents, encoding: .utf16) : String(validating: contents, as: UTF8.self)
        guard let text else {
            throw CommandFailure("\(path) is not valid text: save it as UTF-8", status: ClusterStatus.rejected)
        }
        return Array(text.utf8.trimmingPrefix("\u{FEFF}".utf8))
    }
}
