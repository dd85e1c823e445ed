import VikPlatform
import VikWire

/// Replaces adjacent history tables with one, in slices. Used only by the background lane.
final class HistoryMerge {
    let plan: HistoryMergePlan
    let inputs: [HistoryTable]
    let writer: HistoryWriter
    private let cursor: MergeCursor
    private var isStarted = false
    /// The internal key before the cursor's, while pruning.
    private var previous: [UInt8] = []

    init(_ plan: HistoryMergePlan, of version: Version, _ writer: HistoryWriter) {
        self.plan = plan
        self.writer = writer
        inputs = version.history[plan.positions].map(\.metadata)
        cursor = MergeCursor(version.history[plan.positions].map { TableCursor($0.table, .once) })
    }

    /// The newest input, whose place the output takes.
    private var last: HistoryTable { inputs[inputs.count - 1] }

    /// - Parameter others: all tables but the inputs.
    /// - Returns: whether all versions have been passed to the ``writer``.
    /// - Throws: ``StorageError`` if a table cannot be read.
    func runSlice(bytes: Int, others: VersionLookup) throws(StorageError) -> Bool {
        if !isStarted {
            isStarted = true
            let first = SearchKey.first()
            try cursor.seek(first.bytes)
        }
        var read = 0
        let until = last.until
        while cursor.isValid, read < bytes {
            if plan.oldest == nil {
                writer.copy(cursor.key, cursor.value, until: until)
            } else {
                try addIfNeeded(cursor.key, cursor.value, until: until, others)
            }
            read += cursor.key.count + cursor.value.count
            try cursor.next()
        }
        return !cursor.isValid
    }

    /// Passes a version to the writer, unless only the states before the writer's oldest need it.
    private func addIfNeeded(
        _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, until: LogIndex, _ others: VersionLookup
    ) throws(StorageError) {
        let index = InternalKey.index(key)
        let newer = newerIndexInInputs(of: key) ?? until
        previous.removeAll(keepingCapacity: true)
        previous.append(contentsOf: key)
        if index > writer.oldest {
            // A later state needs a value, and the list of changes needs a tombstone.
            if InternalKey.isDelete(key) {
                writer.addTombstone(key, value)
            } else {
                writer.add(key, value, hiddenBy: newer)
            }
            return
        }
        // Of the versions up to the oldest state, only the newest is needed. It may be in another table.
        guard newer > writer.oldest else { return }
        let newestElsewhere = try others.newestIndex(of: key, upTo: writer.oldest) ?? 0
        guard newestElsewhere <= index else { return }
        // The older versions among the inputs are left out, so a tombstone may have nothing left to hide.
        if InternalKey.isDelete(key), try others.newestIndex(of: key, upTo: index.rewound(by: 1)) == nil { return }
        writer.add(key, value, hiddenBy: newer)
    }

    /// The index of the next newer version of the same key among the inputs. That version sorts directly before `key`.
    private func newerIndexInInputs(of key: UnsafeRawBufferPointer) -> LogIndex? {
        guard !previous.isEmpty else { return nil }
        return previous.withUnsafeBytes { previous in
            let isSameKey = InternalKey.compareStems(InternalKey.stem(previous), InternalKey.stem(key)) == 0
            return isSameKey ? InternalKey.index(previous) : nil
        }
    }

    /// The edit after the last slice. If the output could not be written, it drops the inputs instead.
    func finish(nextFileNumber: UInt64) -> VersionEdit {
        var edit = VersionEdit(nextFileNumber: nextFileNumber)
        edit.removed = inputs.map(\.table.number)
        edit.oldest = writer.oldest
        guard let output = writer.finish() else { return edit }
        guard let table = output.table else {
            edit.oldest = max(writer.oldest, last.until)
            return edit
        }
        var merged = HistoryTable(table: table, first: output.first, until: last.until, time: last.time)
        if let oldest = plan.oldest {
            merged.first = max(output.first, oldest)
            merged.samples = output.samples
        } else {
            merged.first = inputs.reduce(last.first) { min($0, $1.first) }
            merged.samples = inputs.flatMap(\.samples)
        }
        edit.addedHistory = [merged]
        return edit
    }
}
