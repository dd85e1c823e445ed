/// Walks one table, block by block. Opens it for the first search, and keeps it open.
final class TableCursor: Cursor {
    private let table: Table
    private let access: TableAccess
    @exclusivity(unchecked) private var reader: TableReader?
    @exclusivity(unchecked) private var index = BlockCursor()
    @exclusivity(unchecked) private var data = BlockCursor()

    init(_ table: Table, _ access: TableAccess) {
        self.table = table
        self.access = access
    }

    override func seek(_ target: UnsafeRawBufferPointer) throws(StorageError) {
        try openTable()
        index.seek(target)
        guard index.isValid else {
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
        try openTable()
        index.seek(target)
        // No block after the one that may have the target has a smaller key.
        guard index.isValid else { return try seekToLast() }
        try openBlock()
        data.seek(before: target)
        try settleBackward()
    }

    override func seekToLast() throws(StorageError) {
        try openTable()
        index.seekToLast()
        try openBlock()
        data.seekToLast()
        try settleBackward()
    }

    override func previous() throws(StorageError) {
        data.previous()
        try settleBackward()
    }

    private func openTable() throws(StorageError) {
        guard reader == nil else { return }
        let opened = try table.reader(access)
        index.open(opened.index)
        reader = opened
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
