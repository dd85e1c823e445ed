import VikWire

/// Lists the initial state for watchers.
extension EngineView {
    /// A page ends after this many steps. One step is a seek, or skips up to `skippedPerStep` deleted keys.
    private static let maxSteps = 256
    private static let skippedPerStep = 64

    /// The same memtables and tables, as of another index up to which they hold all entries.
    func view(at index: LogIndex) -> EngineView {
        EngineView(index: index, state: state, gaps: KeyGaps())
    }

    /// Whether both views retain the same memtables and tables.
    func sharesStorage(with other: EngineView) -> Bool {
        state.active === other.state.active && state.version === other.state.version
            && state.sealed.count == other.state.sealed.count
    }

    func page(_ query: ListingQuery) throws(StorageError) -> ListingPage {
        var page = try storedPage(query)
        try makeExpiriesRelative(&page.items)
        return page
    }

    private func storedPage(_ query: ListingQuery) throws(StorageError) -> ListingPage {
        var page = ListingPage()
        var cursor = cursor(pausingAfter: Self.skippedPerStep)
        var (room, steps) = (query.maxBytes, Self.maxSteps)
        var (start, offset) = (query.position?.key, query.position?.valueOffset ?? 0)
        for range in (query.position?.range ?? 0)..<query.ranges.count {
            let end = query.ranges[range].end
            try cursor.seek(.user, start ?? query.ranges[range].start)
            (start, steps) = (nil, steps - 1)
            while cursor.isValid || cursor.isPaused, cursor.stem[0] == KeySpace.user.rawValue {
                let key = [UInt8](cursor.userKey)
                guard end.isEmpty || key.precedes(end) else { break }
                guard room > 0, steps > 0 else {
                    return page.ending(ListingPosition(index: index, range: range, key: key))
                }
                if cursor.isPaused {
                    steps -= 1
                    try cursor.resume(over: gaps)
                    continue
                }
                room -= key.count + ListingPage.itemOverhead
                let rest = cursor.value.dropFirst(query.isKeysOnly ? .max : offset)
                let piece = rest.prefix((max(room, 0) / 3 + 1) * 3)
                page.items.append(cursor.item(value: [UInt8](piece)))
                guard piece.count == rest.count else {
                    return page.ending(
                        ListingPosition(index: index, range: range, key: key, valueOffset: offset + piece.count))
                }
                (room, offset) = (room - piece.count, 0)
                try cursor.next()
            }
            if steps <= 0, range + 1 < query.ranges.count {
                return page.ending(
                    ListingPosition(index: index, range: range + 1, key: query.ranges[range + 1].start))
            }
        }
        return page
    }
}

extension ListingPage {
    fileprivate func ending(_ next: ListingPosition) -> ListingPage {
        var page = self
        page.next = next
        return page
    }
}
