import VikWire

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
        var hash = FNV1a([])
        var steps = 0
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

    /// The hash of a single key is inverted, which tells it from the prefix with the same bytes.
    private static func term(of range: KeyRange) -> UInt64 {
        let hash = FNV1a(range.start)
        return range.isSingleKey ? ~hash.value : hash.value
    }
}
