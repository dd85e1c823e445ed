import NIOCore
import VikPlatform
import VikWire

/// A record of a segment: consecutive entries, or the mark of a clean close.
///
/// Its checksum covers its position, so that data from another offset or file is never mistaken for a record. The
/// layout is in docs/storage-format.md.
package struct LogRecord {
    static let headerBytes = 32
    /// Records start at multiples of this many bytes, which speeds up the search for records after a damaged one.
    static let alignment = 8
    /// Entries share a record up to this many bytes; a larger entry gets a record of its own.
    static let targetBodyBytes = 1 << 20
    static let maxBodyBytes = max(
        targetBodyBytes, WireLimits.maxEntryPayloadBytes + Entry.headerBytes + Entry.authorBytes)

    package enum Kind: UInt8 {
        case entries = 1
        /// The mark of a clean close. Everything before it was durable, so damage there is not a torn write.
        case endMark = 2
    }

    package let position: LogPosition
    /// How far the log was durable when the record was written.
    package let durable: LogPosition
    package let kind: Kind
    let body: ByteBuffer

    /// The offset just past the record.
    package var end: UInt32 { position.offset + UInt32(Self.size(bodyBytes: body.readableBytes)) }

    /// The size on disk of a record with a body of this size, in bytes.
    static func size(bodyBytes: Int) -> Int {
        headerBytes + (bodyBytes + alignment - 1) / alignment * alignment
    }

    /// Appends a record of `entries` to `buffer`.
    static func write(
        _ kind: Kind, _ entries: ArraySlice<Entry>, bodyBytes: Int, at position: LogPosition, durable: LogPosition,
        into buffer: inout ByteBuffer
    ) {
        let size = size(bodyBytes: bodyBytes)
        // Use a single buffer write, as for an entry: records are small, and every group writes one.
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: size) { space in
            let record = UnsafeMutableRawBufferPointer(rebasing: space[..<size])
            record.storeBytes(of: UInt32(bodyBytes).bigEndian, toByteOffset: 4, as: UInt32.self)
            record.storeBytes(of: position.rawValue.bigEndian, toByteOffset: 8, as: UInt64.self)
            record.storeBytes(of: durable.rawValue.bigEndian, toByteOffset: 16, as: UInt64.self)
            record.storeBytes(of: (UInt64(kind.rawValue) << 56).bigEndian, toByteOffset: 24, as: UInt64.self)
            var end = headerBytes
            for entry in entries {
                entry.bytes.withUnsafeReadableBytes { bytes in
                    UnsafeMutableRawBufferPointer(rebasing: record[end...]).copyMemory(from: bytes)
                    end += bytes.count
                }
            }
            for padding in end..<size { record[padding] = 0 }
            let checksum = Checksum.crc32(UnsafeRawBufferPointer(rebasing: record[4...]))
            record.storeBytes(of: checksum.bigEndian, as: UInt32.self)
            return size
        }
    }

    /// Decodes the entries of a record in the file at `path`.
    ///
    /// - Throws: `.incompatible` for an entry that this build does not know, because no entry may be skipped;
    ///   `.corrupt` for a malformed one.
    package func entries(path: String) throws(StorageError) -> [Entry] {
        var rest = body
        var entries: [Entry] = []
        while rest.readableBytes > 0 {
            let consumed = Self.headerBytes + body.readableBytes - rest.readableBytes
            let offset = UInt64(position.offset) + UInt64(consumed)
            let entry: Entry
            do {
                entry = try Entry(from: &rest)
            } catch .unknown(let field, let value) {
                throw .incompatible(
                    path: path, reason: "the entry at offset \(offset) has the unknown \(field) \(value)")
            } catch {
                throw .corrupt(path: path, offset: offset, reason: error.description)
            }
            guard entry.index <= WireLimits.maxIndex, entry.term <= WireLimits.maxTerm else {
                throw .corrupt(path: path, offset: offset, reason: "the entry's index or term is impossible")
            }
            if let previous = entries.last?.index, entry.index != previous + 1 {
                throw .corrupt(path: path, offset: offset, reason: "the entry's index is out of sequence")
            }
            entries.append(entry)
        }
        return entries
    }
}

/// Reads the records of a segment in order, through a window on the file.
package struct LogRecordReader {
    package enum Step {
        case record(LogRecord)
        /// No record starts here: there are zeros, or there is no space for one.
        case end
        /// The bytes here are not a valid record, for the given reason.
        case damaged(String)
    }

    /// Where the next record starts.
    package private(set) var offset: UInt32
    private let file: any File
    private let segment: UInt32
    private let limit: UInt32
    private let windowBytes: Int
    private var window = ByteBuffer()
    private var windowStart: UInt32 = 0

    /// - Parameters:
    ///   - limit: The offset that no record may extend past.
    ///   - windowBytes: The number of bytes to read from the file at a time.
    package init(file: any File, segment: UInt32, from offset: UInt32, limit: UInt32, windowBytes: Int) {
        self.file = file
        self.segment = segment
        self.offset = offset
        self.limit = limit
        self.windowBytes = windowBytes
    }

    /// - Throws: `.incompatible` for a record of a kind that this build does not know, or a file system error.
    package mutating func next() throws(StorageError) -> Step {
        let step = try record(at: offset)
        if case .record(let record) = step { offset = record.end }
        return step
    }

    /// Steps over a damaged record by the length in its header. Searching for the next record instead could find one
    /// inside a client's value.
    ///
    /// - Returns: false if the header is not that of a record at this offset.
    mutating func skipDamagedRecord() throws(StorageError) -> Bool {
        guard let header = try bytes(at: offset, count: LogRecord.headerBytes) else { return false }
        let (_, bodyLength, position) = header.getMultipleIntegers(
            at: header.readerIndex, as: (UInt32, UInt32, UInt64).self)!
        let end = Int(offset) + LogRecord.size(bodyBytes: Int(bodyLength))
        guard position == LogPosition(segment: segment, offset: offset).rawValue, end <= limit else { return false }
        offset = UInt32(end)
        return true
    }

    /// The record at `start`; does not change what ``next()`` reads.
    mutating func record(at start: UInt32) throws(StorageError) -> Step {
        guard let header = try bytes(at: start, count: LogRecord.headerBytes) else { return .end }
        let (checksum, bodyLength, position, durable, kind, _, _, _) = header.getMultipleIntegers(
            at: header.readerIndex, as: (UInt32, UInt32, UInt64, UInt64, UInt8, UInt8, UInt16, UInt32).self)!
        if position == 0, header.readableBytesView.allSatisfy({ $0 == 0 }) { return .end }
        let here = LogPosition(segment: segment, offset: start)
        guard position == here.rawValue else { return .damaged("the record belongs at a different position") }
        let bodyBytes = Int(bodyLength)
        guard bodyBytes <= LogRecord.maxBodyBytes else { return .damaged("the record is longer than its limit") }
        guard let whole = try bytes(at: start, count: LogRecord.size(bodyBytes: bodyBytes)) else {
            return .damaged("the record is longer than the segment")
        }
        let computed = whole.withUnsafeReadableBytes { Checksum.crc32(UnsafeRawBufferPointer(rebasing: $0[4...])) }
        guard checksum == computed else { return .damaged("the record does not match its checksum") }
        guard let kind = LogRecord.Kind(rawValue: kind) else {
            throw .incompatible(path: file.path, reason: "the record at offset \(start) has the unknown kind \(kind)")
        }
        return .record(
            LogRecord(
                position: here, durable: LogPosition(rawValue: durable), kind: kind,
                body: whole.getSlice(at: whole.readerIndex + LogRecord.headerBytes, length: bodyBytes)!))
    }

    /// Bytes of the segment, or nil if they would reach beyond the limit. Slices of earlier windows stay valid.
    private mutating func bytes(at start: UInt32, count: Int) throws(StorageError) -> ByteBuffer? {
        guard Int(start) + count <= Int(limit) else { return nil }
        if start < windowStart || Int(start) + count > Int(windowStart) + window.readableBytes {
            let wanted = min(max(count, windowBytes), Int(limit - start))
            window = try file.bytes(at: UInt64(start), count: wanted)
            windowStart = start
        }
        return window.getSlice(at: window.readerIndex + Int(start - windowStart), length: count)
    }
}

/// A position in the log: a segment and a byte offset in it, ordered as the log grows. Takes eight bytes on disk.
package struct LogPosition: Comparable, Sendable, CustomStringConvertible {
    let segment: UInt32
    package let offset: UInt32

    init(segment: UInt32, offset: UInt32) {
        self.segment = segment
        self.offset = offset
    }

    init(rawValue: UInt64) {
        segment = UInt32(rawValue >> 32)
        offset = UInt32(truncatingIfNeeded: rawValue)
    }

    /// Before all segments, which are numbered from 1.
    static let start = LogPosition(rawValue: 0)

    var rawValue: UInt64 { UInt64(segment) << 32 | UInt64(offset) }

    package static func < (left: LogPosition, right: LogPosition) -> Bool {
        left.rawValue < right.rawValue
    }

    package var description: String { "segment \(segment), offset \(offset)" }
}

/// Index and term of the entry just before a log, or before a part of one; both are 0 if there is none.
package struct LogBase: Equatable, Sendable {
    package var index: LogIndex
    package var term: Term

    package init(index: LogIndex = 0, term: Term = 0) {
        self.index = index
        self.term = term
    }
}
