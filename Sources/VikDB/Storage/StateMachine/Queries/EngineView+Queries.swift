import VikPlatform
import VikWire

/// Clients' reads of keys and ranges, in the present and in the past.
///
/// Each read takes a `point`: nil for the view's own state, or else the index of a state in its history, which must not
/// be before ``Engine/oldestIndex(in:)``. A read at a point also searches the history tables. Its TTLs count from
/// the view's own time, so that a key that is copied from the past does not outlive its original.
extension EngineView {
    /// The maximum number of tombstones and old versions skipped for one page.
    private static let maxSkipped = 100_000
    /// A scan checks for known gaps and the end of its range each time it has skipped this many entries.
    private var skippedAtOnce: Int { min(gaps.minSteps, 1_000) }

    /// Executes a client's query, which sees only the user space.
    ///
    /// - Throws: ``StorageError`` if a table cannot be read or is damaged. This applies to every read.
    package func execute(_ query: Query) throws(StorageError) -> QueryResult {
        switch query {
        case .get(let key):
            return .value(try value(of: key))
        case .range(let range):
            return .page(try page(range))
        case .stateHash:
            return .stateHash(try stateHash())
        case .changes, .changesWithPrevious, .history, .log: preconditionFailure("the shell handles this query")
        case .listing(let listing): return .listing(try page(listing))
        case .pinned(_, let range): return .page(try page(range))
        case .decide(let transaction, let along):
            // The transaction writes nothing, so the cluster's level does not restrict it.
            var evaluation = TransactionEvaluation(state, at: index + 1, .newest, time: try clock().time)
            let decision = try evaluation.decide(transaction, along)
            return .decided(decision, evaluation.results)
        case .lease(let id): return .lease(try lease(id))
        case .leases(let first, let limit):
            let (leases, next) = try leases(from: first, limit: limit)
            return .leases(leases, next: next)
        case .tokens(let first, let limit):
            let (tokens, next) = try tokens(from: first, limit: limit)
            return .tokens(tokens, next: next)
        }
    }

    /// Always inlined, so that a read of the present does not even test `point`.
    @inline(__always)
    func value(of key: [UInt8], at point: LogIndex? = nil) throws(StorageError) -> StoredValue? {
        var value = if let point { try findIncludingHistory(key, at: point) } else { try get(.user, key) }
        if let expiration = value?.expiration, case .at = expiration {
            value?.expiration = expiration.relative(to: try clock().time)
        }
        return value
    }

    package func page(_ query: RangeQuery, at point: LogIndex? = nil) throws(StorageError) -> RangePage {
        var finder = GapFinder(query)
        return try page(query, at: point, &finder)
    }

    func page(_ query: RangeQuery, at point: LogIndex?, _ finder: inout GapFinder) throws(StorageError) -> RangePage {
        let source: EngineView
        let runs: MergeCursor
        if let point {
            source = view(at: point)
            runs = try versions(of: KeyRange(start: query.start, end: query.end), in: point...point)
        } else {
            source = self
            runs = state.cursor()
        }
        var page =
            query.isDescending
            ? try source.descendingPage(query, runs, &finder) : try source.ascendingPage(query, runs, &finder)
        try makeExpiriesRelative(&page.items)
        return page
    }

    /// Replaces deadlines with the time that remains, because clients do not know the cluster's clock.
    func makeExpiriesRelative(_ items: inout [RangePage.Item]) throws(StorageError) {
        let expiring = items.indices.filter { position in
            if case .at = items[position].metadata.expiration { true } else { false }
        }
        guard !expiring.isEmpty else { return }
        let time = try clock().time
        for position in expiring {
            items[position].metadata.expiration = items[position].metadata.expiration?.relative(to: time)
        }
    }

    /// Gives the items of an earlier state the lifetime that their keys have now. A key that was touched or stored
    /// again during a scan would otherwise look expired, although it has been alive throughout.
    func updateExpiries(of items: inout [RangePage.Item]) throws(StorageError) {
        var time: ClusterTime?
        for position in items.indices {
            guard case .after = items[position].metadata.expiration else { continue }
            let target = SearchKey(.user, items[position].key, bound: index, valueBytes: 0)
            guard let current = try state.find(target) else { continue }
            let now = if let time { time } else { try clock().time }
            time = now
            items[position].metadata.expiration = current.expiration?.relative(to: now)
        }
    }

    private func ascendingPage(_ query: RangeQuery, _ runs: MergeCursor, _ finder: inout GapFinder) throws(StorageError)
        -> RangePage
    {
        let pastLast = query.end.isEmpty ? [KeySpace.user.rawValue + 1] : [KeySpace.user.rawValue] + query.end
        var page = PageBuilder(query)
        guard let start = gaps.beginning(of: query.start, to: query.end) else { return page.page }
        var cursor = VisibleCursor(runs, bound: index, maxSkipped: skippedAtOnce)
        var skipsLeft = Self.maxSkipped
        try cursor.seek(.user, start)
        while cursor.isValid || cursor.isPaused {
            let stem = cursor.stem
            guard pastLast.span.withUnsafeBytes({ InternalKey.compareStems(stem, $0) < 0 }) else { break }
            if cursor.isPaused {
                finder.notePause(at: cursor.userKey, found: page.page.count)
                skipsLeft -= max(skippedAtOnce, cursor.skipped)
                guard skipsLeft > 0 else { return page.ending(before: [UInt8](cursor.userKey)) }
                try cursor.resume(over: gaps)
            } else if let subfolder = query.folder?.subfolder(of: cursor.userKey) {
                guard skipsLeft > 0, page.add(subfolder) else { return page.ending(before: [UInt8](cursor.userKey)) }
                let next = KeyRange(prefix: subfolder).end
                guard !next.isEmpty else { break }
                skipsLeft -= cursor.skipped
                try cursor.seek(.user, next)
            } else {
                guard page.add(cursor) else { return page.ending(before: [UInt8](cursor.userKey)) }
                try cursor.next()
            }
        }
        return page.page
    }

    /// `next` is the `end` of the next page.
    private func descendingPage(_ query: RangeQuery, _ runs: MergeCursor, _ finder: inout GapFinder)
        throws(StorageError) -> RangePage
    {
        let first = [KeySpace.user.rawValue] + query.start
        var page = PageBuilder(query)
        var last: [UInt8] = []
        var cursor = VisibleCursor(runs, bound: index, maxSkipped: skippedAtOnce)
        var skipsLeft = Self.maxSkipped
        if query.end.isEmpty {
            try cursor.seekToLast()
        } else {
            try query.end.span.withUnsafeBytes { end throws(StorageError) in try cursor.seek(.user, before: end) }
        }
        while cursor.isValid || cursor.isPaused {
            let stem = cursor.stem
            guard first.span.withUnsafeBytes({ InternalKey.compareStems($0, stem) <= 0 }) else { break }
            if cursor.isPaused {
                finder.notePause(at: cursor.userKey, found: page.page.count)
                skipsLeft -= cursor.skipped
                guard skipsLeft > 0 else { return page.ending(before: [UInt8](cursor.userKey)) }
                try cursor.resumeBackward(over: gaps)
                continue
            }
            if let subfolder = query.folder?.subfolder(of: cursor.userKey) {
                guard page.add(subfolder) else { return page.ending(before: last) }
                last = subfolder
                // Otherwise the cursor could pause before it has left the subfolder.
                skipsLeft -= cursor.takeSkipped()
                guard skipsLeft > 0 else { return page.ending(before: last) }
                try subfolder.span.withUnsafeBytes { key throws(StorageError) in try cursor.seek(.user, before: key) }
                continue
            }
            guard page.add(cursor) else { return page.ending(before: last) }
            last = [UInt8](cursor.userKey)
            try cursor.previous()
        }
        return page.page
    }
}

/// Gathers the items of a page until it is full.
private struct PageBuilder {
    private let query: RangeQuery
    private let isCountOnly: Bool
    private let isKeysOnly: Bool
    private(set) var page = RangePage(items: [], next: nil)
    /// The total size of the keys and values.
    private var bytes = 0

    init(_ query: RangeQuery) {
        self.query = query
        isCountOnly = query.content == .count
        isKeysOnly = query.content == .keys
    }

    /// - Returns: false if the page is full. The first item is added whatever its size.
    mutating func add(_ cursor: borrowing VisibleCursor) -> Bool {
        let isListed = !isCountOnly && page.count < max(query.limit, 1)
        guard isListed else {
            // The key is only counted. This subtracts, because `limit + maxCounted` could overflow.
            guard page.count - query.maxCounted < query.limit else { return false }
            page.count += 1
            if query.measuresSize {
                page.size += cursor.userKey.count + cursor.value.count
                page.keySize += cursor.userKey.count
            }
            return true
        }
        let value = isKeysOnly ? UnsafeRawBufferPointer(start: nil, count: 0) : cursor.value
        let itemBytes = cursor.userKey.count + value.count
        guard page.count == 0 || bytes + itemBytes <= query.maxBytes else { return false }
        page.items.append(cursor.item(value: [UInt8](value)))
        page.count += 1
        bytes += itemBytes
        return true
    }

    /// - Returns: false if the page is full.
    mutating func add(_ subfolder: [UInt8]) -> Bool {
        if page.count > 0 {
            guard page.count < query.limit, bytes + subfolder.count <= query.maxBytes else { return false }
        }
        page.count += 1
        guard !isCountOnly else { return true }
        page.prefixes.append(subfolder)
        bytes += subfolder.count
        return true
    }

    func ending(before next: [UInt8]) -> RangePage {
        var page = page
        page.next = next
        return page
    }
}
