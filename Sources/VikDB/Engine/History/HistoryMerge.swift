import VikWire

/// Combines adjacent history tables into one, in slices. Used only by the background lane.
final class HistoryMerge {
    let inputs: [HistoryTable]
    let writer: HistoryWriter
    private let cursor: MergeCursor
    private var isStarted = false

    init(_ inputs: ArraySlice<(metadata: HistoryTable, table: Table)>, _ writer: HistoryWriter) {
        self.inputs = inputs.map(\.metadata)
        self.writer = writer
        cursor = MergeCursor(inputs.map { TableCursor($0.table, .once) })
    }

    /// The newest input, whose place the output takes.
    var last: HistoryTable { inputs[inputs.count - 1] }

    /// - Returns: whether all versions have been passed to the ``writer``.
    /// - Throws: ``StorageError`` if an input cannot be read.
    func runSlice(bytes: Int) throws(StorageError) -> Bool {
        if !exchange(&isStarted, with: true) {
            let first = SearchKey.first()
            try cursor.seek(first.bytes)
        }
        var read = 0
        let until = last.until
        while cursor.isValid, read < bytes {
            writer.add(cursor.key, cursor.value, until: until)
            read += cursor.key.count + cursor.value.count
            try cursor.next()
        }
        return !cursor.isValid
    }
}
