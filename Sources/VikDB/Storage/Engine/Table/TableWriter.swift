import NIOCore
import VikPlatform
import VikWire

/// Writes one table from sorted keys, with one version of each unless it is a history table. Owns the new file until it
/// is finished. Used by one job.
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
    /// After an index key longer than this, the next block is larger, so that the index stays small.
    static let longKeyBytes: Int = 256
    private static let blockBytesPerKeyByte: Int = 16

    private let file: any File
    private let number: UInt64
    private let minBlockBytes: Int
    /// The size at which the current data block ends.
    @exclusivity(unchecked) private var blockBytes: Int
    private let isHistory: Bool
    private var compressor: BlockCompressor?
    @exclusivity(unchecked) private var data = BlockBuilder(restartInterval: TableWriter.restartInterval)
    @exclusivity(unchecked) private var index = BlockBuilder(restartInterval: 1)
    /// The last data block. Its entry in the index waits for the next key: see
    /// ``InternalKey/separator(after:before:)``.
    @exclusivity(unchecked) private var unindexed: BlockHandle?
    /// Hashes of all stems, for the filter.
    @exclusivity(unchecked) private var hashes: [UInt64] = []
    @exclusivity(unchecked) private var properties = TableProperties()
    @exclusivity(unchecked) private var version = TableFooter.releasedVersion
    private var smallest: [UInt8] = []
    @exclusivity(unchecked) private var output = ByteBuffer()
    /// Offset in the file at which `output` begins.
    @exclusivity(unchecked) private var outputOffset: UInt64 = 0

    init(file: any File, number: UInt64, options: EngineOptions, isHistory: Bool) {
        self.isHistory = isHistory
        self.file = file
        self.number = number
        minBlockBytes = options.blockBytes
        blockBytes = options.blockBytes
        switch options.compression {
        case .none: compressor = nil
        case .zlib: compressor = BlockCompressor()
        }
        output.reserveCapacity(Self.outputBytes + 2 * blockBytes)
    }

    /// Size of the file so far in bytes, including the index, which is written at the end.
    var fileBytes: UInt64 { outputOffset + UInt64(output.readableBytes + data.bytes + index.bytes) }

    /// Reads do not check the order of a table's keys, so a merge is the first to notice.
    private var keysOutOfOrder: StorageError {
        .corrupt(
            path: file.path, offset: fileBytes,
            reason: "it is merged from a table whose keys are out of order; vikdb check names that table")
    }

    /// Adds an internal key, which must follow the previous one. Only a history table may have a key twice.
    ///
    /// - Throws: ``StorageError`` if the key is out of order, or the file cannot be written.
    func add(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(StorageError) {
        let stem = InternalKey.stem(key)
        var isNewKey = true
        if properties.entries == 0 {
            smallest = [UInt8](key)
        } else {
            let order = InternalKey.compareStems(InternalKey.stem(data.lastKey), stem)
            isNewKey = order < 0
            guard isNewKey || isHistory && InternalKey.compare(data.lastKey, key) < 0 else { throw keysOutOfOrder }
        }
        if let block = unindexed {
            addToIndex(
                block, isNewKey ? InternalKey.separator(after: data.lastKey, before: key) : [UInt8](data.lastKey))
            unindexed = nil
        }
        if isNewKey { hashes.append(Hash64.hash(stem)) }
        data.add(key, value)
        properties.add(key, value)
        if Self.hasEtcdVersion(key, value) { version = max(version, TableFooter.versionWithEtcdVersions) }
        if key[0] == KeySpace.system.rawValue, RecordFormat.needsSlots(ofRecord: InternalKey.userKey(key), value) {
            version = TableFooter.version
        }
        if data.bytes >= blockBytes { try finishDataBlock() }
    }

    @inline(__always)
    private static func hasEtcdVersion(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Bool {
        if InternalKey.hasHead(key) { return ValueHead.hasEtcdVersion(value) }
        return key[0] == KeySpace.effects.rawValue && RecordFormat.effectsHaveEtcdVersions(value)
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
        blockBytes = max(minBlockBytes, key.count > Self.longKeyBytes ? Self.blockBytesPerKeyByte * key.count : 0)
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
