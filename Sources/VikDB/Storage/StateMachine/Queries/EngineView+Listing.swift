import VikPlatform
import VikWire

/// Lists the initial state for watchers.
extension EngineView {
    /// A page ends after this many steps. One step is a seek, or skips up to `skippedPerStep` deleted keys.
    private static let maxSteps = 256
    private static let skippedPerStep = 64

    package func page(_ query: ListingQuery) throws(StorageError) -> ListingPage {
        var page = try storedPage(query)
        try makeExpiriesRelative(&page.items)
        return page
    }

    private func storedPage(_ query: ListingQuery) throws(StorageError) -> ListingPage {
        var page = ListingPage()
        var cursor = cursor(pausingAfter: Self.skippedPerStep)
        var bytesLeft = query.maxBytes
        var stepsLeft = Self.maxSteps
        var start = query.position?.key
        var offset = query.position?.valueOffset ?? 0
        for range in (query.position?.range ?? 0)..<query.ranges.count {
            let end = query.ranges[range].end
            try cursor.seek(.user, start ?? query.ranges[range].start)
            start = nil
            stepsLeft -= 1
            while cursor.isValid || cursor.isPaused, cursor.stem[0] == KeySpace.user.rawValue {
                let key = [UInt8](cursor.userKey)
                guard end.isEmpty || key.precedes(end) else { break }
                guard bytesLeft > 0, stepsLeft > 0 else {
                    return page.ending(ListingPosition(index: index, range: range, key: key))
                }
                if cursor.isPaused {
                    stepsLeft -= 1
                    try cursor.resume(over: gaps)
                    continue
                }
                bytesLeft -= key.count + ListingPage.itemOverhead
                let rest = cursor.value.dropFirst(query.isKeysOnly ? .max : offset)
                // A value is split only at multiples of three bytes, so that its pieces concatenate in Base64.
                let groups: Int = max(bytesLeft, 0) / 3 + 1
                let piece = rest.prefix(groups * 3)
                page.items.append(cursor.item(value: [UInt8](piece)))
                guard piece.count == rest.count else {
                    return page.ending(
                        ListingPosition(index: index, range: range, key: key, valueOffset: offset + piece.count))
                }
                bytesLeft -= piece.count
                offset = 0
                try cursor.next()
            }
            if stepsLeft <= 0, range + 1 < query.ranges.count {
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
