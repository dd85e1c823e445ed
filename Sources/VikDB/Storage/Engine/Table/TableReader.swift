import NIOCore
import Synchronization
import VikPlatform
import VikWire

/// An open table: its file, and its filter and index. Safe on any thread.
final class TableReader: Sendable {
    let file: TableFile
    let filter: TableFilter
    let index: TableIndex
    let cache: BlockCache

    init(_ file: TableFile, _ filter: TableFilter, _ index: TableIndex, cache: BlockCache) {
        self.file = file
        self.filter = filter
        self.index = index
        self.cache = cache
    }

    /// False if the table certainly has no version of the key with this hash.
    func mayContain(hash: UInt64, _ access: TableAccess) throws(StorageError) -> Bool {
        try filter.mayContain(hash: hash, in: file, access)
    }

    /// Finds the newest version of `target`'s key within its bound.
    ///
    /// - Parameter hash: the hash of the target's stem.
    /// - Throws: ``StorageError`` if the data block cannot be read or is damaged.
    func find(_ target: borrowing SearchKey, hash: UInt64, _ access: TableAccess) throws(StorageError) -> Lookup {
        var data = BlockCursor()
        guard let block = try seek(&data, to: target.bytes, hash: hash, valueBytes: target.valueBytes, access) else {
            return .absent
        }
        if InternalKey.isDelete(data.key) { return .deleted }
        guard let value = StoredValue(data.key, data.value, atMost: target.valueBytes) else {
            throw block.damaged("the index or the head of a value is damaged")
        }
        return .found(value)
    }

    /// The log index of this table's version of `target`'s key, which may be a tombstone; nil if it has none.
    ///
    /// - Throws: ``StorageError`` if the data block cannot be read or is damaged.
    func index(of target: borrowing SearchKey, hash: UInt64) throws(StorageError) -> LogIndex? {
        var data = BlockCursor()
        guard try seek(&data, to: target.bytes, hash: hash, valueBytes: 0, .waiting) != nil else { return nil }
        return InternalKey.index(data.key)
    }

    /// Moves `data` to the newest version of `target`'s key within its bound.
    ///
    /// - Returns: the block of that version; nil if there is none.
    @inline(__always)
    private func seek(
        _ data: inout BlockCursor, to target: UnsafeRawBufferPointer, hash: UInt64, valueBytes: Int,
        _ access: TableAccess
    ) throws(StorageError) -> Block? {
        var found: Block?
        let mayHaveKey = filter.isWorthReading ? try mayContain(hash: hash, access) : true
        if mayHaveKey, let handle = try index.block(for: target, in: file, access) {
            let block = try dataBlock(handle, valueBytes: valueBytes, access)
            data.open(block)
            data.seek(target)
            if data.isValid, InternalKey.compareStems(InternalKey.stem(data.key), InternalKey.stem(target)) == 0 {
                found = block
            }
        }
        filter.recordSearch(foundKey: found != nil)
        return found
    }

    /// A data block, from the cache or from the file.
    ///
    /// - Throws: ``StorageError`` if the block cannot be read or is damaged.
    func dataBlock(_ handle: BlockHandle, _ access: TableAccess) throws(StorageError) -> Block {
        try dataBlock(handle, access, fillsCache: access != .once)
    }

    private func dataBlock(
        _ handle: BlockHandle, _ access: TableAccess, fillsCache: Bool
    ) throws(StorageError) -> Block {
        let key = BlockCache.Key(file: file.number, offset: handle.offset)
        let mayWait = access != .withoutWaiting
        if let cached = cache.block(key, countsMiss: mayWait) { return cached }
        let block = try file.block(handle, .data, mayWait: mayWait)
        if !mayWait { cache.countMiss(key) }
        if fillsCache { cache.insert(block, for: key) }
        return block
    }
}

/// Outlines: shortened copies of blocks with large values, cached for readers that need only a value's version or its
/// first few bytes. Without them, a few cheap conditions would repeatedly read megabytes and evict everything else from
/// the cache.
extension TableReader {
    /// Only blocks of at least this size have an outline.
    private static let minOutlinedBytes: UInt32 = 64 << 10
    /// The number of bytes of each value that an outline keeps.
    private static let valueBytes = 256

    /// A data block, or its outline if no more than `valueBytes` of a value are needed.
    ///
    /// - Throws: ``StorageError`` if the block cannot be read or is damaged.
    func dataBlock(_ handle: BlockHandle, valueBytes: Int, _ access: TableAccess) throws(StorageError) -> Block {
        guard valueBytes <= Self.valueBytes, handle.length >= Self.minOutlinedBytes else {
            return try dataBlock(handle, access, fillsCache: true)
        }
        // No real block has an offset with the top bit set.
        let key = BlockCache.Key(file: file.number, offset: handle.offset | 1 << 63)
        if let cached = cache.block(key) { return cached }
        let outline = try dataBlock(handle, access, fillsCache: false).outline(valueBytes: Self.valueBytes)
        cache.insert(outline, for: key)
        return outline
    }
}

extension Block {
    /// A copy of the block in which each value is truncated to its head and first `valueBytes` bytes.
    fileprivate func outline(valueBytes: Int) -> Block {
        var builder = BlockBuilder(restartInterval: 1)
        var cursor = BlockCursor()
        cursor.open(self)
        cursor.seekToFirst()
        while cursor.isValid {
            let kept = min(cursor.value.count, ValueHead.maxBytes + valueBytes)
            builder.add(cursor.key, UnsafeRawBufferPointer(start: cursor.value.baseAddress, count: kept))
            cursor.next()
        }
        return Block(&builder, path: path, offset: offset)
    }
}
