import NIOCore
import VikClientCommands
import VikWire

/// Reads the keys of `vikdb import` from JSON lines, a folder's object, or another store's document.
struct ImportReader {
    /// This many bytes that are not white space show the format. Any valid line has more, so the first line of a slow
    /// stream is enough.
    private static let bytesForFormat: Int = 16
    /// The format is decided after this many bytes, even if most of them are white space.
    private static let maxStartBytes: Int = 256

    /// Enough for the first slash of any key, even in UTF-16.
    private static let maxFolderStartBytes: Int = 4 * WireLimits.maxKeyBytes

    private let input: InputStream
    /// Nil if the input is JSON lines.
    private var document: DocumentSplitter?
    private var lines = 0
    /// Bytes that have been read but not yet parsed.
    private var pending: ArraySlice<UInt8> = []
    private var isAtEnd = false
    /// The keys of a folder's object, which cannot say whether they expire. Empty for other inputs.
    private(set) var folderKeys: [[UInt8]] = []

    init(_ input: InputStream) throws(CommandFailure) {
        self.input = input
        while !isAtEnd, !showsFormat { try readMore() }
        while !isAtEnd, isFolderFile == nil, pending.count < Self.maxFolderStartBytes { try readMore() }
        if isFolderFile == true { try convertFolderFile() }
        let start = Array(pending.prefix(Self.maxStartBytes))
        document = DocumentSplitter.Format(start: start).map(DocumentSplitter.init)
    }

    private var isFolderFile: Bool? { FolderFile.isOne(start: pending.prefix(Self.maxFolderStartBytes)) }

    /// Checks the whole input, and replaces it with the same keys as JSON lines.
    private mutating func convertFolderFile() throws(CommandFailure) {
        guard let rest = isAtEnd ? ByteBuffer() : try input.whole(limit: FolderFile.maxBytes - pending.count) else {
            throw CommandFailure("\(input.path): \(FolderFile.tooLarge)")
        }
        let file: FolderFile
        do {
            file = try FolderFile(Array(pending) + rest.readableBytesView, path: input.path, in: nil)
        } catch {
            // All errors in the input of an import have one exit status.
            throw CommandFailure(error.sentence)
        }
        folderKeys = file.pairs.map(\.key)
        var lines = ByteBuffer()
        for (key, value) in file.pairs {
            key.withUnsafeBytes { key in value.withUnsafeBytes { PairLines.write(key: key, value: $0, into: &lines) } }
        }
        pending = ArraySlice(lines.readableBytesView)
        isAtEnd = true
    }

    private var showsFormat: Bool {
        if pending.count >= Self.maxStartBytes { return true }
        let visibleBytes = pending.count { $0 > UInt8(ascii: " ") }
        return visibleBytes >= Self.bytesForFormat
    }

    /// Whether the input says that it lacks keys.
    var isPartial: Bool { document?.isPartial == true }

    /// Whether an input without records is the export of an empty store. A failed export leaves no text at all.
    var mayBeEmpty: Bool { document?.hasCount == false }

    /// Parses the next line or object into `batch`.
    ///
    /// - Returns: false at the end of the input.
    mutating func addNext(to batch: inout PairBatch) throws(CommandFailure) -> Bool {
        guard let record = document == nil ? try nextRecord() : try nextObject() else { return false }
        let problem: String? =
            if let format = document?.format {
                batch.append(object: record.span, isInArray: format == .array)
            } else {
                batch.append(line: record.span)
            }
        if let problem { throw failure(problem, in: record[...]) }
        return true
    }

    private func failure(_ problem: String, in record: ArraySlice<UInt8>) -> CommandFailure {
        let key: String = ImportRecord.name(in: record).map { " (key \($0))" } ?? ""
        return CommandFailure("line \(document?.line ?? lines): \(problem)\(key)")
    }

    private mutating func readMore() throws(CommandFailure) {
        let piece = try input.next()
        isAtEnd = piece.readableBytes == 0
        pending = (Array(pending) + piece.readableBytesView)[...]
    }

    /// The JSON text of the document's next key; nil at its end.
    private mutating func nextObject() throws(CommandFailure) -> [UInt8]? {
        while true {
            do throws(DocumentSplitter.Failure) {
                while let byte = pending.popFirst() {
                    if let object = try document?.take(byte) { return object }
                }
                if isAtEnd {
                    try document?.finish()
                    return nil
                }
            } catch {
                throw failure(error.sentence, in: document?.object[...] ?? [])
            }
            try readMore()
        }
    }

    /// The next line, joined with those that continue one of its strings, as the output of `base64` does.
    private mutating func nextRecord() throws(CommandFailure) -> [UInt8]? {
        guard var record = try nextLine() else { return nil }
        guard !record.suffix(2).contains(UInt8(ascii: "}")), record.contains(UInt8(ascii: "{")) else { return record }
        var quotes = record.count { $0 == UInt8(ascii: "\"") }
        while !quotes.isMultiple(of: 2), record.count <= DocumentSplitter.maxObjectBytes {
            if pending.isEmpty, !isAtEnd { try readMore() }
            // A record that was cut off is reported with its own line.
            guard let first = pending.first, first != UInt8(ascii: "{"), let line = try nextLine() else { break }
            record.append(UInt8(ascii: "\n"))
            record += line
            quotes += line.count { $0 == UInt8(ascii: "\"") }
        }
        return record
    }

    /// The next line without its newline; nil at the end of the input.
    private mutating func nextLine() throws(CommandFailure) -> [UInt8]? {
        lines += 1
        while true {
            if let end = pending.firstIndex(of: UInt8(ascii: "\n")) {
                let line = Array(pending[..<end])
                pending = pending[(end + 1)...]
                return line
            }
            // A line that is too long may be many lines that end in carriage returns, which the batch reports.
            let isTooLong = pending.count > DocumentSplitter.maxObjectBytes
            if isTooLong, !pending.contains(UInt8(ascii: "\r")) {
                throw failure("it is too long, expected one key and value per line", in: pending)
            }
            if isAtEnd || isTooLong {
                let rest = Array(pending)
                pending = []
                return rest.isEmpty ? nil : rest
            }
            try readMore()
        }
    }
}
