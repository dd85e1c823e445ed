import Synchronization
import VikPlatform

/// The memory for the filters and indexes of all tables. Safe on any thread.
///
/// Three quarters hold whole ones, which a search uses without a lock. The rest caches partitions of the others.
final class IndexMemory: Sendable {
    let partitions: BlockCache
    /// The size of a partition.
    let partitionBytes: Int
    private let capacity: Int
    private let resident: Atomic<Int> = Atomic(0)

    init(_ options: EngineOptions) {
        partitions = BlockCache(bytes: options.indexCacheBytes / 4)
        partitionBytes = options.blockBytes
        capacity = options.indexCacheBytes
    }

    var bytes: Int { resident.load(ordering: .relaxed) + partitions.usage.bytes }

    /// Whether a whole index of this size fits, in which case it is counted.
    func reserve(indexBytes: Int) -> Bool { reserve(indexBytes, within: capacity - capacity / 4) }

    /// Whether a whole filter of this size fits, in which case it is counted.
    ///
    /// An index saves as many reads as a filter, with a fraction of its bytes. So the filters of the tables that are
    /// opened first must leave room for the indexes of later ones.
    func reserve(filterBytes: Int) -> Bool { reserve(filterBytes, within: capacity / 2) }

    /// Counts bytes that are needed whether they fit or not, or gives bytes back if the number is negative.
    func count(_ bytes: Int) { resident.add(bytes, ordering: .relaxed) }

    private func reserve(_ bytes: Int, within limit: Int) -> Bool {
        guard resident.add(bytes, ordering: .relaxed).newValue > limit else { return true }
        count(-bytes)
        return false
    }

    /// A part of a filter or index from the cache, or else from `file`.
    ///
    /// - Parameter prepare: turns the bytes of the file into what is cached.
    func partition(
        _ range: BlockHandle, checksum: UInt32, of file: TableFile, _ access: TableAccess,
        prepare: (Block) throws(StorageError) -> Block
    ) throws(StorageError) -> Block {
        let key = BlockCache.Key(file: file.number, offset: range.offset)
        if let cached = partitions.block(key, countsMiss: false) { return cached }
        let block = try prepare(try file.part(range, checksum: checksum, mayWait: access != .withoutWaiting))
        if access != .once { partitions.insert(block, for: key) }
        return block
    }

    /// Whether a block stays whole in any case. A compressed one cannot be read in parts, and a small one need not be.
    func isIndivisible(_ block: Block, storedAt handle: BlockHandle) -> Bool {
        block.bytes.count != handle.length || block.bytes.count <= partitionBytes
    }
}
