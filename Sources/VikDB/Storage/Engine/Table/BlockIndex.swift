import VikPlatform
import VikWire

/// A table's index, or a partition of it, in the form that is kept in memory. Immutable and safe on any thread.
///
/// In the file an entry takes about 45 bytes, most of which can be derived: neighbouring keys share a prefix, nearly
/// all of them have the same trailer, and each block begins where the one before it ends. Here it takes about 7:
///
///     entries, each: the number of bytes that the stem shares with the one before (varint)
///                    the number of its other bytes, times two, plus one if a trailer follows (varint)
///                    those bytes, the trailer if any, and the length of the data block (varint)
///     groups, each:  the offset of the group's first entry (4), and of that entry's data block in the file (8)
///     the number of entries (4)
///
/// The first entry of a group shares nothing, so that a search can begin there. This form is never stored.
struct BlockIndex: Sendable {
    /// A data block, and its position among those of this index.
    struct Place {
        let position: Int
        let handle: BlockHandle
    }

    private static let entriesPerGroup: Int = 16
    private static let groupBytes: Int = 12
    private static let countBytes: Int = 4

    let encoded: Block

    /// - Parameter encoded: the ``encoded`` form of another index.
    init(encoded: Block) { self.encoded = encoded }

    /// Converts the entries of an index block of `file`, in which `entries` has just been opened.
    ///
    /// - Throws: ``StorageError/corrupt(path:offset:reason:)`` if they do not describe consecutive blocks.
    init(_ entries: inout BlockCursor, of file: TableFile) throws(StorageError) {
        var bytes: [UInt8] = []
        var groups: [UInt8] = []
        var lastStem: [UInt8] = []
        var count = 0
        var end: UInt64?
        entries.seekToFirst()
        while entries.isValid {
            let handle = try file.dataHandle(entries.value)
            guard handle.offset < file.bytes, end == nil || handle.offset == end else {
                throw .corrupt(path: file.path, offset: file.footer.index.offset, reason: "the index misplaces a block")
            }
            if count % Self.entriesPerGroup == 0 {
                withUnsafeBytes(of: UInt32(bytes.count)) { groups += $0 }
                withUnsafeBytes(of: handle.offset) { groups += $0 }
                lastStem.removeAll(keepingCapacity: true)
            }
            Entry.append(entries.key, blockLength: handle.length, after: &lastStem, to: &bytes)
            count += 1
            end = handle.end
            entries.next()
        }
        bytes += groups
        withUnsafeBytes(of: UInt32(count)) { bytes += $0 }
        encoded = Block(copying: bytes, path: file.path, offset: file.footer.index.offset)
    }

    /// The number of data blocks.
    var count: Int {
        Int(encoded.bytes.loadUnaligned(fromByteOffset: encoded.bytes.count - Self.countBytes, as: UInt32.self))
    }

    /// The first block whose key in the index is not less than `target`; nil if there is none.
    func find(_ target: UnsafeRawBufferPointer) -> Place? {
        defer { extendLifetime(encoded) }
        let count = count
        let groups = groups
        // Find the last group that begins before `target`, and then search its entries in order.
        var low = 0
        var high = groups.count / Self.groupBytes - 1
        while low < high {
            let middle = (low + high + 1) / 2
            var reader = reader(ofGroup: middle, in: groups)
            var matched = 0
            if reader.next().precedes(target, matched: &matched) { low = middle } else { high = middle - 1 }
        }
        var reader = reader(ofGroup: low, in: groups)
        var matched = 0
        for position in low * Self.entriesPerGroup..<count {
            let entry = reader.next()
            if !entry.precedes(target, matched: &matched) { return Place(position: position, handle: entry.handle) }
        }
        return nil
    }

    /// The block at this position; nil if there is none.
    func place(at position: Int) -> Place? {
        guard position >= 0, position < count else { return nil }
        defer { extendLifetime(encoded) }
        var reader = reader(ofGroup: position / Self.entriesPerGroup, in: groups)
        for _ in 0..<position % Self.entriesPerGroup { _ = reader.next() }
        return Place(position: position, handle: reader.next().handle)
    }

    private var groups: UnsafeRawBufferPointer {
        let groupCount = (count + Self.entriesPerGroup - 1) / Self.entriesPerGroup
        let beforeCount = encoded.bytes.dropLast(Self.countBytes)
        return UnsafeRawBufferPointer(rebasing: beforeCount.suffix(groupCount * Self.groupBytes))
    }

    @inline(__always)
    private func reader(ofGroup group: Int, in groups: UnsafeRawBufferPointer) -> EntryReader {
        let start = group * Self.groupBytes
        let firstEntry = Int(groups.loadUnaligned(fromByteOffset: start, as: UInt32.self))
        return EntryReader(
            bytes: encoded.bytes.baseAddress! + firstEntry,
            blockOffset: groups.loadUnaligned(fromByteOffset: start + 4, as: UInt64.self))
    }
}

private struct Entry {
    /// The number of bytes that the stem shares with the one before.
    let shared: Int
    let suffix: UnsafeRawBufferPointer
    /// Nil for that of ``InternalKey/separator(after:before:)``, which precedes all versions of its stem.
    let trailer: UnsafeRawPointer?
    let handle: BlockHandle

    /// - Parameter lastStem: the stem of the entry before, which becomes that of `key`.
    static func append(
        _ key: UnsafeRawBufferPointer, blockLength: UInt32, after lastStem: inout [UInt8], to bytes: inout [UInt8]
    ) {
        let stem = InternalKey.stem(key)
        let limit = min(stem.count, lastStem.count)
        let shared = InternalKey.sharedBytes(stem.baseAddress!, lastStem, atMost: limit)
        let suffix = UnsafeRawBufferPointer(rebasing: stem[shared...])
        let hasTrailer = InternalKey.index(key) != .max
        bytes.appendVarint(shared)
        bytes.appendVarint(2 * suffix.count + (hasTrailer ? 1 : 0))
        bytes += suffix
        if hasTrailer { bytes += key.suffix(InternalKey.trailerBytes) }
        bytes.appendVarint(Int(blockLength))
        lastStem.removeLast(lastStem.count - shared)
        lastStem += suffix
    }

    /// Whether the entry's key is less than `target`. The entry before it must be.
    ///
    /// - Parameter matched: how many bytes the stems of `target` and of the entry before have in common; 0 at the start
    ///   of a group. It is updated for this entry.
    @inline(__always)
    func precedes(_ target: UnsafeRawBufferPointer, matched: inout Int) -> Bool {
        // If it shares the byte at which the entry before is less than `target`, it is less too.
        if shared > matched { return true }
        let rest = UnsafeRawBufferPointer(rebasing: InternalKey.stem(target)[shared...])
        let limit = min(suffix.count, rest.count)
        let common = InternalKey.sharedBytes(suffix.baseAddress!, rest.baseAddress!, atMost: limit)
        matched = shared + common
        if common < limit { return suffix[common] < rest[common] }
        if suffix.count != rest.count { return suffix.count < rest.count }
        guard let trailer else { return InternalKey.index(target) != .max }
        return InternalKey.compareTrailers(trailer, rest.baseAddress! + rest.count) < 0
    }
}

/// Decodes consecutive entries. The caller counts them, and keeps their memory alive.
private struct EntryReader {
    var bytes: UnsafeRawPointer
    var blockOffset: UInt64

    @inline(__always)
    mutating func next() -> Entry {
        let shared = varint()
        let lengthAndFlag = varint()
        let suffix = UnsafeRawBufferPointer(start: bytes, count: lengthAndFlag >> 1)
        bytes += suffix.count
        let trailer = lengthAndFlag & 1 == 1 ? bytes : nil
        if trailer != nil { bytes += InternalKey.trailerBytes }
        let handle = BlockHandle(offset: blockOffset, length: UInt32(truncatingIfNeeded: varint()))
        blockOffset = handle.end
        return Entry(shared: shared, suffix: suffix, trailer: trailer, handle: handle)
    }

    @inline(__always)
    private mutating func varint() -> Int {
        var number = 0
        var shift = 0
        while true {
            let byte = bytes.load(as: UInt8.self)
            bytes += 1
            number |= Int(byte & 0x7f) &<< shift
            if byte < 0x80 { return number }
            shift += 7
        }
    }
}

extension [UInt8] {
    /// Seven bits in each byte, lowest first. The high bit says that another byte follows.
    fileprivate mutating func appendVarint(_ number: Int) {
        var rest = number
        while rest >= 0x80 {
            append(UInt8(rest & 0x7f) | 0x80)
            rest >>= 7
        }
        append(UInt8(rest))
    }
}
