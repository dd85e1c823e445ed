import Synchronization
import VikPlatform
import VikWire

/// Executes queries about earlier states. Safe on any thread, and may block.
extension Engine {
    /// - Parameters:
    ///   - floor: earlier states count as gone for this query.
    ///   - isStale: whether the view may lack acknowledged writes.
    /// - Throws: ``StorageError`` if a live table cannot be read. A damaged history table is dropped.
    package func execute(_ query: HistoryQuery, in view: EngineView, floor: LogIndex = 0, isStale: Bool = false)
        throws(StorageError) -> HistoryResult
    {
        do throws(StorageError) {
            let oldestAllowed = max(oldestIndex(in: view), floor)
            let wallTime = published.withLock { $0.history.wallTime }
            // The view's own state can always be read, whatever the floor.
            let points = PointResolver(
                view: view, oldest: min(view.index, oldestAllowed), isStale: isStale,
                rejectsFuture: query.reach == .all, now: wallTime)
            return try read(query, view, points)
        } catch {
            guard let table = historyTable(causing: error, in: view) else { throw error }
            if !error.isDamage {
                let hasLastedTooLong = published.withLock { $0.history.noteFailure(error) }
                guard hasLastedTooLong else { return .unreadable(error) }
            }
            noteDamage(error, to: table)
            // The oldest state has moved past that table, so the retry does not read it.
            return try execute(query, in: view, floor: floor, isStale: isStale)
        }
    }

    package func historyExtent(in view: EngineView) throws(StorageError) -> HistoryExtent {
        var timeline = try HistoryTimeline(view)
        return try timeline.extent(oldest: oldestIndex(in: view))
    }

    private func read(_ query: HistoryQuery, _ view: EngineView, _ points: PointResolver) throws(StorageError)
        -> HistoryResult
    {
        let index: LogIndex
        switch try points.resolve(query.point ?? .index(view.index)) {
        case .success(let resolved): index = resolved
        case .failure(let result): return result
        }
        switch query.subject {
        case .get(let key): return .found(.value(try view.value(of: key, at: index)), index: index)
        case .range(let range): return .found(.page(try view.page(range, at: index)), index: index)
        case .versions(let versions):
            var page = VersionPage(try points.extent(), since: nil)
            if let required = versions.oldest, required < page.extent.oldest { return .gone(page.extent) }
            if let point = versions.since {
                switch try points.resolve(point) {
                case .success(let since): page.since = min(since, index)
                case .failure(let result): return result
                }
            }
            page = try VersionScan.fill(page, versions, through: index, from: view)
            try addTimesAndNames(to: &page, view)
            return .found(.versions(page), index: index)
        }
    }

    private func addTimesAndNames(to page: inout VersionPage, _ view: EngineView) throws(StorageError) {
        var timeline = try HistoryTimeline(view)
        // A nil value records that the name is unknown, so that each author is looked up once.
        var names: [TokenID: String?] = [:]
        func describe(_ version: inout KeyVersion) throws(StorageError) {
            version.time = try timeline.label(of: version.touched ?? version.version)?.time
            guard let author = version.author else { return }
            if names[author] == nil {
                var name = tokens.name(of: author)
                if name == nil { name = try view.nameOfDeletedToken(author) }
                names[author] = .some(name)
            }
            version.authorName = names[author] ?? nil
        }
        for position in page.items.indices {
            try describe(&page.items[position].change)
            if var before = page.items[position].before {
                try describe(&before)
                page.items[position].before = before
            }
        }
    }
}
