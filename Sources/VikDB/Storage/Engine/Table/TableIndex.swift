import NIOCore
import VikPlatform
import VikWire

/// What stays in memory of a table's index, from its first read until it is deleted. Immutable and safe on any thread.
///
/// It is either whole or divided into partitions, which are read from the file when needed. The file has a single
/// checksum for the index, so those of the partitions are computed here, once that has been verified.
final class TableIndex: Sendable {
    enum Form {
        case whole(BlockIndex)
        /// The last key of each partition, with its place in the index and its checksum.
        case partitioned(directory: Block)

        fileprivate var bytes: Int {
            switch self {
            case .whole(let index): index.encoded.bytes.count
            case .partitioned(let directory): directory.bytes.count
            }
        }
    }

    /// Keeps the directory much smaller than the index, however long the keys are.
    private static let minPartitionEntries: Int = 16

    let form: Form
    private let memory: IndexMemory

    /// Reads and verifies the index.
    ///
    /// - Throws: ``StorageError`` if it cannot be read or is damaged.
    init(_ file: TableFile, in memory: IndexMemory) throws(StorageError) {
        let stored = try file.block(file.footer.index, .index)
        var entries = BlockCursor()
        entries.open(stored)
        let whole = try BlockIndex(&entries, of: file)
        self.memory = memory
        if memory.isIndivisible(stored, storedAt: file.footer.index) {
            form = .whole(whole)
            memory.count(form.bytes)
        } else if memory.reserve(indexBytes: whole.encoded.bytes.count) {
            form = .whole(whole)
        } else {
            form = .partitioned(directory: Self.directory(of: stored, partitionBytes: memory.partitionBytes))
            memory.count(form.bytes)
        }
    }

    deinit {
        memory.count(-form.bytes)
    }

    /// Divides an index into partitions, and lists them by their last keys. Each begins with a key that shares no
    /// prefix with the one before, so that it can be decoded alone.
    private static func directory(of index: Block, partitionBytes: Int) -> Block {
        var builder = BlockBuilder(restartInterval: 1)
        var cursor = BlockCursor()
        cursor.open(index)
        cursor.seekToFirst()
        var start = 0
        var entries = 0
        while cursor.isValid {
            let end = cursor.value.baseAddress! + cursor.value.count - index.bytes.baseAddress!
            entries += 1
            let isFull = end - start >= partitionBytes && entries >= minPartitionEntries
            let isLast = end == index.entriesEnd
            let precedesWholeKey = !isLast && EntryHeader(index.bytes.baseAddress! + end).shared == 0
            if isLast || (isFull && precedesWholeKey) {
                let checksum = Checksum.crc32(UnsafeRawBufferPointer(rebasing: index.bytes[start..<end]))
                withUnsafeBytes(of: (UInt32(start), UInt32(end - start), checksum)) { builder.add(cursor.key, $0) }
                start = end
                entries = 0
            }
            cursor.next()
        }
        return Block(&builder, path: index.path, offset: index.offset)
    }

    /// The data block that may have `target`; nil if all keys are before it.
    func block(for target: UnsafeRawBufferPointer, in file: @autoclosure () -> TableFile, _ access: TableAccess)
        throws(StorageError) -> BlockHandle?
    {
        switch form {
        case .whole(let index): return index.find(target)?.handle
        case .partitioned(let directory):
            var partitions = BlockCursor()
            partitions.open(directory)
            partitions.seek(target)
            guard partitions.isValid else { return nil }
            return try partition(partitions.value, of: file(), access).find(target)?.handle
        }
    }

    /// The part of the index that an entry of the directory stands for.
    func partition(_ entry: UnsafeRawBufferPointer, of file: TableFile, _ access: TableAccess) throws(StorageError)
        -> BlockIndex
    {
        let (start, length, checksum) = entry.loadUnaligned(as: (UInt32, UInt32, UInt32).self)
        let range = BlockHandle(offset: file.footer.index.offset + UInt64(start), length: length)
        let encoded = try memory.partition(range, checksum: checksum, of: file, access) { stored throws(StorageError) in
            var entries = BlockCursor()
            entries.open(withoutRestarts: stored)
            return try BlockIndex(&entries, of: file).encoded
        }
        return BlockIndex(encoded: encoded)
    }
}
