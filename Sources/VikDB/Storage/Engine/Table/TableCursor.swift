import VikPlatform

/// Walks one table, block by block. Opens it for the first search, and keeps it open.
final class TableCursor: Cursor {
    private let table: Table
    private let access: TableAccess
    @exclusivity(unchecked) private var reader: TableReader?
    /// Invalid unless the index is partitioned.
    @exclusivity(unchecked) private var partitions = BlockCursor()
    /// The current partition, or the whole index.
    @exclusivity(unchecked) private var index: BlockIndex?
    /// The position in `index` of the block that `data` is in.
    @exclusivity(unchecked) private var position: Int = 0
    @exclusivity(unchecked) private var data = BlockCursor()

    init(_ table: Table, _ access: TableAccess) {
        self.table = table
        self.access = access
    }

    override func seek(_ target: UnsafeRawBufferPointer) throws(StorageError) {
        guard try openBlock(for: target) else {
            isValid = false
            return
        }
        data.seek(target)
        try settle()
    }

    override func next() throws(StorageError) {
        data.next()
        try settle()
    }

    override func seek(before target: UnsafeRawBufferPointer) throws(StorageError) {
        // No block after the one that may have the target has a smaller key.
        guard try openBlock(for: target) else { return try seekToLast() }
        data.seek(before: target)
        try settleBackward()
    }

    override func seekToLast() throws(StorageError) {
        if try openTable() {
            partitions.seekToLast()
            _ = try openPartition()
        }
        guard try openLastBlock() else { preconditionFailure("an index is never empty") }
        data.seekToLast()
        try settleBackward()
    }

    override func previous() throws(StorageError) {
        data.previous()
        try settleBackward()
    }

    /// - Returns: whether the index is partitioned.
    private func openTable() throws(StorageError) -> Bool {
        let opened = if let reader { reader } else { try table.reader(access) }
        reader = opened
        switch opened.index.form {
        case .whole(let whole):
            index = whole
            return false
        case .partitioned(let directory):
            partitions.open(directory)
            return true
        }
    }

    /// - Returns: false if there is no current partition.
    private func openPartition() throws(StorageError) -> Bool {
        guard let reader, partitions.isValid else { return false }
        index = try reader.index.partition(partitions.value, of: reader.file, access)
        return true
    }

    /// - Returns: false if all keys are before `target`.
    private func openBlock(for target: UnsafeRawBufferPointer) throws(StorageError) -> Bool {
        guard try openTable() else { return try openBlock(index?.find(target)) }
        partitions.seek(target)
        guard try openPartition(), let index else { return false }
        // Taking this for the end of the table would make a merge drop the rest.
        guard let place = index.find(target) else { throw index.encoded.damaged("the index is out of order") }
        return try openBlock(place)
    }

    /// - Returns: false if there is no such block.
    private func openBlock(_ place: BlockIndex.Place?) throws(StorageError) -> Bool {
        guard let reader, let place else { return false }
        position = place.position
        data.open(try reader.dataBlock(place.handle, access))
        return true
    }

    /// Opens the last block of the current partition.
    private func openLastBlock() throws(StorageError) -> Bool {
        try openBlock(index.flatMap { $0.place(at: $0.count - 1) })
    }

    /// - Returns: false at the end of the table.
    private func openNextBlock() throws(StorageError) -> Bool {
        if try openBlock(index?.place(at: position + 1)) { return true }
        if partitions.isValid { partitions.next() }
        guard try openPartition() else { return false }
        return try openBlock(index?.place(at: 0))
    }

    /// - Returns: false at the start of the table.
    private func openPreviousBlock() throws(StorageError) -> Bool {
        if try openBlock(index?.place(at: position - 1)) { return true }
        if partitions.isValid { partitions.previous() }
        guard try openPartition() else { return false }
        return try openLastBlock()
    }

    /// Moves on to the next block if this one is exhausted, and publishes the position.
    private func settle() throws(StorageError) {
        while !data.isValid {
            guard try openNextBlock() else {
                isValid = false
                return
            }
            data.seekToFirst()
        }
        publish()
    }

    /// Moves back to the previous block if this one is exhausted, and publishes the position.
    private func settleBackward() throws(StorageError) {
        while !data.isValid {
            guard try openPreviousBlock() else {
                isValid = false
                return
            }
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
