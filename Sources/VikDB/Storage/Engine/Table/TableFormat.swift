import NIOCore
import VikPlatform
import VikWire

// The structures that surround a table's blocks. See docs/storage-format.md for the full layout.

/// The type of a table block. The checksum covers it, so one kind of block is never mistaken for another.
package enum BlockKind: UInt8 {
    case data = 1
    case index = 2
    case filter = 3
    case properties = 4
}

/// Where a block is in its table.
package struct BlockHandle: Equatable {
    static let encodedBytes = 12

    package var offset: UInt64
    /// Bytes of the contents as they are stored, without the trailer.
    package var length: UInt32

    /// Offset at which the next block begins.
    var end: UInt64 { offset + UInt64(length) + UInt64(BlockTrailer.encodedBytes) }
}

/// The last bytes of a table, which say where its index, filter and properties are.
///
///     offset size
///     0      12   index block: offset (8), length (4)
///     12     12   filter block
///     24     12   properties block
///     36     8    file number
///     44     4    version
///     48     4    CRC-32 of the preceding 48 bytes
///     52     8    magic "VIKTABLE"
package struct TableFooter: Equatable {
    static let encodedBytes = 60
    static let oldestVersion: UInt32 = 2
    /// No table of an earlier version holds history.
    static let versionWithHistory: UInt32 = 10
    /// What is written, so that a cluster which holds its level can go back to the last release.
    static let releasedVersion: UInt32 = 13
    /// For tables with an explicit etcd version in a value's head or in effects.
    static let versionWithEtcdVersions: UInt32 = 14
    /// The newest version, for tables with the records of slots.
    package static let version: UInt32 = 15
    private static let checksummedBytes = 48
    package static let magic: UInt64 = 0x5649_4b54_4142_4c45

    package var index: BlockHandle
    package var filter: BlockHandle
    package var properties: BlockHandle
    var fileNumber: UInt64
    package var version: UInt32

    init(index: BlockHandle, filter: BlockHandle, properties: BlockHandle, fileNumber: UInt64, version: UInt32) {
        self.index = index
        self.filter = filter
        self.properties = properties
        self.fileNumber = fileNumber
        self.version = version
    }

    func write(into buffer: inout ByteBuffer) {
        let start = buffer.writerIndex
        for handle in [index, filter, properties] {
            buffer.writeMultipleIntegers(handle.offset, handle.length)
        }
        buffer.writeMultipleIntegers(fileNumber, version)
        let checksum = Checksum.crc32(buffer.getSlice(at: start, length: Self.checksummedBytes)!)
        buffer.writeMultipleIntegers(checksum, Self.magic)
    }

    /// Reads the footer of the table at `path`, which begins at `offset`.
    ///
    /// - Throws: ``StorageError/corrupt(path:offset:reason:)`` if it is damaged, and
    ///   ``StorageError/incompatible(path:reason:)`` if this build does not know the version.
    init(_ bytes: ByteBuffer, path: String, offset: UInt64) throws(StorageError) {
        var buffer = bytes
        guard
            let checksummed = bytes.getSlice(at: bytes.readerIndex, length: Self.checksummedBytes),
            let (indexOffset, indexLength, filterOffset, filterLength, propertiesOffset, propertiesLength) =
                buffer.readMultipleIntegers(as: (UInt64, UInt32, UInt64, UInt32, UInt64, UInt32).self),
            let (fileNumber, version, found, magic) = buffer.readMultipleIntegers(
                as: (UInt64, UInt32, UInt32, UInt64).self)
        else { throw .corrupt(path: path, offset: offset, reason: "the footer is cut off") }
        guard magic == Self.magic else { throw .corrupt(path: path, offset: offset + 52, reason: "not a table") }
        guard found == Checksum.crc32(checksummed) else {
            throw .corrupt(path: path, offset: offset, reason: "the footer does not match its checksum")
        }
        guard (Self.oldestVersion...Self.version).contains(version) else {
            throw .incompatible(path: path, reason: "table version \(version), this build knows \(Self.version)")
        }
        index = BlockHandle(offset: indexOffset, length: indexLength)
        filter = BlockHandle(offset: filterOffset, length: filterLength)
        properties = BlockHandle(offset: propertiesOffset, length: propertiesLength)
        self.fileNumber = fileNumber
        self.version = version
    }
}

/// The trailer that follows the contents of every block: kind (1), compression (1) and CRC-32 (4).
///
/// The checksum also covers the file number and the offset of the block, so a block in the wrong place fails
/// verification.
enum BlockTrailer {
    static let encodedBytes = 6

    /// - Parameters:
    ///   - contents: as stored, so possibly compressed.
    ///   - compression: the byte in the trailer, even if it is an unknown one.
    static func checksum(
        _ contents: UnsafeRawBufferPointer, kind: BlockKind, compression: UInt8, fileNumber: UInt64, offset: UInt64
    ) -> UInt32 {
        let form = UInt16(kind.rawValue) << 8 | UInt16(compression)
        var place = (form.bigEndian, fileNumber.bigEndian, offset.bigEndian)
        let seed = withUnsafeBytes(of: &place.0) { Checksum.crc32($0, seed: Checksum.crc32(contents)) }
        let next = withUnsafeBytes(of: &place.1) { Checksum.crc32($0, seed: seed) }
        return withUnsafeBytes(of: &place.2) { Checksum.crc32($0, seed: next) }
    }
}

/// The properties block of a table: statistics for merges that are not in the manifest.
package struct TableProperties: Equatable, Sendable {
    static let encodedBytes = 40

    package var entries: UInt64 = 0
    package var tombstones: UInt64 = 0
    /// Bytes of all internal keys, and of all values.
    package var keyBytes: UInt64 = 0
    package var valueBytes: UInt64 = 0
    /// The highest log index among the entries.
    package var newestIndex: LogIndex = 0

    func write(into buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(entries, tombstones, keyBytes, valueBytes, newestIndex.rawValue)
    }

    init() {}

    mutating func add(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        entries += 1
        tombstones += InternalKey.isDelete(key) ? 1 : 0
        keyBytes += UInt64(key.count)
        valueBytes += UInt64(value.count)
        newestIndex = max(newestIndex, InternalKey.index(key))
    }

    /// Bytes of an entry in a block besides its key and value.
    static let entryBytes: UInt64 = 8

    /// Estimated bytes that tombstones take up in a file of `fileBytes`, if their keys are as long as the others.
    func tombstoneBytes(of fileBytes: UInt64) -> UInt64 {
        guard tombstones > 0 else { return 0 }
        let entryCount = Double(entries)
        let overhead: Double = Double(Self.entryBytes) * entryCount
        let bytesWithoutValues: Double = Double(keyBytes) + overhead
        let bytesWithValues: Double = bytesWithoutValues + Double(valueBytes)
        // This would be the tombstones' part of the file if they had values like the other entries.
        let proportionalBytes: Double = Double(fileBytes) * Double(tombstones) / entryCount
        return UInt64(proportionalBytes * bytesWithoutValues / bytesWithValues)
    }

    /// Nil if `bytes` have the wrong length.
    init?(_ bytes: UnsafeRawBufferPointer) {
        var buffer = ByteBuffer(bytes: bytes)
        guard buffer.readableBytes == Self.encodedBytes,
            let (entries, tombstones, keyBytes, valueBytes, newestIndex) = buffer.readMultipleIntegers(
                as: (UInt64, UInt64, UInt64, UInt64, UInt64).self)
        else { return nil }
        self.entries = entries
        self.tombstones = tombstones
        self.keyBytes = keyBytes
        self.valueBytes = valueBytes
        self.newestIndex = LogIndex(rawValue: newestIndex)
    }
}

/// The information about a table that is available without opening it.
package struct TableMetadata: Equatable, Sendable {
    /// The number in the file's name, never reused.
    package var number: UInt64
    /// Size of the file in bytes.
    package var fileBytes: UInt64
    /// Versions of keys in the table, tombstones included.
    package var entries: UInt64
    /// How many of the entries are tombstones. The manifest does not record this: it comes from the table's own
    /// ``TableProperties``, which are read at startup.
    package var tombstones: UInt64
    /// Estimated bytes of the file that the tombstones take up.
    package var tombstoneBytes: UInt64
    /// The first and the last internal key.
    package var smallest: [UInt8]
    package var largest: [UInt8]

    package init(
        number: UInt64, fileBytes: UInt64, entries: UInt64, tombstones: UInt64 = 0, tombstoneBytes: UInt64 = 0,
        smallest: [UInt8], largest: [UInt8]
    ) {
        self.number = number
        self.fileBytes = fileBytes
        self.entries = entries
        self.tombstones = tombstones
        self.tombstoneBytes = tombstoneBytes
        self.smallest = smallest
        self.largest = largest
    }
}

extension Sequence<TableMetadata> {
    /// Size of all the files together, in bytes.
    var fileBytes: UInt64 { reduce(0) { $0 + $1.fileBytes } }
}
