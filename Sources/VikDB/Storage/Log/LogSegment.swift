import NIOCore
import VikPlatform
import VikWire

/// The header of a segment file. It is written and synced before the file gets its name, so a segment without an intact
/// header is corrupt. The layout is in docs/storage-format.md.
package struct LogSegment: Equatable, Sendable {
    /// The size of the header in bytes; records start after it.
    package static let headerBytes: UInt32 = 64
    package static let magic: UInt64 = 0x56_69_6b_44_42_6c_6f_67  // "VikDBlog"
    package static let version: UInt32 = 1
    private static let checksumOffset = 60

    package var number: UInt32
    /// The size reserved for the file, in bytes.
    package var size: UInt32
    /// The oldest segment that belongs to the log; files with lower numbers are leftovers.
    package var oldest: UInt32
    /// The offset at which the records of the previous segment end, all of them durable. Anything after it is not part
    /// of the log; it may be a torn write.
    package var predecessorEnd: UInt32
    /// The entry just before the first one of the log.
    package var base: LogBase

    static func fileName(_ number: UInt32) -> String {
        String(number, width: 8) + ".log"
    }

    /// The number in a segment's file name, or nil if the file is not a segment.
    package static func number(fileName: String) -> UInt32? {
        guard fileName.hasSuffix(".log"), let number = UInt32(fileName.dropLast(4)) else { return nil }
        return Self.fileName(number) == fileName ? number : nil
    }

    func encoded() -> ByteBuffer {
        var buffer = ByteBuffer()
        buffer.reserveCapacity(Int(Self.headerBytes))
        buffer.writeMultipleIntegers(Self.magic, Self.version, number, size, oldest, predecessorEnd, UInt32(0))
        buffer.writeMultipleIntegers(base.index.rawValue, base.term.rawValue, UInt64(0), UInt32(0))
        buffer.writeInteger(Checksum.crc32(buffer))
        return buffer
    }

    /// Reads and checks the header of `file`, which must be segment `number` if a number is given.
    ///
    /// - Throws: `.corrupt` if the header is damaged or belongs to another segment, or if the file is shorter than the
    ///   header says; `.incompatible` if a newer build wrote it; or a file system error.
    package init(from file: any File, number: UInt32?) throws(StorageError) {
        let path = file.path
        func corrupt(_ reason: String, at offset: UInt64 = 0) -> StorageError {
            .corrupt(path: path, offset: offset, reason: reason)
        }
        let bytes = try file.bytes(at: 0, count: Int(Self.headerBytes))
        guard let checksum = bytes.getInteger(at: Self.checksumOffset, as: UInt32.self) else {
            throw corrupt("the segment's header ends early")
        }
        guard
            let (magic, version, found, size, oldest, predecessorEnd, _, baseIndex, baseTerm) =
                bytes.getMultipleIntegers(
                    at: 0,
                    as: (UInt64, UInt32, UInt32, UInt32, UInt32, UInt32, UInt32, UInt64, UInt64).self),
            magic == Self.magic,
            checksum == Checksum.crc32(bytes.getSlice(at: 0, length: Self.checksumOffset)!)
        else { throw corrupt("the segment's header does not match its checksum") }
        guard version == Self.version else {
            throw .incompatible(
                path: path, reason: "log format \(version) is not known, this build reads \(Self.version)")
        }
        guard number == nil || found == number else { throw corrupt("the header belongs to segment \(found)") }
        guard oldest >= 1, oldest <= found, size >= Self.headerBytes, baseIndex <= WireLimits.maxIndex.rawValue,
            baseTerm <= WireLimits.maxTerm.rawValue
        else { throw corrupt("the segment's header contradicts itself") }
        let fileSize = try file.size()
        guard fileSize >= UInt64(size) else { throw corrupt("the file is shorter than its header says", at: fileSize) }
        self.init(
            number: found, size: size, oldest: oldest, predecessorEnd: predecessorEnd,
            base: LogBase(index: LogIndex(rawValue: baseIndex), term: Term(rawValue: baseTerm)))
    }

    init(number: UInt32, size: UInt32, oldest: UInt32, predecessorEnd: UInt32, base: LogBase) {
        self.number = number
        self.size = size
        self.oldest = oldest
        self.predecessorEnd = predecessorEnd
        self.base = base
    }
}

/// The segments of the log, oldest first, with the information needed to decide how many can be discarded.
struct LiveSegments {
    private struct Segment {
        let number: UInt32
        let size: UInt32
        /// The entry just before the first record. Nil if there is no record, or if the first one supersedes earlier
        /// entries, in which case the preceding entry's term is unknown.
        var base: LogBase?
        /// The lowest index that any record starts with.
        var lowest = LogIndex.max
        /// The offset at which the records end, in bytes.
        var end = LogSegment.headerBytes
    }

    private var segments: [Segment] = []

    var bytesOnDisk: UInt64 { segments.reduce(0) { $0 + UInt64($1.size) } }

    var sizes: [(number: UInt32, size: UInt32)] { segments.map { ($0.number, $0.size) } }

    func bytes(before number: UInt32) -> UInt64 {
        segments.prefix { $0.number < number }.reduce(0) { $0 + UInt64($1.size) }
    }

    func contains(_ number: UInt32) -> Bool {
        guard let oldest = segments.first?.number else { return false }
        return number >= oldest && number - oldest < segments.count
    }

    /// The size of a live segment, in bytes.
    func size(of number: UInt32) -> UInt32 {
        segments[Int(number - segments[0].number)].size
    }

    /// Adds the newest segment.
    mutating func append(_ number: UInt32, size: UInt32) {
        segments.append(Segment(number: number, size: size))
    }

    /// Registers a record in the newest segment. Its entries start at `first`; the log ended with `last` before it.
    mutating func addRecord(startingAt first: LogIndex, after last: LogBase, end: UInt32) {
        let newest = segments.count - 1
        if segments[newest].lowest == .max, first == last.index + 1 { segments[newest].base = last }
        segments[newest].lowest = min(segments[newest].lowest, first)
        segments[newest].end = end
    }

    /// Removes the segments before `oldest`.
    mutating func removeAll(before oldest: UInt32) -> [(number: UInt32, size: UInt32)] {
        let removed = segments.prefix { $0.number < oldest }
        segments.removeFirst(removed.count)
        return removed.map { ($0.number, $0.size) }
    }

    /// The newest segment that the log may start with if entries through `limit` are not needed, and the resulting
    /// base.
    ///
    /// Replaying from that segment must yield the same entries after its base as replaying all records. This holds if
    /// none of the remaining records starts at or before the base: such a record would supersede the base itself, or
    /// depend on entries before it.
    func newestStart(through limit: LogIndex) -> (segment: UInt32, base: LogBase)? {
        var lowest = LogIndex.max
        for segment in segments.reversed() {
            lowest = min(lowest, segment.lowest)
            if let base = segment.base, base.index <= limit, base.index < lowest { return (segment.number, base) }
        }
        return nil
    }

    /// The lowest index in the newest segments that together hold at least `bytes` bytes of records, in a log that ends
    /// with `lastIndex`.
    ///
    /// A log whose base is below that index keeps all of these segments. None of their records starts before the index,
    /// so the log has not been truncated below it since the first of them was written, and no later segment has a lower
    /// base.
    func firstIndex(keepingBytes bytes: Int, lastIndex: LogIndex) -> LogIndex {
        var first = lastIndex + 1
        var kept = 0
        for segment in segments.reversed() {
            if kept >= bytes { break }
            kept += Int(segment.end - LogSegment.headerBytes)
            first = min(first, segment.lowest)
        }
        return first
    }
}
