import DequeModule
import NIOCore
import VikWire

/// RaftCore's summary of the log: the term of every index, the newest entries themselves, and how much is durable.
///
/// Terms are kept as runs, so the summary stays small however long the log is. The shell reads entries older than the
/// cache back from disk. Invariant: `baseIndex <= stable <= emitted <= lastIndex`.
struct RaftLog {
    /// Index and term of the entry before the first one that this log holds; 0, 0 for a log that starts at 1.
    private(set) var baseIndex: LogIndex
    private(set) var baseTerm: Term
    /// Invariant: they cover the log from `baseIndex + 1` on; index and term both ascend.
    private var runs: [TermRun]
    private(set) var lastIndex: LogIndex

    private struct Cached {
        let entry: Entry
        /// Bytes of all entries ever cached up to and including this one; differences give the size of any range.
        let endOffset: UInt64
        /// The same for the memory that they hold, but without this one.
        let memoryOffset: UInt64
    }

    /// The memory of an entry besides its bytes. The cache may have twice as many slots as entries.
    private static let slotBytes = UInt64(2 * MemoryLayout<Cached>.stride)
    /// The memory of a buffer besides its capacity: its object, and the allocator's headers.
    private static let bufferBytes: Int = 128
    /// No receive buffer is larger. The spare pages of a larger buffer are never written, so they take no memory.
    private static let maxSpareBytes: Int = 256 << 10

    private var cache: Deque<Cached> = []
    /// Index of the first cached entry; `lastIndex + 1` when the cache is empty. Invariant: `baseIndex < cacheStart <=
    /// stable + 1`, so that what is not durable is always cached.
    private(set) var cacheStart: LogIndex
    /// Bytes of all entries ever cached, and the memory that they have held.
    private var cachedEnd: UInt64 = 0
    private var memoryEnd: UInt64 = 0

    /// Everything up to here was handed to the log store.
    private(set) var emitted: LogIndex
    /// Everything up to here is durable.
    private(set) var stable: LogIndex

    init(baseIndex: LogIndex, baseTerm: Term, lastIndex: LogIndex, runs: [TermRun]) {
        precondition(lastIndex >= baseIndex && (runs.isEmpty == (lastIndex == baseIndex)), "log bounds and runs agree")
        self.baseIndex = baseIndex
        self.baseTerm = baseTerm
        self.runs = runs
        self.lastIndex = lastIndex
        self.cacheStart = lastIndex + 1
        self.emitted = lastIndex
        self.stable = lastIndex
    }

    var lastTerm: Term { runs.last?.term ?? baseTerm }
    var firstIndex: LogIndex { baseIndex + 1 }
    var hasUnemitted: Bool { emitted < lastIndex }

    /// The term of the entry at `index`; nil if it is beyond the end of the log or has been discarded.
    func term(at index: LogIndex) -> Term? {
        if index == baseIndex { return baseTerm }
        guard index > baseIndex, index <= lastIndex else { return nil }
        return runs[runIndex(of: index)].term
    }

    /// The run that holds `index`, which must be in the log.
    private func runIndex(of index: LogIndex) -> Int { max(runs.partitioningIndex { $0.firstIndex > index } - 1, 0) }

    /// Whether a log that ends with `index` and `term` is at least as up to date as this one (Raft §5.4.1).
    func isUpToDate(index: LogIndex, term: Term) -> Bool {
        term > lastTerm || (term == lastTerm && index >= lastIndex)
    }

    /// The last position at or before `index` whose term is at most `term`, which is the latest point where two logs
    /// can agree. This finds the retry position in one step per term instead of one per entry (Raft §5.3, end).
    func lastPossibleMatch(index: LogIndex, term: Term) -> (index: LogIndex, term: Term) {
        let start = min(index, lastIndex)
        guard start > baseIndex else { return start == baseIndex ? (baseIndex, baseTerm) : (0, 0) }
        var run = runIndex(of: start)
        if runs[run].term <= term { return (start, runs[run].term) }
        while run > 0 {
            let end = runs[run].firstIndex - 1
            run -= 1
            if runs[run].term <= term { return (end, runs[run].term) }
        }
        return (baseIndex, baseTerm)
    }

    /// Appends entries that directly follow the last one, and that are slices of one buffer.
    mutating func append(_ entries: some Collection<Entry>) {
        guard let buffer = entries.first?.bytes else { return }
        let isBufferCounted = cache.last?.entry.bytes.storageID == buffer.storageID
        let start = cachedEnd
        for entry in entries {
            precondition(entry.index == lastIndex + 1, "entries are consecutive")
            precondition(entry.term >= lastTerm, "terms in a log never decrease")
            if entry.term != lastTerm || runs.isEmpty {
                runs.append(TermRun(firstIndex: entry.index, term: entry.term))
            }
            let size = UInt64(entry.bytes.readableBytes)
            cachedEnd += size
            cache.append(Cached(entry: entry, endOffset: cachedEnd, memoryOffset: memoryEnd))
            memoryEnd += size + Self.slotBytes
            lastIndex = entry.index
        }
        guard !isBufferCounted else { return }
        // A small entry that arrives alone keeps many times its size alive.
        let spareBytes = max(buffer.storageCapacity - Int(cachedEnd - start), 0)
        memoryEnd += UInt64(Self.bufferBytes + min(spareBytes, Self.maxSpareBytes))
    }

    /// Drops `index` and all after it; they were never committed.
    mutating func truncate(from index: LogIndex) {
        precondition(index > baseIndex && index <= lastIndex, "truncation stays inside the log")
        if index <= cacheStart {
            cache.removeAll(keepingCapacity: true)
            cacheStart = index
        } else {
            memoryEnd = cache[Int(index - cacheStart)].memoryOffset
            cache.removeLast(Int(lastIndex - index) + 1)
            cachedEnd = cache.last?.endOffset ?? cachedEnd
        }
        lastIndex = index - 1
        while let run = runs.last, run.firstIndex > lastIndex { runs.removeLast() }
        emitted = min(emitted, lastIndex)
        stable = min(stable, lastIndex)
    }

    /// Forgets `index` and everything before it, which the log store no longer has.
    mutating func discard(through index: LogIndex) {
        guard index > baseIndex else { return }
        precondition(index <= stable, "only what is durable is discarded")
        let term = term(at: index)!
        while runs.count > 1, runs[1].firstIndex <= index + 1 { runs.removeFirst() }
        if index == lastIndex { runs.removeAll() } else { runs[0].firstIndex = max(runs[0].firstIndex, index + 1) }
        if cacheStart <= index {
            let dropped = min(cache.count, Int(index - cacheStart) + 1)
            cache.removeFirst(dropped)
            cacheStart = index + 1
        }
        baseIndex = index
        baseTerm = term
    }

    /// Entries that the log store was given and has not written will be handed out again.
    mutating func takeBackUnstable() {
        emitted = stable
    }

    /// The entries that the log store has not been given yet; marks them as given.
    mutating func takeUnemitted() -> [Entry] {
        defer { emitted = lastIndex }
        return cachedEntries(from: emitted + 1, count: Int(lastIndex - emitted))
    }

    mutating func markStable(through index: LogIndex) {
        stable = max(stable, min(index, lastIndex))
    }

    /// Entries from `first` through at most `last`, limited to about `maxBytes` but including at least one entry; nil
    /// if `first` is no longer cached.
    func entries(from first: LogIndex, through last: LogIndex, maxBytes: Int, maxCount: Int) -> [Entry]? {
        guard first >= cacheStart else { return nil }
        var end = first
        var bytes = 0
        while end <= min(last, lastIndex), end - first < UInt64(maxCount) {
            let size = cache[Int(end - cacheStart)].entry.bytes.readableBytes
            if end > first && bytes + size > maxBytes { break }
            bytes += size
            end += 1
        }
        return cachedEntries(from: first, count: Int(end - first))
    }

    private func cachedEntries(from first: LogIndex, count: Int) -> [Entry] {
        let start = Int(first - cacheStart)
        return cache[start..<start + count].map(\.entry)
    }

    /// Bytes of the cached entries after `index`.
    func cachedBytes(after index: LogIndex) -> Int {
        let start = max(index + 1, cacheStart)
        guard start <= lastIndex else { return 0 }
        let first = cache[Int(start - cacheStart)]
        return Int(cachedEnd - first.endOffset) + first.entry.bytes.readableBytes
    }

    /// Drops the oldest cached entries until they hold at most `budget` bytes of memory, but none after `pinned`.
    mutating func trimCache(to budget: Int, notAfter pinned: LogIndex) {
        let limit = min(pinned, stable)
        var dropped = 0
        while dropped < cache.count, cacheStart + dropped <= limit {
            if memoryEnd - cache[dropped].memoryOffset <= UInt64(budget) { break }
            dropped += 1
        }
        guard dropped > 0 else { return }
        cache.removeFirst(dropped)
        cacheStart += dropped
    }

    /// The first violated invariant, as a formula; nil if all hold.
    func violatedInvariant() -> String? {
        firstViolated([
            (
                "baseIndex <= stable <= emitted <= lastIndex",
                baseIndex <= stable && stable <= emitted && emitted <= lastIndex
            ),
            ("baseIndex < cacheStart <= stable + 1", baseIndex < cacheStart && cacheStart <= stable + 1),
            ("the cache ends with the log", cacheStart + cache.count == lastIndex + 1),
            ("cachedEnd is the end of the cache", cache.last.map { $0.endOffset == cachedEnd } ?? true),
            ("the runs cover the log", (runs.first?.firstIndex ?? lastIndex + 1) == baseIndex + 1),
            ("runs begin in the log", runs.last?.firstIndex ?? 0 <= lastIndex),
            (
                "index and term of the runs ascend",
                runs.map(\.firstIndex).isStrictlyAscending && ([baseTerm] + runs.map(\.term)).isAscending
            ),
        ])
    }
}

extension ByteBuffer {
    /// The same for all slices of one buffer.
    fileprivate var storageID: ObjectIdentifier {
        withUnsafeReadableBytesWithStorageManagement { _, storage in ObjectIdentifier(storage.takeUnretainedValue()) }
    }
}
