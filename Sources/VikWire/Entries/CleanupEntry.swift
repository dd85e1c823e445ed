import NIOCore

/// The payload of an entry of kind ``EntryKind/cleanup``. It removes stale records: deadlines and lease attachments of
/// keys that have since been deleted or overwritten.
///
/// The entry only says where to look. Whether a record is stale is decided when the entry is applied, because its key
/// may have been written in the meantime. Naming ranges keeps the entry small, which matters on a full disk.
///
///     offset size
///     0      2    number of ranges (1...1000), then for each:
///     0      2    length of its first record's key
///     2      2    length of its last record's key; 0 if that is the first
///     4      …    both keys
package struct CleanupEntry: Equatable, Sendable {
    /// The records from `first` through `last`, by their keys in the system space.
    package struct RecordRange: Equatable, Sendable {
        package var first: [UInt8]
        package var last: [UInt8]

        package init(first: [UInt8], last: [UInt8]) {
            self.first = first
            self.last = last
        }
    }

    /// The maximum number of records that one entry examines, in all its ranges together.
    package static let maxRecords = 1_000
    /// The longest record key is a deadline's: a tag, the deadline's header and a user key.
    private static let maxKeyBytes = 1 + Deadline.headerBytes + WireLimits.maxKeyBytes

    package var ranges: [RecordRange]

    package init(_ ranges: [RecordRange]) {
        self.ranges = ranges
    }

    package func encoded() -> ByteBuffer {
        var buffer = ByteBuffer()
        buffer.writeInteger(UInt16(ranges.count))
        for range in ranges {
            let last = range.last == range.first ? [] : range.last
            buffer.writeMultipleIntegers(UInt16(range.first.count), UInt16(last.count))
            buffer.writeBytes(range.first)
            buffer.writeBytes(last)
        }
        return buffer
    }

    package init(from payload: ByteBuffer) throws(WireError) {
        var body = payload
        guard let count: UInt16 = body.readInteger() else { throw .truncated("cleanup entry") }
        guard 1...Self.maxRecords ~= Int(count) else { throw .invalid("\(count) ranges in a cleanup entry") }
        ranges = []
        for _ in 0..<count {
            guard let (firstLength, lastLength) = body.readMultipleIntegers(as: (UInt16, UInt16).self),
                let first = body.readBytes(length: Int(firstLength)), let last = body.readBytes(length: Int(lastLength))
            else { throw .truncated("range of records") }
            guard 1...Self.maxKeyBytes ~= first.count, last.count <= Self.maxKeyBytes,
                last.isEmpty || first.lexicographicallyPrecedes(last)
            else { throw .invalid("a malformed range of records") }
            ranges.append(RecordRange(first: first, last: last.isEmpty ? first : last))
        }
        guard body.readableBytes == 0 else { throw .invalid("bytes after the last range of records") }
    }
}
