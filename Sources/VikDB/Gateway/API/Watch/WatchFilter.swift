import VikWire

/// The keys that a watcher wants.
struct WatchFilter {
    /// Disjoint, and in ascending order.
    let ranges: [KeyRange]
    /// What the ``FilterIndex`` lists for the ranges: single keys, and prefixes.
    let terms: [KeyRange]
    /// The memory for what the client has named. A dialect keeps each of its ranges, even if they overlap.
    let bytes: Int

    /// Two arrays, their places in the lists, and an entry of the index.
    private static let bytesPerRange: Int = 256

    private static func bytes(of ranges: [KeyRange]) -> Int {
        ranges.reduce(0) { $0 + $1.start.count + $1.end.count + bytesPerRange }
    }

    /// - Parameter wanted: ranges that may overlap, but must not be empty.
    init(_ wanted: [KeyRange]) {
        var merged: [KeyRange] = []
        for range in wanted.sorted(by: { $0.start.precedes($1.start) }) {
            guard let last = merged.last, last.contains(range.start) else {
                merged.append(range)
                continue
            }
            // An empty end means that a range has no upper bound.
            guard !last.end.isEmpty else { continue }
            if range.end.isEmpty || last.end.precedes(range.end) { merged[merged.count - 1].end = range.end }
        }
        ranges = merged
        bytes = Self.bytes(of: wanted)
        terms = merged.map(Self.term(covering:))
    }

    /// The range itself if it is one key or one prefix, and otherwise the prefix that its bounds share.
    private static func term(covering range: KeyRange) -> KeyRange {
        let isOneKey = range.end == range.start + [0]
        if isOneKey || range == KeyRange(prefix: range.start) { return range }
        let shared = zip(range.start, range.end).prefix { $0 == $1 }
        return KeyRange(prefix: shared.map(\.0))
    }

    /// With neither prefixes nor keys, all keys match.
    init(prefixes: [[UInt8]] = [], keys: [[UInt8]] = []) {
        let prefixes = prefixes.isEmpty && keys.isEmpty ? [[]] : prefixes
        var all: [KeyRange] = prefixes.map { KeyRange(prefix: $0) }
        all += keys.map { KeyRange(start: $0, end: $0 + [0]) }
        all.sort { left, right in
            guard left.start == right.start else { return left.start.lexicographicallyPrecedes(right.start) }
            // A prefix sorts before the key with the same bytes, which it covers.
            return !left.isSingleKey && right.isSingleKey
        }
        // Keys and prefixes never overlap in part, so one that starts inside the previous one is redundant.
        var disjoint: [KeyRange] = []
        for range in all {
            if let last = disjoint.last, last.end.isEmpty || range.start.lexicographicallyPrecedes(last.end) {
                continue
            }
            disjoint.append(range)
        }
        ranges = disjoint
        bytes = Self.bytes(of: disjoint)
        terms = disjoint
    }
}

extension KeyRange {
    /// For a term of a ``WatchFilter``: the end of a prefix is never longer than the prefix.
    var isSingleKey: Bool { end.count > start.count }
}
