import Synchronization
import VikPlatform
import VikWire

/// Lets reads add to the ``KeyGaps``. Otherwise every read of a queue would step over all the jobs that were consumed.
extension Engine {
    /// The writer's lock is held while the cursor pauses this often.
    private static let pausesPerSlice: Int = 16

    /// Reads a page, and remembers the longest run of deleted keys that it has crossed. Safe on any thread.
    package func page(_ query: RangeQuery, in view: EngineView) throws(StorageError) -> RangePage {
        var finder = GapFinder(query)
        let page: RangePage = try view.page(query, at: nil, &finder)
        var rest: KeyRange? = finder.longestRun
        // A read never waits for the writer. If that is busy, a later read continues.
        while let range = rest {
            rest = writer.withLockIfAvailable { addGap(atStartOf: range, &$0) } ?? nil
        }
        return page
    }

    /// Keys may have been written since the reader's view was opened, so this looks again, while none can be. The
    /// reader has just brought the blocks into memory.
    ///
    /// - Returns: the part of `range` that is left to examine.
    private func addGap(atStartOf range: KeyRange, _ writer: inout Writer) -> KeyRange? {
        // After a failure, the memtable may hold a part of the next entry.
        guard writer.failure == nil, let start = writer.gaps.beginning(of: range.start, to: range.end) else {
            return nil
        }
        let steps: Int = Self.pausesPerSlice * writer.gaps.minSteps
        var cursor: VisibleCursor = view().withoutWaiting.cursor(pausingAfter: steps)
        // The next read meets the same error, if it is one.
        guard (try? cursor.seek(.user, start)) != nil else { return nil }
        let isAtUserKey: Bool = (cursor.isValid || cursor.isPaused) && cursor.stem[0] == KeySpace.user.rawValue
        var end: [UInt8] = isAtUserKey ? [UInt8](cursor.userKey) : range.end
        // A gap that reached beyond the deleted keys would be split by each key that a producer appends.
        if range.end.precedes(end) { end = range.end }
        guard start.precedes(end) else { return nil }
        writer.gaps.noteUse(at: writer.applied.index)
        writer.gaps.insert(from: start, to: end, steps: cursor.skipped)
        if let gaps = writer.gaps.takeChanged() { published.withLock { $0.gaps = gaps } }
        return cursor.isPaused && end != range.end ? KeyRange(start: end, end: range.end) : nil
    }
}
