import NIOCore
import Synchronization
import VikPlatform
import VikWire

/// A member's replicated log and hard state, in a directory of their own. There is no other write-ahead log.
///
/// The log is append-only: a record that starts at or before the last index supersedes the entries from there on.
/// Entries that are no longer needed are discarded in whole segments, whenever a new segment is started. Only the last
/// group of appends may be unsynced, and only that may be lost in a crash.
///
/// Methods must be called on the log lane unless they are documented as safe on any thread.
package final class LogStore: Sendable {
    /// The number of bytes read from a file at a time, unless a record is larger.
    private static let readWindowBytes = 256 << 10

    private let catalog: LogCatalog
    /// Never contended: only the log lane takes it.
    private let writer: Mutex<LogWriter>
    private let written = Atomic<UInt64>(0)

    private init(_ writer: LogWriter, _ catalog: LogCatalog) {
        self.writer = Mutex(writer)
        self.catalog = catalog
    }

    /// Opens the log in `directory`, or creates one if there is none. The caller must hold the store's lock.
    ///
    /// - Parameter onDrop: called if the log ends with a record that is torn or damaged.
    /// - Throws: `.corrupt` if something that was durable is damaged or missing, `.incompatible` if a newer build wrote
    ///   the log, or a file system error.
    package static func open(
        directory: String, fileSystem: any FileSystem, options: LogOptions, onDrop: (FileDamage) -> Void = { _ in }
    ) throws(StorageError) -> (LogStore, OpenedLog) {
        let (writer, catalog, log) = try LogReplay.open(
            directory: directory, fileSystem: fileSystem, options: options, onDrop: onDrop)
        return (LogStore(writer, catalog), log)
    }

    /// Writes consecutive entries that follow the last one or supersede a part of the log. They are durable after
    /// ``sync()``.
    ///
    /// - Throws: `.full` if there is no space for them or for a new segment; the append may then be retried. Any other
    ///   error is permanent: every later call throws it again.
    package func append(_ entries: [Entry]) throws(StorageError) {
        try writer.withLock { writer throws(StorageError) in
            try writer.append(entries)
            written.store(writer.writtenBytes, ordering: .relaxed)
        }
    }

    /// Whether an append that failed with `.full` would find space now.
    ///
    /// - Throws: Any error but `.full`; it is permanent, as in ``append(_:)``.
    package func hasRoomForSegment() throws(StorageError) -> Bool {
        try writer.withLock { writer throws(StorageError) in try writer.hasRoomForSegment() }
    }

    /// Makes all appended entries durable.
    ///
    /// - Throws: A file system error, which is permanent: the state of the unsynced group is then unknown.
    package func sync() throws(StorageError) {
        try writer.withLock { writer throws(StorageError) in try writer.sync() }
    }

    /// Saves the hard state, which is durable when this returns. On a full disk this may block until there is room.
    ///
    /// - Throws: A file system error, which is permanent.
    package func save(_ state: HardState) throws(StorageError) {
        try writer.withLock { writer throws(StorageError) in try writer.save(state) }
    }

    /// Like ``save(_:)``, but does not wait for disk space.
    ///
    /// - Returns: false if there is no room, and nothing was saved.
    @discardableResult
    package func saveIfThereIsRoom(_ state: HardState) throws(StorageError) -> Bool {
        try writer.withLock { writer throws(StorageError) in try writer.saveIfThereIsRoom(state) }
    }

    /// Discards the whole log, which continues with entry `index + 1` (invariant 18). The files remain until
    /// ``removeDiscarded()``.
    ///
    /// - Throws: `.full` if there is no space for a new segment, in which case the log is unchanged. Any other error is
    ///   permanent.
    package func reset(toFollow index: LogIndex, term: Term) throws(StorageError) {
        try writer.withLock { writer throws(StorageError) in try writer.reset(toFollow: index, term: term) }
    }

    /// Syncs the log and marks its end. Only reading is possible after this; every other call throws.
    package func close() throws(StorageError) {
        try writer.withLock { writer throws(StorageError) in try writer.close() }
    }

    // MARK: Discarding

    /// Allows the log to discard entries through `index`. It discards as many as whole segments allow when it next
    /// starts a new segment. An index below an earlier one has no effect. Does no I/O.
    package func allowDiscard(through index: LogIndex) {
        writer.withLock { $0.allowDiscard(through: index) }
    }

    /// Discards what ``allowDiscard(through:)`` permits without waiting for the current segment to fill up, which on a
    /// full disk may never happen. Does nothing if there is no room even for that.
    package func discardEarly() throws(StorageError) {
        try writer.withLock { writer throws(StorageError) in try writer.discardEarly() }
    }

    /// Limits the size of new segments, so that the log of a full disk shrinks as it advances. Does no I/O.
    ///
    /// - Parameter bytes: nil for the configured size.
    package func limitSegments(to bytes: Int?) {
        writer.withLock { $0.maxSegmentBytes = max(bytes ?? .max, LogOptions.minSegmentBytes) }
    }

    /// The index from which entries must be kept so that the log retains at least `bytes` bytes of records for slow
    /// followers: the first entry of the newest segments that hold that much, or of the whole log if it is smaller.
    /// Safe on any thread.
    package func firstIndex(keepingBytes bytes: Int) -> LogIndex {
        catalog.firstIndex(keepingBytes: bytes)
    }

    /// The entry just before the log. It advances when entries are discarded (``allowDiscard(through:)``) and on
    /// ``reset(toFollow:term:)``, and never goes back, not even after a crash. Safe on any thread.
    package var base: LogBase { catalog.base }

    /// Whether there are files for ``removeDiscarded()`` to remove. Safe on any thread.
    package var hasDiscarded: Bool { catalog.hasDiscarded }

    /// Removes the files of segments that are no longer part of the log. Files that a crash leaves behind are removed
    /// when the log is opened.
    ///
    /// Only one thread at a time may call this. Do not use the log lane: removing a large file is slow.
    ///
    /// - Throws: A file system error. The remaining files can be removed by another call.
    package func removeDiscarded() throws(StorageError) {
        try catalog.removeDiscarded()
    }

    /// The size of all segments in bytes, including discarded ones until they are removed. Safe on any thread.
    package var bytesOnDisk: UInt64 { catalog.bytesOnDisk }

    /// The number of bytes appended since the log was opened. Safe on any thread.
    package var writtenBytes: UInt64 { written.load(ordering: .relaxed) }

    // MARK: Reading

    /// One for each live segment, as far as the log is durable now.
    func segmentScrubs(in directory: String, _ fileSystem: any FileSystem) -> [SegmentScrub] {
        let durable = writer.withLock { $0.durable }
        return catalog.liveSegments.map { number, size in
            SegmentScrub(number, bytes: size, durable: durable, in: directory, catalog, fileSystem)
        }
    }

    /// Returns entries from `first` through `last`, limited to `maxBytes` bytes but at least one entry. The result is
    /// empty only if the log does not hold `first`, perhaps because it was superseded or discarded in the meantime.
    /// It ends before a damaged record. Safe on any thread.
    ///
    /// - Throws: `.corrupt` if `first` cannot be read, `.incompatible` for an unknown record, or a file system error.
    package func read(
        from first: LogIndex, through last: LogIndex, maxBytes: Int
    ) throws(StorageError) -> [Entry] {
        precondition(first <= last, "a range of entries")
        var entries: [Entry] = []
        var byteCount = 0
        for extent in catalog.extents(of: first...last, maxBytes: maxBytes) {
            guard let file = try catalog.file(of: extent.position.segment) else { return entries }
            var reader = LogRecordReader(
                file: file, segment: extent.position.segment, from: extent.position.offset,
                limit: extent.segmentSize, windowBytes: Self.readWindowBytes)
            var next = extent.entries.lowerBound
            // A record that may lie before the first entry, in which case it does no harm.
            var skipped: StorageError?
            while next <= extent.entries.upperBound {
                let offset = reader.offset
                guard case .record(let record) = try reader.next() else {
                    // A segment that was opened just as it was removed may read as zeros.
                    guard entries.isEmpty, catalog.isLive(extent.position.segment) else { return entries }
                    let damage =
                        skipped
                        ?? .corrupt(
                            path: file.path, offset: UInt64(offset),
                            reason: "a record that leads to entry \(next) is damaged")
                    guard try reader.skipDamagedRecord() else { throw damage }
                    skipped = damage
                    continue
                }
                let found = try record.entries(path: file.path)
                if let skipped, let first = found.first, first.index > next { throw skipped }
                for entry in found where entry.index == next && next <= extent.entries.upperBound {
                    byteCount += entry.bytes.readableBytes
                    if byteCount > maxBytes, !entries.isEmpty { return entries }
                    entries.append(entry)
                    next += 1
                }
            }
        }
        return entries
    }
}
