import VikClient
import VikWire

/// Reads the keys of `vikdb import`, in any form of ``SavedKeys``.
package struct ImportReader {
    /// Returns the next bytes of the input, and none at its end.
    package typealias Source = () throws(CommandFailure) -> [UInt8]

    private let source: Source
    private var splitter = DocumentSplitter(.records)
    /// Set instead if the input is a folder's object, which cannot say whether its keys expire.
    package private(set) var folder: FolderFile?
    private var pending: [UInt8] = []
    /// How much of ``pending``, or how many keys of the folder, it has consumed.
    private var offset: Int = 0
    private var isAtEnd: Bool = false
    /// The origin of each of Consul's keys so far, by the key's hash, which takes less memory.
    private var origins: [Int: String] = [:]

    package init(path: String, _ source: @escaping Source) throws(CommandFailure) {
        self.source = source
        while !isAtEnd, pending.count < 2 { try readMore() }
        if SavedKeys.isUTF16(pending) {
            try readAll(orSay: "\(path) is too large for UTF-16: save it as UTF-8")
            pending = try Self.withOneStatus { () throws(CommandFailure) in try SavedKeys.utf8(of: pending, path: path)
            }
        } else if pending.prefix(2).contains(0) {
            throw CommandFailure("\(path) is not text in UTF-8, or in UTF-16 with a byte order mark: save it as UTF-8")
        }
        while !isAtEnd, SavedKeys(start: pending) == nil, pending.count < SavedKeys.maxStartBytes { try readMore() }
        let format: SavedKeys = SavedKeys(start: pending) ?? .records
        splitter = DocumentSplitter(format)
        guard format == .folder else { return }
        try readAll(orSay: "\(path): \(FolderFile.tooLarge)")
        let text: [UInt8] = exchange(&pending, with: [])
        folder = try Self.withOneStatus { () throws(CommandFailure) in try FolderFile(text, path: path, in: nil) }
    }

    /// All errors in the input of an import have one exit status.
    private static func withOneStatus<Value>(_ read: () throws(CommandFailure) -> Value) throws(CommandFailure) -> Value
    {
        do {
            return try read()
        } catch {
            throw CommandFailure(error.sentence)
        }
    }

    /// Whether the input says that it lacks keys.
    package var isPartial: Bool { splitter.isPartial }

    /// Whether an input without records is the export of an empty store. A failed export leaves no text at all.
    var mayBeEmpty: Bool { splitter.format != .records && !splitter.hasCount }

    /// Nil at the end of the input.
    package mutating func next() throws(CommandFailure) -> ImportRecord? {
        if let folder {
            guard offset < folder.pairs.count else { return nil }
            defer { offset += 1 }
            return ImportRecord(key: VikBytes(folder.pairs[offset].key), value: VikBytes(folder.pairs[offset].value))
        }
        guard let object = try nextObject() else { return nil }
        do throws(MalformedKeys) {
            let record = try ImportRecord(object.span, isInArray: splitter.format == .array, isFirst: origins.isEmpty)
            try noteOrigin(of: record)
            return record
        } catch {
            throw failure(error, in: object)
        }
    }

    private mutating func nextObject() throws(CommandFailure) -> [UInt8]? {
        while true {
            do throws(MalformedKeys) {
                let bytes: [UInt8] = pending
                if let object = try splitter.next(in: bytes.span, from: &offset) { return object }
                if isAtEnd {
                    try splitter.finish()
                    return nil
                }
            } catch {
                throw failure(error, in: splitter.object)
            }
            pending = []
            offset = 0
            try readMore()
        }
    }

    private mutating func noteOrigin(of record: ImportRecord) throws(MalformedKeys) {
        guard let origin = record.origin, !record.isConsulLock,
            let other = origins.updateValue(origin, forKey: record.key.hashValue), other != origin
        else { return }
        throw .malformed(
            "it is in both \(other) and \(origin) of Consul's partitions and namespaces; import them into different "
                + "clusters, or give the keys of one a prefix")
    }

    private func failure(_ problem: MalformedKeys, in object: [UInt8]) -> CommandFailure {
        let key: String? = ImportRecord.name(in: object, isInArray: splitter.format == .array)
        return CommandFailure("line \(splitter.line): \(problem.message)" + (key.map { " (key \($0))" } ?? ""))
    }

    private mutating func readMore() throws(CommandFailure) {
        let piece: [UInt8] = try source()
        isAtEnd = piece.isEmpty
        pending += piece
    }

    private mutating func readAll(orSay tooLarge: String) throws(CommandFailure) {
        while !isAtEnd {
            try readMore()
            guard pending.count <= FolderFile.maxBytes else { throw CommandFailure(tooLarge) }
        }
    }
}
