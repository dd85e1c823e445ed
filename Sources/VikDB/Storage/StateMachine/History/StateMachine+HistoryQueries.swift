import VikPlatform
import VikWire

/// Executes queries about earlier states. Safe on any thread, and may block.
extension StateMachine {
    /// - Parameter oldest: earlier states count as gone.
    func read(_ query: HistoryQuery, in view: EngineView, oldest: LogIndex, isStale: Bool, now: UnixTime?)
        throws(StorageError) -> HistoryResult
    {
        let points = PointResolver(
            view: view, oldest: oldest, isStale: isStale, rejectsFuture: query.origin != .etcd, now: now)
        let index: LogIndex
        switch try points.resolve(query.point ?? .index(view.index)) {
        case .success(let resolved): index = resolved
        case .failure(let result): return result
        }
        switch query.subject {
        case .get(let key): return .found(.value(try view.value(of: key, at: index)), index: index)
        case .range(let range):
            var page = try view.page(range, at: index)
            if query.origin == .scan, index < view.index { try view.updateExpiries(of: &page.items) }
            return .found(.page(page), index: index)
        case .versions(let versions):
            var page = VersionPage(try points.extent(), since: nil)
            if let required = versions.oldest, required < page.extent.oldest { return .gone(page.extent) }
            if let point = versions.since {
                switch try points.resolve(point) {
                case .success(let since) where since > index && versions.isPeriod:
                    // A clock was set back in between. An empty page would claim that nothing has changed.
                    return try points.ambiguity(between: [index, since])
                case .success(let since): page.since = min(since, index)
                case .failure(let result): return result
                }
            }
            page = try VersionScan.fill(page, versions, through: index, from: view)
            try addTimesAndNames(to: &page, view)
            return .found(.versions(page), index: index)
        }
    }

    static func historyExtent(in view: EngineView, oldest: LogIndex) throws(StorageError) -> HistoryExtent {
        var timeline = try HistoryTimeline(view)
        return try timeline.extent(oldest: oldest)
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
