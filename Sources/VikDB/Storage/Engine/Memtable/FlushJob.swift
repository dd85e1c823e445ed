import VikPlatform

/// Writes a sealed memtable as one table, with the newest version of each key.
struct FlushJob {
    /// The bytes that an entry adds to a table besides its key and value: lengths, filter bits and its share of the
    /// index.
    private static let overheadPerEntry: UInt64 = 12
    /// The index of long keys takes at most this part of a table.
    private static let maxIndexDivisor: Int = 8

    let memtable: Memtable
    let storage: TableStorage
    var trimsEffects = false
    /// Receives the older versions.
    var history: HistoryWriter?

    /// - Returns: nil if the memtable holds no operations.
    /// - Throws: ``StorageError/full(path:)`` if the table does not fit on the disk, before anything is written if
    ///   possible; ``StorageError`` if it cannot be written. No file is left behind.
    func run() throws(StorageError) -> TableMetadata? {
        guard try fits() else { throw .full(path: storage.directory) }
        let cursor = try firstEntry()
        guard cursor.isValid else { return nil }
        let new = try storage.create()
        do throws(StorageError) {
            while cursor.isValid {
                let written = cursor.key
                if trimsEffects, let trimmed = RecordFormat.trimmedValue(ofKey: written, cursor.value) {
                    try trimmed.span.withUnsafeBytes { mark throws(StorageError) in
                        try new.writer.add(written, mark)
                    }
                } else {
                    try new.writer.add(written, cursor.value)
                }
                try Self.skipVersions(of: written, cursor, into: history)
            }
            return try new.writer.finish()
        } catch {
            storage.discard(new.number)
            throw error
        }
    }

    /// A flush may use all remaining space, because the log can be compacted afterwards. However, it does not start
    /// unless it can finish.
    func fits() throws(StorageError) -> Bool {
        let available = try storage.availableBytes()
        // Apart from the index of long keys, a table is smaller than its memtable. A closer estimate is needed only if
        // the disk is nearly full.
        guard UInt64(memtable.bytes + memtable.bytes / Self.maxIndexDivisor) > available else { return true }
        let cursor = try firstEntry()
        var bytes: UInt64 = 0
        while cursor.isValid {
            let counted = cursor.key
            let trimmed = trimsEffects ? RecordFormat.trimmedValue(ofKey: counted, cursor.value) : nil
            let size = counted.count + (trimmed?.count ?? cursor.value.count)
            let indexed = counted.count > TableWriter.longKeyBytes ? min(counted.count, size / Self.maxIndexDivisor) : 0
            bytes += UInt64(size + indexed) + Self.overheadPerEntry
            try Self.skipVersions(of: counted, cursor, into: nil)
        }
        return bytes <= available
    }

    private func firstEntry() throws(StorageError) -> MemtableCursor {
        let cursor = MemtableCursor(memtable)
        let first = SearchKey.first()
        try cursor.seek(first.bytes)
        return cursor
    }

    /// Moves past the older versions of `key`.
    private static func skipVersions(
        of key: UnsafeRawBufferPointer, _ cursor: MemtableCursor, into history: HistoryWriter?
    ) throws(StorageError) {
        var newer = InternalKey.index(key)
        try cursor.next()
        while cursor.isValid && InternalKey.compareStems(InternalKey.stem(cursor.key), InternalKey.stem(key)) == 0 {
            history?.add(cursor.key, cursor.value, hiddenBy: newer)
            newer = InternalKey.index(cursor.key)
            try cursor.next()
        }
    }
}
