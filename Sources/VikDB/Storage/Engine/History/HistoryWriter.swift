import VikPlatform
import VikWire

/// Writes the versions that a flush, or one range of a merge, discards into a history table. It never fails: if the
/// table cannot be written, the versions are lost. Used by one thread at a time.
///
/// A flush sees all versions that follow the one it discards. A merge does not, because earlier jobs have moved some of
/// them to history, so a value may have been overwritten long before the version that hides it in the merge. The writer
/// looks that up where it matters: for samples, and for values that may have been forgotten.
final class HistoryWriter {
    /// What a job has discarded.
    struct Output {
        /// Nil if the versions were lost.
        var table: TableMetadata?
        /// As in ``HistoryTable``.
        var first = LogIndex.max
        var until: LogIndex = 0
        var samples: [HistorySample] = []
        /// Versions that only earlier states need were left out.
        var oldest: LogIndex = 0
    }

    /// What a writer knows during one slice of its job.
    struct Slice {
        /// No earlier state is read any more.
        var oldest: LogIndex
        /// How much the table may grow.
        var maxGrowth: UInt64
        /// Nil for a flush.
        var lookup: VersionLookup?
        /// A version before this index is written only if the ``lookup`` shows that the oldest state needs it.
        var checkedBefore: LogIndex
        /// No history table has a value that a tombstone up to this index hides.
        var tombstoneFloor: LogIndex
    }

    private let storage: TableStorage
    private(set) var isAbandoned: Bool = false
    @exclusivity(unchecked) private var slice: Slice
    /// The size up to which the table may grow during this slice.
    @exclusivity(unchecked) private var diskLimit: UInt64 = 0
    @exclusivity(unchecked) private var table: NewTable?
    @exclusivity(unchecked) private var output = Output()
    @exclusivity(unchecked) private var sampler: HistorySampler

    /// - Parameter maxBytes: the size limit of history. The table may exceed it, and is then pruned.
    init(_ storage: TableStorage, maxBytes: UInt64) {
        self.storage = storage
        sampler = HistorySampler(maxBytes: maxBytes)
        slice = Slice(oldest: 0, maxGrowth: 0, checkedBefore: 0, tombstoneFloor: 0)
    }

    var fileBytes: UInt64 { table?.writer.fileBytes ?? 0 }
    /// No earlier state is read any more. It rises if the versions of later states fill the size limit.
    var oldest: LogIndex { output.oldest }

    /// Must be called before each slice's versions are added, and ``endSlice()`` after them.
    func begin(_ slice: Slice) {
        self.slice = slice
        output.oldest = max(output.oldest, slice.oldest)
        diskLimit = fileBytes + min(slice.maxGrowth, .max - fileBytes)
    }

    func endSlice() {
        slice.lookup = nil
    }

    /// Adds a version that was overwritten or deleted no later than at `newer`.
    @inline(__always)
    func add(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, hiddenBy newer: LogIndex) {
        let index = InternalKey.index(key)
        // Of several operations in one entry, only the last was ever visible.
        guard newer > oldest, newer > index, key[0] == KeySpace.user.rawValue else { return }
        // In a flush, `newer` is exact, so the version is known to be visible in the oldest state or a later one.
        let isFlush = slice.lookup == nil
        var first = isFlush ? max(index, oldest) : index
        if index < slice.checkedBefore, let isHidden = isHiddenInOldestState(key) {
            if isHidden { return }
            first = oldest
        }
        let sampledBytes = write(key, value, first: first, until: newer)
        guard sampledBytes > 0 else { return }
        // A sample is only an estimate, so `newer` serves if the lookup fails.
        var hiddenAt = newer
        if let next = try? slice.lookup?.nextIndex(after: key) { hiddenAt = min(newer, next) }
        addSample(until: hiddenAt, bytes: sampledBytes)
    }

    /// Adds a tombstone that no later version hides. It may still hide a value in an earlier history table.
    func addTombstone(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        let index = InternalKey.index(key)
        guard index > slice.tombstoneFloor, key[0] == KeySpace.user.rawValue else { return }
        let sampledBytes = write(key, value, first: index, until: index)
        if sampledBytes > 0 { addSample(until: index, bytes: sampledBytes) }
    }

    /// Adds a version of another history table, whose samples the caller keeps.
    func copy(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, until: LogIndex) {
        _ = write(key, value, first: InternalKey.index(key), until: until)
    }

    /// Whether a newer version hides this one already in the oldest state; nil if that is unknown. The version is then
    /// kept, and the next pruning decides.
    private func isHiddenInOldestState(_ key: UnsafeRawBufferPointer) -> Bool? {
        guard let lookup = slice.lookup else { return nil }
        do throws(StorageError) {
            let newest = try lookup.newestIndex(of: key, upTo: oldest) ?? 0
            return newest > InternalKey.index(key)
        } catch {
            return nil
        }
    }

    private func addSample(until: LogIndex, bytes: UInt64) {
        guard let cutoff = sampler.add(HistorySample(until: until, bytes: bytes)) else { return }
        output.oldest = max(output.oldest, cutoff)
    }

    /// - Returns: the bytes that the version stands for if it is picked as a sample, and otherwise 0.
    private func write(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, first: LogIndex, until: LogIndex)
        -> UInt64
    {
        output.first = min(output.first, first)
        output.until = max(output.until, until)
        if diskLimit == 0 { abandon() }
        guard !isAbandoned else { return 0 }
        do throws(StorageError) {
            let table = if let table { table } else { try storage.create(isHistory: true) }
            self.table = table
            try table.writer.add(key, value)
            if table.writer.fileBytes > diskLimit { abandon() }
        } catch {
            abandon()
        }
        return sampler.count(bytes: UInt64(key.count + value.count) + TableProperties.entryBytes)
    }

    /// - Returns: nil if nothing was added. The table's directory entry is not durable yet.
    func finish() -> Output? {
        guard output.until > 0 else { return nil }
        guard let finished = try? table?.writer.finish() else {
            abandon()
            return output
        }
        table = nil
        output.table = finished
        output.samples = sampler.samples(ofFileBytes: finished.fileBytes)
        return output
    }

    /// Removes the table, and writes no more.
    func abandon() {
        if let table = table.take() { storage.discard(table.number) }
        isAbandoned = true
    }
}

/// Picks the versions of a new history table that become its samples. A version's chance grows with its size.
struct HistorySampler {
    /// With this many samples in the size limit, an estimate for three quarters of it is off by about 4 % at worst.
    private static let samplesPerLimit: UInt64 = 1_024

    private let maxBytes: UInt64
    /// One byte is picked in each stretch of this length, at random, so that no pattern of keys can bias the result.
    private let stretchBytes: UInt64
    private var random = SplitMix64(seed: 0)
    private var addedBytes: UInt64 = 0
    private var finishedStretches: UInt64 = 0
    private var pickedByte: UInt64
    private var samples: [HistorySample] = []

    /// - Parameter maxBytes: the size limit of history.
    init(maxBytes: UInt64) {
        self.maxBytes = maxBytes
        stretchBytes = max(1, maxBytes / Self.samplesPerLimit)
        pickedByte = random.next() % stretchBytes
    }

    /// Counts a version.
    ///
    /// - Returns: the bytes that it stands for if it is picked, and otherwise 0.
    @inline(__always)
    mutating func count(bytes: UInt64) -> UInt64 {
        addedBytes += bytes
        var represented: UInt64 = 0
        while pickedByte < addedBytes {
            represented += stretchBytes
            finishedStretches += 1
            pickedByte = finishedStretches * stretchBytes + random.next() % stretchBytes
        }
        return represented
    }

    /// Records the sample of a version that ``count(bytes:)`` has picked.
    ///
    /// - Returns: an index, if the states before it no longer fit in the size limit. Their samples are then removed,
    ///   which bounds the memory for a table of any size.
    mutating func add(_ sample: HistorySample) -> LogIndex? {
        samples.append(sample)
        // Finding the oldest state sorts the samples, so it waits until about half of them can be removed.
        guard samples.count >= 2 * Self.samplesPerLimit else { return nil }
        guard let oldest = samples.oldestState(fittingIn: maxBytes) else { return nil }
        samples.removeAll { $0.until <= oldest }
        return oldest
    }

    /// The samples of the finished table. They share the space of its index and filter, but count as uncompressed.
    func samples(ofFileBytes fileBytes: UInt64) -> [HistorySample] {
        let overhead = max(1, Double(fileBytes) / Double(addedBytes))
        return samples.map { HistorySample(until: $0.until, bytes: UInt64(Double($0.bytes) * overhead)) }
    }
}
