import NIOCore
import Synchronization
import VikWire

/// The memory for the filters and indexes of all tables. Safe on any thread.
///
/// Three quarters hold whole blocks, which a search uses without a lock. The rest caches partitions of the others.
final class IndexMemory: Sendable {
    let partitions: BlockCache
    /// The size of a partition.
    let partitionBytes: Int
    private let limit: Int
    private let resident: Atomic<Int> = Atomic(0)

    init(_ options: EngineOptions) {
        partitions = BlockCache(bytes: options.indexCacheBytes / 4)
        partitionBytes = options.blockBytes
        limit = options.indexCacheBytes - options.indexCacheBytes / 4
    }

    var bytes: Int { resident.load(ordering: .relaxed) + partitions.usage.bytes }

    /// Whether a whole block of this size fits, in which case it is counted.
    fileprivate func reserve(_ bytes: Int) -> Bool {
        guard resident.add(bytes, ordering: .relaxed).newValue > limit else { return true }
        count(-bytes)
        return false
    }

    fileprivate func count(_ bytes: Int) { resident.add(bytes, ordering: .relaxed) }
}

/// What stays in memory of a table's filter and index, from its first read until it is deleted. Immutable and safe on
/// any thread.
///
/// Each is either whole or divided into partitions, which are read from the file when needed. The file has a single
/// checksum for each, so those of the partitions are computed here, once that has been verified.
final class TableIndex: Sendable {
    private static let checksumBytes: Int = 4
    /// Keeps the top-level index much smaller than the index, however long the keys are.
    private static let minPartitionEntries: Int = 16

    private let memory: IndexMemory
    /// Nil if it is partitioned.
    private let filter: Block?
    private let filterChecksums: [UInt32]
    /// If ``isPartitioned``, the last key of each partition, with its handle and checksum; otherwise the index itself.
    let top: Block
    let isPartitioned: Bool
    private let bytes: Int

    /// Reads and verifies the filter and index.
    ///
    /// - Throws: ``StorageError`` if one of them cannot be read or is damaged.
    init(_ file: TableFile, in memory: IndexMemory) throws(StorageError) {
        let (filter, index) = (try file.block(file.footer.filter, .filter), try file.block(file.footer.index, .index))
        self.memory = memory
        // A block that was compressed cannot be read in parts, and a small one is not worth it.
        func staysWhole(_ block: Block, _ handle: BlockHandle) -> Bool {
            guard block.bytes.count == handle.length, block.bytes.count > memory.partitionBytes else {
                memory.count(block.bytes.count)
                return true
            }
            return memory.reserve(block.bytes.count)
        }
        self.filter = staysWhole(filter, file.footer.filter) ? filter : nil
        isPartitioned = !staysWhole(index, file.footer.index)
        let step = Self.filterPartitionBytes(memory)
        filterChecksums = stride(from: 0, to: self.filter == nil ? filter.bytes.count : 0, by: step).map {
            Checksum.crc32(UnsafeRawBufferPointer(rebasing: filter.bytes[$0...].prefix(step)))
        }
        top = isPartitioned ? Self.topLevel(of: index, partitionBytes: memory.partitionBytes) : index
        let directories = filterChecksums.count * Self.checksumBytes + (isPartitioned ? top.bytes.count : 0)
        memory.count(directories)
        bytes = directories + (self.filter?.bytes.count ?? 0) + (isPartitioned ? 0 : top.bytes.count)
        withExtendedLifetime((filter, index)) {}
    }

    deinit {
        memory.count(-bytes)
    }

    private static func filterPartitionBytes(_ memory: IndexMemory) -> Int {
        memory.partitionBytes / BloomFilter.lineBytes * BloomFilter.lineBytes
    }

    /// Partitions begin at restarts, where keys are whole.
    private static func topLevel(of index: Block, partitionBytes: Int) -> Block {
        var builder = BlockBuilder(restartInterval: 1)
        var cursor = BlockCursor()
        cursor.open(index)
        cursor.seekToFirst()
        var (start, entries) = (0, 0)
        while cursor.isValid {
            let end = cursor.value.baseAddress! + cursor.value.count - index.bytes.baseAddress!
            entries += 1
            let isFull = end - start >= partitionBytes && entries >= minPartitionEntries
            if end == index.entriesEnd || isFull && EntryHeader(index.bytes.baseAddress! + end).shared == 0 {
                let checksum = Checksum.crc32(UnsafeRawBufferPointer(rebasing: index.bytes[start..<end]))
                withUnsafeBytes(of: (UInt32(start), UInt32(end - start), checksum)) { builder.add(cursor.key, $0) }
                (start, entries) = (end, 0)
            }
            cursor.next()
        }
        return Block(&builder, path: index.path, offset: index.offset)
    }

    // MARK: Reading

    /// False if the table certainly has no version of the key with this hash.
    @inline(__always)
    func mayContain(hash: UInt64, in file: @autoclosure () -> TableFile, _ access: TableAccess) throws(StorageError)
        -> Bool
    {
        if let filter { return BloomFilter.mayContain(hash, in: filter.bytes) }
        return try partitionMayContain(hash: hash, in: file(), access)
    }

    private func partitionMayContain(hash: UInt64, in file: TableFile, _ access: TableAccess) throws(StorageError)
        -> Bool
    {
        let (handle, step) = (file.footer.filter, Self.filterPartitionBytes(memory))
        let line = BloomFilter.lineOffset(of: hash, filterBytes: Int(handle.length))
        let start = line / step * step
        let range = BlockHandle(
            offset: handle.offset + UInt64(start), length: UInt32(min(step, Int(handle.length) - start)))
        let partition = try partition(range, filterChecksums[line / step], of: file, access) { $0 }
        return withExtendedLifetime(partition) {
            BloomFilter.mayContain(hash, in: partition.bytes, lineAt: line - start)
        }
    }

    /// The part of the index that an entry of ``top`` stands for.
    func indexPartition(_ entry: UnsafeRawBufferPointer, of file: TableFile, _ access: TableAccess) throws(StorageError)
        -> Block
    {
        let (start, length, checksum) = entry.loadUnaligned(as: (UInt32, UInt32, UInt32).self)
        let range = BlockHandle(offset: file.footer.index.offset + UInt64(start), length: length)
        return try partition(range, checksum, of: file, access) { Block(addingRestartsTo: $0) }
    }

    private func partition(
        _ range: BlockHandle, _ checksum: UInt32, of file: TableFile, _ access: TableAccess, prepare: (Block) -> Block
    ) throws(StorageError) -> Block {
        let key = BlockCache.Key(file: file.number, offset: range.offset)
        if let cached = memory.partitions.block(key, countsMiss: false) { return cached }
        let block = prepare(try file.part(range, checksum: checksum, mayWait: access != .withoutWaiting))
        if access != .once { memory.partitions.insert(block, for: key) }
        return block
    }
}
