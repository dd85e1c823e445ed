import VikPlatform
import VikWire

/// Walks the tables of one level below level 0, which are disjoint and sorted by key. There must be at least one. Keeps
/// one table open at a time.
final class LevelCursor: Cursor {
    private let tables: [Table]
    private let access: TableAccess
    @exclusivity(unchecked) private var position = 0
    @exclusivity(unchecked) private var current: TableCursor?

    init(_ tables: [Table], _ access: TableAccess) {
        self.tables = tables
        self.access = access
    }

    override func seek(_ target: UnsafeRawBufferPointer) throws(StorageError) {
        let found = tables.firstTable(endingNotBefore: target)
        if current == nil || found != position {
            position = found
            current = found < tables.count ? TableCursor(tables[found], access) : nil
        }
        try current?.seek(target)
        try settle()
    }

    override func next() throws(StorageError) {
        try current?.next()
        try settle()
    }

    override func seek(before target: UnsafeRawBufferPointer) throws(StorageError) {
        let found = min(tables.firstTable(endingNotBefore: target), tables.count - 1)
        if current == nil || found != position {
            position = found
            current = TableCursor(tables[found], access)
        }
        try current?.seek(before: target)
        try settleBackward()
    }

    override func seekToLast() throws(StorageError) {
        position = tables.count - 1
        let last = TableCursor(tables[position], access)
        current = last
        try last.seekToLast()
        try settleBackward()
    }

    override func previous() throws(StorageError) {
        try current?.previous()
        try settleBackward()
    }

    private func settle() throws(StorageError) {
        while let cursor = current {
            if cursor.isValid {
                publish(cursor)
                return
            }
            position += 1
            guard position < tables.count else { break }
            let following = TableCursor(tables[position], access)
            current = following
            try following.seek(tables[position].smallest)
        }
        current = nil
        isValid = false
    }

    private func settleBackward() throws(StorageError) {
        while let cursor = current {
            if cursor.isValid {
                publish(cursor)
                return
            }
            position -= 1
            guard position >= 0 else { break }
            let preceding = TableCursor(tables[position], access)
            current = preceding
            try preceding.seekToLast()
        }
        current = nil
        isValid = false
    }

    private func publish(_ cursor: TableCursor) {
        key = cursor.key
        value = cursor.value
        isValid = true
    }
}

// Binary searches in the tables of one level below level 0, which are disjoint and sorted by key.

extension [Table] {
    /// Position of the first table whose last key is not less than `target`; `count` if there is none.
    func firstTable(endingNotBefore target: UnsafeRawBufferPointer) -> Int {
        partitioningIndex { InternalKey.compare($0.largest, target) >= 0 }
    }
}
