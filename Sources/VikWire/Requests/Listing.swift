/// The keys in `[start, end)`; an empty `end` means no upper bound.
package struct KeyRange: Equatable, Sendable {
    package var start: [UInt8]
    package var end: [UInt8]

    package init(start: [UInt8], end: [UInt8]) {
        self.start = start
        self.end = end
    }

    /// The keys that begin with `prefix`.
    package init(prefix: [UInt8]) {
        start = prefix
        // The first key beyond the prefix. Trailing 0xFF bytes cannot be incremented, so they are dropped.
        end = prefix
        while end.last == 0xFF { end.removeLast() }
        if !end.isEmpty { end[end.count - 1] += 1 }
    }

    package var isEmpty: Bool { !end.isEmpty && !start.lexicographicallyPrecedes(end) }

    package func contains(_ key: [UInt8]) -> Bool {
        !key.lexicographicallyPrecedes(start) && (end.isEmpty || key.lexicographicallyPrecedes(end))
    }
}

/// Asks for the next page of a listing: the keys of several ranges, all from one state.
package struct ListingQuery: Equatable, Sendable {
    /// Disjoint, and in ascending order.
    package var ranges: [KeyRange]
    package var isKeysOnly: Bool
    /// Nil for the first page, which is read from the current state.
    package var position: ListingPosition?
    /// The approximate size of the page, counting ``ListingPage/itemOverhead`` for each item.
    package var maxBytes: Int

    package init(ranges: [KeyRange], isKeysOnly: Bool, position: ListingPosition?, maxBytes: Int) {
        self.ranges = ranges
        self.isKeysOnly = isKeysOnly
        self.position = position
        self.maxBytes = maxBytes
    }
}

/// Where a listing continues.
package struct ListingPosition: Equatable, Sendable {
    /// Identifies the memtables and tables that the node keeps for the listing, and the index of its state.
    package var pin: UInt64 = 0
    package var index: LogIndex
    /// The position in ``ListingQuery/ranges``, the next key there, and how much of its value was listed already.
    package var range: Int
    package var key: [UInt8]
    package var valueOffset: Int

    package init(index: LogIndex, range: Int, key: [UInt8], valueOffset: Int = 0) {
        self.index = index
        self.range = range
        self.key = key
        self.valueOffset = valueOffset
    }
}

/// A page of a listing. A large value is split across pages, at multiples of three bytes, so that each piece can be
/// encoded in Base64 separately.
package struct ListingPage: Equatable, Sendable {
    /// Allows for the JSON around an item.
    package static let itemOverhead = 112

    package var items: [RangePage.Item] = []
    /// Nil if the listing is complete.
    package var next: ListingPosition?

    package init() {}
}
