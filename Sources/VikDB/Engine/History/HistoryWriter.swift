import VikWire

/// Writes the versions that a flush, or one range of a merge, discards into a history table. It never fails: if the
/// table cannot be written, the versions are lost. Used by one thread at a time.
final class HistoryWriter {
    /// What a job has discarded.
    struct Output {
        /// Nil if the versions were lost.
        var table: TableMetadata?
        var first = LogIndex.max
        /// No state from this index on needs any of them.
        var until: LogIndex
    }

    private let storage: TableStorage
    /// No earlier state is read any more.
    let oldest: LogIndex
    private var maxBytes: UInt64
    /// The size for which the disk has room during this slice.
    private var diskLimit: UInt64 = .max
    @exclusivity(unchecked) private var table: NewTable?
    @exclusivity(unchecked) private var output = Output(until: 0)

    init(_ storage: TableStorage, oldest: LogIndex, maxBytes: UInt64) {
        self.storage = storage
        self.oldest = oldest
        self.maxBytes = maxBytes
    }

    var fileBytes: UInt64 { table?.writer.fileBytes ?? 0 }
    var isAbandoned: Bool { maxBytes == 0 }

    /// Allows the table to grow by at most this much, until the next call.
    func limitGrowth(to bytes: UInt64) {
        diskLimit = fileBytes + min(bytes, .max - fileBytes)
    }

    /// Adds a version that a later one hides.
    @inline(__always)
    func add(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, hiddenBy newer: LogIndex) {
        // Of several operations in one entry, only the last was ever visible.
        if newer > oldest, newer > InternalKey.index(key) { add(key, value, until: newer) }
    }

    /// Adds a version that must be kept, such as a tombstone that may hide one in an earlier history table.
    func add(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, until: LogIndex) {
        guard key[0] == KeySpace.user.rawValue else { return }
        output.first = min(output.first, InternalKey.index(key))
        output.until = max(output.until, until)
        guard min(maxBytes, diskLimit) > 0 else { return abandon() }
        do throws(StorageError) {
            let table = if let table { table } else { try storage.create(isHistory: true) }
            self.table = table
            try table.writer.add(key, value)
            if table.writer.fileBytes > min(maxBytes, diskLimit) { abandon() }
        } catch {
            abandon()
        }
    }

    /// - Returns: nil if nothing was added. The table's directory entry is not durable yet.
    func finish() -> Output? {
        guard output.until > 0 else { return nil }
        output.table = try? table?.writer.finish()
        if output.table == nil { abandon() } else { table = nil }
        return output
    }

    /// Removes the table, and writes no more.
    func abandon() {
        if let table = table.take() { storage.discard(table.number) }
        maxBytes = 0
    }
}
