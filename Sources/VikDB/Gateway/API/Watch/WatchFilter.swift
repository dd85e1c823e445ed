import VikWire

/// The keys that a watcher wants.
struct WatchFilter {
    /// Disjoint, and in ascending order.
    let ranges: [KeyRange]
    /// What the ``FilterIndex`` lists for the ranges: single keys, and prefixes.
    fileprivate let terms: [KeyRange]

    /// Any ranges that are not empty. Each is indexed under the prefix that its keys share.
    init(_ wanted: [KeyRange]) {
        ranges = wanted.sorted { $0.start.precedes($1.start) }.reduce(into: []) { ranges, range in
            guard let last = ranges.last, last.contains(range.start) else { return ranges.append(range) }
            if !last.end.isEmpty, range.end.isEmpty || last.end.precedes(range.end) {
                ranges[ranges.count - 1].end = range.end
            }
        }
        terms = ranges.map { range in
            let isTerm = range.end == range.start + [0] || range == KeyRange(prefix: range.start)
            return isTerm ? range : KeyRange(prefix: zip(range.start, range.end).prefix { $0 == $1 }.map(\.0))
        }
    }

    /// With neither prefixes nor keys, all keys match.
    init(prefixes: [[UInt8]] = [], keys: [[UInt8]] = []) {
        let prefixes = prefixes.isEmpty && keys.isEmpty ? [[]] : prefixes
        // A prefix sorts before the key with the same bytes, which it covers.
        let all = (prefixes.map { KeyRange(prefix: $0) } + keys.map { KeyRange(start: $0, end: $0 + [0]) }).sorted {
            $0.start == $1.start ? !$0.isSingleKey && $1.isSingleKey : $0.start.lexicographicallyPrecedes($1.start)
        }
        ranges = all.reduce(into: []) { ranges, range in
            if let last = ranges.last, last.end.isEmpty || range.start.lexicographicallyPrecedes(last.end) { return }
            ranges.append(range)
        }
        terms = ranges
    }
}

extension KeyRange {
    /// For a term of a ``WatchFilter``: the end of a prefix is never longer than the prefix.
    var isSingleKey: Bool { end.count > start.count }
}

/// Finds the watchers that may want a key, without visiting the others.
///
/// It holds only hashes of the keys and prefixes, so one pass over a key finds all of its prefixes. A collision costs
/// no more than a needless look at the watcher's filter.
struct FilterIndex<Element> {
    private struct Postings {
        /// In ascending order of their ids.
        var entries: [(id: UInt64, element: Element)] = []
        var round: UInt64 = 0
    }

    private var terms: [UInt64: Postings] = [:]
    /// How many of the prefixes have each length.
    private var prefixCounts = [Int](repeating: 0, count: 1)
    private var round: UInt64 = 0

    var count: Int { terms.count }

    /// - Parameter id: higher than all earlier ones.
    mutating func insert(_ element: Element, id: UInt64, _ filter: WatchFilter) {
        for range in filter.terms {
            terms[Self.term(of: range), default: Postings()].entries.append((id, element))
            guard !range.isSingleKey else { continue }
            let length = range.start.count
            if length >= prefixCounts.count { prefixCounts += repeatElement(0, count: length + 1 - prefixCounts.count) }
            prefixCounts[length] += 1
        }
    }

    mutating func remove(id: UInt64, _ filter: WatchFilter) {
        for range in filter.terms {
            let term = Self.term(of: range)
            guard var postings = terms.removeValue(forKey: term) else { continue }
            postings.entries.remove(at: postings.entries.partitioningIndex { $0.id >= id })
            if !postings.entries.isEmpty { terms[term] = postings }
            if !range.isSingleKey { prefixCounts[range.start.count] -= 1 }
        }
    }

    /// From now on, each key and prefix reports its elements once more.
    mutating func beginRound() { round += 1 }

    /// Calls `visit` for the elements of each key and prefix that matches `key` for the first time in this round.
    ///
    /// - Returns: the number of lookups and visits.
    mutating func visit(matching key: UnsafeRawBufferPointer, _ visit: (Element) -> Void) -> Int {
        var (hash, steps) = (FNV1a([]), 0)
        for length in 0...key.count {
            if length < prefixCounts.count, prefixCounts[length] > 0 { steps += report(hash.value, visit) }
            if length < key.count { hash.combine(key[length]) }
        }
        return steps + report(~hash.value, visit)
    }

    private mutating func report(_ term: UInt64, _ visit: (Element) -> Void) -> Int {
        guard let position = terms.index(forKey: term), terms.values[position].round != round else { return 1 }
        terms.values[position].round = round
        for entry in terms.values[position].entries { visit(entry.element) }
        return 1 + terms.values[position].entries.count
    }

    private static func term(of range: KeyRange) -> UInt64 {
        let hash = FNV1a(range.start)
        return range.isSingleKey ? ~hash.value : hash.value
    }
}
