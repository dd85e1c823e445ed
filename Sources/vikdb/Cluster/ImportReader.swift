import NIOCore
import VikDB

/// Reads the keys of `vikdb import` from JSON lines, or from another store's document.
struct ImportReader {
    /// The format is told from this many bytes that are not white space. A line has more, so a slow stream never waits.
    private static let telltaleBytes = 16
    private static let startBytes = 256

    private let input: InputStream
    private var document: DocumentSplitter?
    private var lines = 0
    private var pending: ArraySlice<UInt8> = []
    private var isAtEnd = false

    init(_ input: InputStream) throws(CommandFailure) {
        self.input = input
        while !isAtEnd, pending.count < Self.startBytes, pending.count(where: { $0 > 0x20 }) < Self.telltaleBytes {
            try readMore()
        }
        document = DocumentSplitter.Format(start: Array(pending.prefix(Self.startBytes))).map(DocumentSplitter.init)
    }

    /// Whether the input says that it lacks keys.
    var isPartial: Bool { document?.isPartial == true }

    /// - Returns: false at the end of the input.
    mutating func addNext(to batch: inout PairBatch) throws(CommandFailure) -> Bool {
        let problem: String?
        if let format = document?.format {
            guard let object = try nextObject() else { return false }
            problem = batch.append(object: object.span, isInArray: format == .array)
        } else {
            guard let line = try nextLine() else { return false }
            problem = batch.append(line: line.span)
        }
        if let problem { throw failure(problem) }
        return true
    }

    private func failure(_ problem: String) -> CommandFailure {
        CommandFailure("line \(document?.line ?? lines): \(problem)")
    }

    private mutating func readMore() throws(CommandFailure) {
        let piece = try input.next()
        isAtEnd = piece.readableBytes == 0
        pending = (Array(pending) + piece.readableBytesView)[...]
    }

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
                throw failure(error.sentence)
            }
            try readMore()
        }
    }

    /// Without its newline.
    private mutating func nextLine() throws(CommandFailure) -> [UInt8]? {
        lines += 1
        while true {
            if let end = pending.firstIndex(of: UInt8(ascii: "\n")) {
                defer { pending = pending[(end + 1)...] }
                return Array(pending[..<end])
            }
            // A line that is too long may be many lines that end in carriage returns, which the batch reports.
            let isTooLong = pending.count > DocumentSplitter.maxObjectBytes
            if isTooLong, !pending.contains(UInt8(ascii: "\r")) {
                throw CommandFailure("line \(lines) is too long, expected one key and value per line")
            }
            guard !isAtEnd, !isTooLong else { return pending.isEmpty ? nil : Array(exchange(&pending, with: [])) }
            try readMore()
        }
    }
}
