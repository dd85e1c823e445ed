import FoundationEssentials
import Glibc
import NIOCore
import VikClient
import VikWire

/// A folder as one JSON object from keys to their text, as `vikdb scan -object` writes it.
package struct FolderFile {
    private typealias Malformed = MalformedKeys

    /// The whole file is checked before anything is written, so it must fit in memory.
    package static let maxBytes: Int = 256 << 20
    package static let tooLarge: String = "it exceeds \(maxBytes >> 20) MiB; export it with vikdb scan -output json"

    /// In the order of the file.
    package private(set) var pairs: [(key: [UInt8], value: [UInt8])] = []

    /// Whether it is on one line, as `GET /raw/PREFIX/` returns it.
    private var isCompact: Bool = false

    /// - Parameter prefix: the folder that all keys must be in; nil for any folder.
    /// - Throws: a failure that names the key, but never shows a value.
    package init(_ contents: [UInt8], path: String, in prefix: Data?) throws(CommandFailure) {
        let text: [UInt8] = try SavedKeys.utf8(of: contents, path: path)
        var parser = JSONParser<Malformed>()
        do {
            try readPairs(text.span, &parser, in: prefix)
        } catch {
            if let form = Self.otherForm(of: text) {
                throw CommandFailure(
                    "\(path) is \(form), and not one object from keys to values; vikdb import reads it",
                    status: ClusterStatus.rejected)
            }
            let line: Int = text.prefix(parser.offset).count { $0 == UInt8(ascii: "\n") } + 1
            throw CommandFailure(
                "\(path), line \(line): \(error.message); nothing was written", status: ClusterStatus.rejected)
        }
        isCompact = text.starts(with: #"{""#.utf8) && !text.dropLast().contains(UInt8(ascii: "\n"))
    }

    private static func otherForm(of text: [UInt8]) -> String? {
        switch SavedKeys(start: text) {
        case .array: "an array, as from consul kv export"
        case .etcd: "an export of etcd"
        case .records where ImportRecord.name(in: text.prefix { $0 != UInt8(ascii: "}") }) != nil:
            "JSON Lines, as from the web UI, vikdb export or scan -output json"
        case .records, .folder, nil: nil
        }
    }

    /// A program may have written the same form, so it cannot be rejected.
    func warnIfFromRawRoute(as command: String) {
        guard isCompact else { return }
        StandardError.warn(
            command,
            "if this is a saved GET /raw/PREFIX/, its locks and other expiring keys become permanent; save keys with "
                + "vikdb scan -object, which leaves those out")
    }

    private mutating func readPairs(
        _ text: Span<UInt8>, _ parser: inout JSONParser<Malformed>, in prefix: Data?
    ) throws(Malformed) {
        var keys: Set<[UInt8]> = []
        try parser.beginObject(text)
        var isAtEnd: Bool = parser.peek(text) == UInt8(ascii: "}")
        if isAtEnd { parser.offset += 1 }
        while !isAtEnd {
            guard parser.peek(text) != UInt8(ascii: "}") else {
                throw .malformed("remove the comma after the last key")
            }
            let key: [UInt8] = try Self.readString(text, &parser)
            func failure(_ cause: String) -> Malformed {
                Malformed(message: "the key \(KeyEncoding.text.text(of: Data(key.prefix(200)))) \(cause)")
            }
            if let prefix, !key.starts(with: prefix) {
                throw failure("is outside the folder \(KeyEncoding.text.text(of: prefix))")
            }
            guard key.contains(SyncPlanner.separator) else { throw failure("is outside any folder") }
            guard key.count <= WireLimits.maxKeyBytes else { throw failure("exceeds 4 KiB") }
            guard keys.insert(key).inserted else { throw failure("appears twice") }
            try parser.expect(UInt8(ascii: ":"), in: text)
            if let first = parser.peek(text), first != UInt8(ascii: "\"") {
                throw failure("has a value that is not a string: put it in double quotes")
            }
            let value: [UInt8] = try Self.readString(text, &parser)
            guard value.count <= WireLimits.maxValueBytes else { throw failure("has a value of more than 1 MiB") }
            pairs.append((key, value))
            isAtEnd = try parser.endsList(UInt8(ascii: "}"), in: text)
        }
        try parser.end(text)
    }

    private static func readString(_ text: Span<UInt8>, _ parser: inout JSONParser<Malformed>) throws(Malformed)
        -> [UInt8]
    {
        let literal = try parser.readString(text)
        // A line break would depend on how the file was saved.
        if let position = literal.range.first(where: { text[$0] < UInt8(ascii: " ") }) {
            parser.offset = position
            throw JSONParser.failure(#"a string has a line break or a tab: write \n or \t"#, at: position, in: text)
        }
        return try parser.unescaped(literal, text)
    }
}

/// Prints a ``FolderFile`` with one line for each key, a page at a time.
struct FolderFileWriter {
    private var hasKeys: Bool = false
    /// Reading these back would turn locks and registrations into permanent keys.
    private var expiringCount: Int = 0

    mutating func write(_ entries: [VikClient.Entry]) throws(CommandFailure) {
        var text = ByteBuffer()
        for entry in entries {
            guard entry.lease == nil, entry.expiresIn == nil else {
                expiringCount += 1
                continue
            }
            guard let key = entry.key.string, let value = entry.value.string else {
                throw CommandFailure(
                    "the key \(KeyEncoding.text.text(of: entry.key.data)) or its value is not UTF-8, so the object is "
                        + "incomplete; use -output json instead", status: ClusterStatus.rejected)
            }
            text.writeStaticString(hasKeys ? ",\n  " : "{\n  ")
            Self.write(key, to: &text)
            text.writeStaticString(": ")
            Self.write(value, to: &text)
            hasKeys = true
        }
        try StandardOutput.write(text)
    }

    func finish() throws(CommandFailure) {
        try StandardOutput.write(line: hasKeys ? "\n}" : "{}")
        guard expiringCount > 0 else { return }
        StandardError.warn("scan", "left out \(UndoOutput.keys(expiringCount)) with a lease or a time to live")
    }

    private static func write(_ string: String, to text: inout ByteBuffer) {
        var json = JSONWriter(appendingTo: exchange(&text, with: ByteBuffer()))
        json.element(string)
        text = json.bytes
    }
}
