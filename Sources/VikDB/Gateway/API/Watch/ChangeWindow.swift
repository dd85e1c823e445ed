import Glibc
import NIOCore
import VikWire

/// The changes of consecutive log entries, shared by all watchers that need them. Bound to one event loop.
package final class ChangeWindow {
    /// It covers the entries after `start`, up to and including `through`.
    let start: LogIndex
    let through: LogIndex
    let bytes: Int
    /// In log order, each with the index of its entry.
    let changes: [Change]
    let indexes: [LogIndex]
    /// Set if it was read for one watcher, and has only that one's changes, with their previous versions.
    let hasPrevious: Bool
    /// The positions in ``changes``, ordered by key.
    private lazy var byKey: [Int] = changes.indices.sorted { left, right in
        changes[right].key.withUnsafeReadableBytes { Self.precedes(changes[left].key, $0) }
    }

    package init(_ batch: ChangeBatch, after start: LogIndex, hasPrevious: Bool = false) {
        self.hasPrevious = hasPrevious
        self.start = start
        through = batch.through
        bytes = batch.bytes
        changes = batch.entries.flatMap(\.changes)
        indexes = batch.entries.flatMap { repeatElement($0.index, count: $0.changes.count) }
    }

    /// Whether a watcher that has seen everything up to `position` continues in this window.
    func continues(_ position: LogIndex) -> Bool { start <= position && position < through }

    /// The position of the first change of an entry after `index`.
    func firstChange(after index: LogIndex) -> Int { indexes.partitioningIndex { $0 > index } }

    /// The positions, from `first` on, of the changes that `filter` wants. Searches whichever side is larger for the
    /// items of the other.
    ///
    /// - Parameter comparisons: incremented by an estimate of the work.
    func matches(_ filter: WatchFilter, from first: Int, comparisons: inout Int) -> [Int] {
        let (ranges, count) = (filter.ranges, changes.count - first)
        // Sorting pays only if the filter is much smaller than the window.
        guard ranges.count * 16 < count, ranges.first != KeyRange(prefix: []) else {
            comparisons += count * Self.depth(ranges.count)
            return (first..<changes.count).filter { position in
                let key = changes[position].key
                let range = ranges.partitioningIndex { $0.end.isEmpty || Self.precedes(key, $0.end) }
                return range < ranges.count && !Self.precedes(key, ranges[range].start)
            }
        }
        var matches: [Int] = []
        for range in ranges {
            let low = byKey.partitioningIndex { !Self.precedes(changes[$0].key, range.start) }
            let high = byKey.partitioningIndex { !range.end.isEmpty && !Self.precedes(changes[$0].key, range.end) }
            matches += byKey[low..<high].lazy.filter { $0 >= first }
            comparisons += 2 * Self.depth(changes.count) + high - low
        }
        return matches.sorted()
    }

    /// The steps of a binary search.
    private static func depth(_ count: Int) -> Int { Int.bitWidth - count.leadingZeroBitCount }

    static func precedes(_ key: ByteBuffer, _ bound: [UInt8]) -> Bool {
        bound.withUnsafeBytes { precedes(key, $0) }
    }

    private static func precedes(_ key: ByteBuffer, _ bound: UnsafeRawBufferPointer) -> Bool {
        key.withUnsafeReadableBytes { key in
            guard let left = key.baseAddress, let right = bound.baseAddress else { return key.count < bound.count }
            let order = memcmp(left, right, min(key.count, bound.count))
            return order == 0 ? key.count < bound.count : order < 0
        }
    }
}

/// The windows that were read most recently, for watchers whose sockets were busy then. A watcher never retains a
/// window, so one that has stopped reading costs no memory here: it reads the log again when it continues.
struct WindowCache {
    private static let maxCount = 64
    /// A window of this size takes a watcher many parts, so a stream of small ones must not displace it.
    private static let largeBytes = 1 << 20

    private let maxBytes: Int
    /// The most recently used is last.
    private var entries: [(window: ChangeWindow, owner: UInt64?, usedAt: GatewayInstant)] = []
    private(set) var bytes = 0

    /// - Parameter maxBytes: the newest window is kept even if it is larger.
    init(maxBytes: Int) {
        self.maxBytes = maxBytes
    }

    /// - Parameter owner: the only watcher that may use the window; nil for all.
    mutating func insert(_ window: ChangeWindow, for owner: UInt64? = nil, at now: GatewayInstant) {
        entries.append((window, owner, now))
        bytes += window.bytes
        if entries.count > Self.maxCount { evict(at: entries.firstIndex { $0.window.bytes < Self.largeBytes } ?? 0) }
        while bytes > maxBytes, entries.count > 1 { evict(at: 0) }
    }

    /// Prefers the watcher's own window.
    mutating func window(after position: LogIndex, for watcher: UInt64? = nil, at now: GatewayInstant) -> ChangeWindow?
    {
        func place(of owner: UInt64?) -> Int? {
            entries.lastIndex { $0.owner == owner && $0.window.continues(position) }
        }
        guard let place = watcher.flatMap(place) ?? place(of: nil) else { return nil }
        let entry = entries.remove(at: place)
        entries.append((entry.window, entry.owner, now))
        return entry.window
    }

    mutating func evict(unusedSince tick: GatewayInstant) {
        while let oldest = entries.first, oldest.usedAt < tick { evict(at: 0) }
    }

    private mutating func evict(at position: Int) {
        bytes -= entries.remove(at: position).window.bytes
    }
}
