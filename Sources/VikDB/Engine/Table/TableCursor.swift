/// Walks one table, block by block. Opens it for the first search, and keeps it open.
final class TableCursor: Cursor {
    private let table: Table
    private let access: TableAccess
    @exclusivity(unchecked) private var reader: TableReader?
    /// Invalid unless the index is partitioned.
    @exclusivity(unchecked) private var partitions = BlockCursor()
    /// In the current partition, or the whole index.
    @exclusivity(unchecked) private var index = BlockCursor()
    @exclusivity(unchecked) private var data = BlockCursor()

    init(_ table: Table, _ access: TableAccess) {
        self.table = table
        self.access = access
    }

    override func seek(_ target: UnsafeRawBufferPointer) throws(StorageError) {
        guard try seekIndex(target) else {
            isValid = false
            return
        }
        try openBlock()
        data.seek(target)
        try settle()
    }

    override func next() throws(StorageError) {
        data.next()
        try settle()
    }

    override func seek(before target: UnsafeRawBufferPointer) throws(StorageError) {
        // No block after the one that may have the target has a smaller key.
        guard try seekIndex(target) else { return try seekToLast() }
        try openBlock()
        data.seek(before: target)
        try settleBackward()
    }

    override func seekToLast() throws(StorageError) {
        if try openTable() {
            partitions.seekToLast()
            try openPartition()
        }
        index.seekToLast()
        try openBlock()
        data.seekToLast()
        try settleBackward()
    }

    override func previous() throws(StorageError) {
        data.previous()
        try settleBackward()
    }

    /// - Returns: whether the index is partitioned.
    private func openTable() throws(StorageError) -> Bool {
        if let reader { return reader.index.isPartitioned }
        let opened = try table.reader(access)
        if opened.index.isPartitioned { partitions.open(opened.index.top) } else { index.open(opened.index.top) }
        reader = opened
        return opened.index.isPartitioned
    }

    /// - Returns: false if all keys are before `target`.
    private func seekIndex(_ target: UnsafeRawBufferPointer) throws(StorageError) -> Bool {
        if try openTable() {
            partitions.seek(target)
            guard try openPartition() else { return false }
        }
        index.seek(target)
        return index.isValid
    }

    /// - Returns: false if there is no current partition.
    @discardableResult
    private func openPartition() throws(StorageError) -> Bool {
        guard let reader, partitions.isValid else { return false }
        index.open(try reader.index.indexPartition(partitions.value, of: reader.file, access))
        return true
    }

    /// Opens the data block that the current index entry points to.
    private func openBlock() throws(StorageError) {
        guard let reader else { preconditionFailure("the table is open once it was searched") }
        data.open(try reader.dataBlock(index.value, access))
    }

    /// Moves on to the next block if this one is exhausted, and publishes the position.
    private func settle() throws(StorageError) {
        while !data.isValid {
            index.next()
            if !index.isValid, partitions.isValid {
                partitions.next()
                if try openPartition() { index.seekToFirst() }
            }
            guard index.isValid else {
                isValid = false
                return
            }
            try openBlock()
            data.seekToFirst()
        }
        publish()
    }

    /// Moves back to the previous block if this one is exhausted, and publishes the position.
    private func settleBackward() throws(StorageError) {
        while !data.isValid {
            index.previous()
            if !index.isValid, partitions.isValid {
                partitions.previous()
                if try openPartition() { index.seekToLast() }
            }
            guard index.isValid else {
                isValid = false
                return
            }
            try openBlock()
            data.seekToLast()
        }
        publish()
    }

    private func publish() {
        key = data.key
        value = data.value
        isValid = true
    }
}
