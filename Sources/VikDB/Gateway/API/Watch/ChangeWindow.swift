import Glibc
import NIOCore
import VikWire

/// The changes of consecutive log entries, shared by all watchers that need them. Bound to one event loop.
package final class ChangeWindow {
    /// Searching the window for each range of a filter needs the window sorted. That can pay only if it has this
    /// many times more changes than the filter has ranges.
    private static let minChangesPerRange: Int = 16

    /// The window covers the entries after `start`, up to and including `through`.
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

    /// The comparisons of all matches that went through the changes one by one. Sorting pays only after as many as it
    /// takes itself.
    private var linearComparisons: Int = 0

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
        let ranges = filter.ranges
        let count = changes.count - first
        let isFilterSmall = ranges.count * Self.minChangesPerRange < count
        let isWorthSorting: Bool = linearComparisons >= changes.count * Self.depth(changes.count)
        guard isFilterSmall, isWorthSorting, ranges.first != KeyRange(prefix: []) else {
            comparisons += count * Self.depth(ranges.count)
            linearComparisons += count * Self.depth(ranges.count)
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
