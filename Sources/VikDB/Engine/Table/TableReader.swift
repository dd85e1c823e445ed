import NIOCore
import Synchronization
import VikWire

/// An open table: its file, and its filter and index. Immutable and safe on any thread.
final class TableReader: Sendable {
    let file: TableFile
    let index: TableIndex
    let cache: BlockCache

    init(_ file: TableFile, _ index: TableIndex, cache: BlockCache) {
        self.file = file
        self.index = index
        self.cache = cache
    }

    /// False if the table certainly has no version of the key with this hash.
    func mayContain(hash: UInt64, _ access: TableAccess) throws(StorageError) -> Bool {
        try index.mayContain(hash: hash, in: file, access)
    }

    /// Moves `cursor` to the index entry of the data block that may have `target`; it is invalid if there is none.
    @inline(__always)
    private func seek(_ cursor: inout BlockCursor, to target: UnsafeRawBufferPointer, _ access: TableAccess)
        throws(StorageError)
    {
        cursor.open(index.top)
        cursor.seek(target)
        guard index.isPartitioned, cursor.isValid else { return }
        cursor.open(try index.indexPartition(cursor.value, of: file, access))
        cursor.seek(target)
    }

    /// Finds the newest version of `target`'s key within its bound.
    ///
    /// - Parameter hash: the hash of the target's stem.
    /// - Throws: ``StorageError`` if the data block cannot be read or is damaged.
    func find(_ target: borrowing SearchKey, hash: UInt64, _ access: TableAccess) throws(StorageError) -> Lookup {
        guard try mayContain(hash: hash, access) else { return .absent }
        var index = BlockCursor()
        try seek(&index, to: target.bytes, access)
        guard index.isValid else { return .absent }
        var data = BlockCursor()
        let block = try dataBlock(index.value, valueBytes: target.valueBytes, access)
        data.open(block)
        data.seek(target.bytes)
        guard data.isValid,
            InternalKey.compareStems(InternalKey.stem(data.key), InternalKey.stem(target.bytes)) == 0
        else { return .absent }
        if InternalKey.isDelete(data.key) { return .deleted }
        guard let value = StoredValue(data.key, data.value, atMost: target.valueBytes) else {
            throw block.damaged("the head of a value is damaged")
        }
        return .found(value)
    }

    /// The log index of this table's version of `target`'s key, which may be a tombstone; nil if it has none.
    ///
    /// - Throws: ``StorageError`` if the data block cannot be read or is damaged.
    func index(of target: borrowing SearchKey, hash: UInt64) throws(StorageError) -> LogIndex? {
        guard try mayContain(hash: hash, .waiting) else { return nil }
        var index = BlockCursor()
        try seek(&index, to: target.bytes, .waiting)
        guard index.isValid else { return nil }
        var data = BlockCursor()
        data.open(try dataBlock(index.value, valueBytes: 0, .waiting))
        data.seek(target.bytes)
        guard data.isValid, InternalKey.compareStems(InternalKey.stem(data.key), InternalKey.stem(target.bytes)) == 0
        else { return nil }
        return InternalKey.index(data.key)
    }

    /// The data block that an index entry points to, from the cache or from the file.
    ///
    /// - Parameter encodedHandle: the value of that entry.
    /// - Throws: ``StorageError`` if the block cannot be read or is damaged.
    func dataBlock(_ encodedHandle: UnsafeRawBufferPointer, _ access: TableAccess) throws(StorageError) -> Block {
        try dataBlock(try file.dataHandle(encodedHandle), access, fillsCache: access != .once)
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

    /// The data block that an index entry points to, or its outline if no more than `valueBytes` of a value are needed.
    ///
    /// - Parameter encodedHandle: the value of that entry.
    /// - Throws: ``StorageError`` if the block cannot be read or is damaged.
    func dataBlock(
        _ encodedHandle: UnsafeRawBufferPointer, valueBytes: Int, _ access: TableAccess
    ) throws(StorageError) -> Block {
        let handle = try file.dataHandle(encodedHandle)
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
