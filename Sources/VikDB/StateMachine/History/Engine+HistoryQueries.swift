import VikWire

/// The result of a ``/VikWire/HistoryQuery``.
package enum HistoryResult: Equatable, Sendable {
    /// - index: the state that was read.
    case found(QueryResult, index: LogIndex)
    case gone(HistoryExtent)
}

/// Answers queries about earlier states. Safe on any thread, and may block.
extension Engine {
    /// - Parameter floor: earlier states count as gone for this query.
    /// - Throws: ``StorageError`` if a live table cannot be read. A history table that cannot be read is dropped.
    package func execute(_ query: HistoryQuery, in view: EngineView, floor: LogIndex = 0) throws(StorageError)
        -> HistoryResult
    {
        do throws(StorageError) {
            return try read(query, view, oldest: min(view.index, max(oldestIndex(in: view), floor)))
        } catch  where noteDamage(error, in: view) {
            // The oldest state has moved past that table.
            return try execute(query, in: view, floor: floor)
        }
    }

    package func historyExtent(in view: EngineView) throws(StorageError) -> HistoryExtent {
        var timeline = try HistoryTimeline(view)
        return try timeline.extent(oldest: oldestIndex(in: view))
    }

    private func read(_ query: HistoryQuery, _ view: EngineView, oldest: LogIndex) throws(StorageError) -> HistoryResult
    {
        func resolve(_ point: HistoryPoint) throws(StorageError) -> LogIndex? {
            switch point {
            case .index(let index): return index < oldest ? nil : min(index, view.index)
            case .time(let time):
                var timeline = try HistoryTimeline(view)
                return try timeline.index(at: time).flatMap { $0 < oldest ? nil : $0 }
            }
        }
        func extent() throws(StorageError) -> HistoryExtent {
            var timeline = try HistoryTimeline(view)
            return try timeline.extent(oldest: oldest)
        }
        guard let index = try resolve(query.point ?? .index(view.index)) else { return .gone(try extent()) }
        switch query.subject {
        case .get(let key): return .found(.value(try view.get(key, at: index)), index: index)
        case .range(let range): return .found(.page(try view.page(range, at: index)), index: index)
        case .versions(let versions):
            var page = VersionPage(try extent(), since: nil)
            if let point = versions.since {
                guard let since = try resolve(point) else { return .gone(page.extent) }
                page.since = min(since, index)
            }
            page = try VersionScan.fill(page, versions, through: index, from: view)
            try addTimesAndNames(to: &page, view)
            return .found(.versions(page), index: index)
        }
    }

    private func addTimesAndNames(to page: inout VersionPage, _ view: EngineView) throws(StorageError) {
        var timeline = try HistoryTimeline(view)
        var names: [TokenID: String?] = [:]
        func describe(_ version: inout KeyVersion) throws(StorageError) {
            version.time = try timeline.time(of: version.version)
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
