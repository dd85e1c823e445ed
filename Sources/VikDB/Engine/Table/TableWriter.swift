import Glibc
import NIOCore
import VikWire

/// Writes one table from sorted keys, with one version of each. Owns the new file until it is finished. Used by one
/// job.
///
/// Needs memory for one block, the output buffer, the index and eight bytes per key for the filter, and a compressor if
/// blocks are compressed. Only data blocks are compressed: the index is read once, when the table is opened.
///
/// Exclusivity checks are off for the state that each key changes, as for a ``Cursor``: no call re-enters a writer.
final class TableWriter {
    /// The number of entries between restarts in a data block, as in LevelDB.
    private static let restartInterval = 16
    /// Bytes buffered before they are written to the file.
    private static let outputBytes = 256 << 10

    private let file: any File
    private let number: UInt64
    private let blockBytes: Int
    private var compressor: BlockCompressor?
    @exclusivity(unchecked) private var data = BlockBuilder(restartInterval: TableWriter.restartInterval)
    @exclusivity(unchecked) private var index = BlockBuilder(restartInterval: 1)
    /// The last data block. Its entry in the index waits for the next key: see
    /// ``InternalKey/separator(after:before:)``.
    @exclusivity(unchecked) private var unindexed: BlockHandle?
    /// Hashes of all stems, for the filter.
    @exclusivity(unchecked) private var hashes: [UInt64] = []
    @exclusivity(unchecked) private var properties = TableProperties()
    @exclusivity(unchecked) private var version = TableFooter.plainVersion
    private var smallest: [UInt8] = []
    @exclusivity(unchecked) private var output = ByteBuffer()
    /// Offset in the file at which `output` begins.
    @exclusivity(unchecked) private var outputOffset: UInt64 = 0

    init(file: any File, number: UInt64, options: EngineOptions) {
        self.file = file
        self.number = number
        blockBytes = options.blockBytes
        switch options.compression {
        case .none: compressor = nil
        case .zlib: compressor = BlockCompressor()
        }
        output.reserveCapacity(Self.outputBytes + 2 * blockBytes)
    }

    /// Size of the file so far in bytes, including the index, which is written at the end.
    var fileBytes: UInt64 { outputOffset + UInt64(output.readableBytes + data.bytes + index.bytes) }

    /// Adds an internal key, whose stem must be greater than the previous key's.
    ///
    /// - Throws: ``StorageError`` if the file cannot be written.
    func add(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(StorageError) {
        let stem = InternalKey.stem(key)
        if properties.entries == 0 {
            smallest = [UInt8](key)
        } else {
            let order = InternalKey.compareStems(InternalKey.stem(data.lastKey), stem)
            precondition(order < 0, "a table has each key once, in ascending order")
        }
        if let block = unindexed {
            addToIndex(block, InternalKey.separator(after: data.lastKey, before: key))
            unindexed = nil
        }
        hashes.append(Hash64.hash(stem))
        data.add(key, value)
        properties.add(key, value)
        noteVersion(key, value)
        if data.bytes >= blockBytes { try finishDataBlock() }
    }

    /// A table uses the oldest format version that can represent its contents.
    @inline(__always)
    private func noteVersion(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        if InternalKey.hasHead(key) {
            version = max(version, ValueHead.tableVersion(of: value))
        } else if key[0] == KeySpace.effects.rawValue {
            version = max(version, TransactionEffects.tableVersion(of: value))
        } else if key[0] == KeySpace.system.rawValue {
            switch ClusterRecord.level(ofKey: key, value) {
            case .first, .transactions: break
            case .lifetimes: version = max(version, TableFooter.versionWithLifetimes)
            case .idempotencyKeys: version = max(version, TableFooter.versionWithIdempotencyKeys)
            case .cleanup: version = max(version, TableFooter.versionWithDigests)
            case .counters: version = max(version, TableFooter.versionWithCounters)
            case .tokens: version = max(version, TableFooter.versionWithTokens)
            case .leaseIDs: version = TableFooter.versionWithLeaseIDs
            }
        }
    }

    /// Writes the rest of the table and makes it durable. Its name is not durable until the directory is synced.
    ///
    /// - Throws: ``StorageError`` if the file cannot be written or synced.
    func finish() throws(StorageError) -> TableMetadata {
        precondition(properties.entries > 0, "an empty table is not written")
        if !data.isEmpty { try finishDataBlock() }
        let largest = [UInt8](data.lastKey)
        if let block = unindexed { addToIndex(block, largest) }
        let filter = try write(ByteBuffer(bytes: BloomFilter.build(hashes)), .filter)
        var encodedProperties = ByteBuffer()
        properties.write(into: &encodedProperties)
        let propertiesHandle = try write(encodedProperties, .properties)
        var indexHandle = BlockHandle(offset: 0, length: 0)
        try index.finish { contents throws(StorageError) in indexHandle = try write(contents, .index) }
        TableFooter(
            index: indexHandle, filter: filter, properties: propertiesHandle, fileNumber: number, version: version
        ).write(into: &output)
        try flushOutput()
        try file.sync()
        return TableMetadata(
            number: number, fileBytes: outputOffset, entries: properties.entries, tombstones: properties.tombstones,
            tombstoneBytes: properties.tombstoneBytes(of: outputOffset), smallest: smallest, largest: largest)
    }

    private func finishDataBlock() throws(StorageError) {
        try data.finish { contents throws(StorageError) in
            if let compressed = compressor?.compress(contents) {
                unindexed = try write(compressed, .data, compression: .zlib)
            } else {
                unindexed = try write(contents, .data)
            }
        }
    }

    private func addToIndex(_ handle: BlockHandle, _ key: [UInt8]) {
        var place = (handle.offset.bigEndian, handle.length.bigEndian)
        withUnsafeBytes(of: &place) { place in
            key.span.withUnsafeBytes { key in
                index.add(key, UnsafeRawBufferPointer(rebasing: place.prefix(BlockHandle.encodedBytes)))
            }
        }
    }

    private func write(
        _ contents: ByteBuffer, _ kind: BlockKind, compression: BlockCompression = .none
    ) throws(StorageError) -> BlockHandle {
        let offset = outputOffset + UInt64(output.readableBytes)
        let checksum = contents.withUnsafeReadableBytes {
            BlockTrailer.checksum(
                $0, kind: kind, compression: compression.rawValue, fileNumber: number, offset: offset)
        }
        output.writeImmutableBuffer(contents)
        output.writeMultipleIntegers(kind.rawValue, compression.rawValue, checksum)
        if output.readableBytes >= Self.outputBytes { try flushOutput() }
        return BlockHandle(offset: offset, length: UInt32(contents.readableBytes))
    }

    private func flushOutput() throws(StorageError) {
        try file.write(output, at: outputOffset)
        try file.writeBack(output.readableBytes, at: outputOffset)
        outputOffset += UInt64(output.readableBytes)
        output.clear()
    }
}

/// Builds the contents of data or index blocks, one after another; see ``Block``. Used by one job.
package struct BlockBuilder: ~Copyable {
    /// How many entries there are from one restart to the next.
    private let restartInterval: Int
    private var contents = ByteBuffer()
    private var restarts: [UInt32] = []
    private var sinceRestart = 0
    private let lastKeyStorage = UnsafeMutableRawPointer.allocate(byteCount: InternalKey.maxBytes, alignment: 8)
    private(set) var lastKey: UnsafeRawBufferPointer

    package init(restartInterval: Int) {
        self.restartInterval = restartInterval
        lastKey = UnsafeRawBufferPointer(start: lastKeyStorage, count: 0)
    }

    deinit {
        lastKeyStorage.deallocate()
    }

    var isEmpty: Bool { contents.readableBytes == 0 }

    /// Size of the block in bytes if it were finished now.
    var bytes: Int { contents.readableBytes + 4 * restarts.count + 4 }

    package mutating func add(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        var shared = 0
        if sinceRestart == restartInterval || restarts.isEmpty {
            restarts.append(UInt32(contents.readableBytes))
            sinceRestart = 0
        } else {
            shared = InternalKey.sharedBytes(
                key.baseAddress!, lastKey.baseAddress!, atMost: min(key.count, lastKey.count))
        }
        let header = EntryHeader(shared: shared, unshared: key.count - shared, valueLength: value.count)
        let count = EntryHeader.encodedBytes + header.unshared + value.count
        // Use a single write: reserving room for each field takes longer than copying a small value.
        contents.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { space in
            let entry = space.baseAddress!
            header.write(to: entry)
            memcpy(entry + EntryHeader.encodedBytes, key.baseAddress! + shared, header.unshared)
            if let source = value.baseAddress {
                memcpy(entry + EntryHeader.encodedBytes + header.unshared, source, value.count)
            }
            return count
        }
        sinceRestart += 1
        memcpy(lastKeyStorage + shared, key.baseAddress! + shared, key.count - shared)
        lastKey = UnsafeRawBufferPointer(start: lastKeyStorage, count: key.count)
    }

    /// Passes the finished contents to `body`, and begins the next block. `lastKey` is preserved.
    ///
    /// - Throws: any error thrown by `body`.
    package mutating func finish<E: Error>(_ body: (ByteBuffer) throws(E) -> Void) throws(E) {
        for restart in restarts { contents.writeInteger(restart) }
        contents.writeInteger(UInt32(restarts.count))
        try body(contents)
        contents.clear()
        restarts.removeAll(keepingCapacity: true)
        sinceRestart = 0
    }
}
