import VikWire

/// Reads one page of a ``/VikWire/VersionQuery``.
struct VersionScan {
    /// The most work for one page, in steps of the cursor.
    private static let maxSteps = 20_000
    private static let stepsPerSeek = 8
    /// Reading or comparing this many bytes of values costs as much as a step.
    private static let bytesPerStep = 512

    private let query: VersionQuery
    private let cursor: MergeCursor
    /// The changes after the first of these states count, up to the last. Of the versions up to the first, only the
    /// newest is reliable, because those in between may be gone.
    private let states: ClosedRange<LogIndex>
    private var page: VersionPage
    private var bytes: Int = 0
    private var steps: Int = 0

    /// - Parameter page: an empty page, with the index that the query's `since` stands for.
    static func fill(_ page: VersionPage, _ query: VersionQuery, through last: LogIndex, from view: EngineView)
        throws(StorageError) -> VersionPage
    {
        let states = min(page.since ?? page.extent.oldest, last)...last
        var scan = VersionScan(
            query: query, cursor: try view.versions(of: query.keys, in: states), states: states, page: page)
        try scan.run()
        return scan.page
    }

    private mutating func run() throws(StorageError) {
        try seek(query.keys.start, bound: .max)
        while cursor.isValid, cursor.key[0] == KeySpace.user.rawValue {
            let key = [UInt8](InternalKey.userKey(cursor.key))
            guard query.keys.end.isEmpty || key.precedes(query.keys.end) else { return }
            guard hasRoom else {
                page.next = VersionPage.Position(key: key)
                return
            }
            switch query.selection {
            case .all: try listChanges(of: key, from: key == query.keys.start ? query.from : nil)
            case .deleted: try listIfDeleted(key)
            case .differences: try listIfDifferent(key)
            }
            guard page.next == nil else { return }
            _ = try move(within: key, to: 0)
        }
    }

    private var hasRoom: Bool { page.items.count < query.limit && bytes < query.maxBytes && steps < Self.maxSteps }

    private mutating func listChanges(of key: [UInt8], from: LogIndex?) throws(StorageError) {
        var hasVersion = try move(within: key, to: min(states.upperBound, max(from ?? .max, states.lowerBound)))
        // History has shrunk since the previous page, which ended after everything that is left.
        if hasVersion, index > from ?? .max { return }
        while hasVersion, index > states.lowerBound || page.since == nil {
            let (written, isLast) = (index, index <= states.lowerBound)
            guard hasRoom || written == from else {
                page.next = VersionPage.Position(key: key, from: written)
                return
            }
            if isLast {
                if !InternalKey.isDelete(cursor.key) { add(key, try put(of: key, withValue: !query.isKeysOnly)) }
                return
            }
            let change = try version(withValue: !query.isKeysOnly)
            hasVersion = try move(within: key, to: written - 1)
            let isChange =
                change.value == nil ? hasVersion && !InternalKey.isDelete(cursor.key) : change.version == written
            if isChange { add(key, change) }
        }
    }

    private mutating func listIfDeleted(_ key: [UInt8]) throws(StorageError) {
        guard try move(within: key, to: states.upperBound), InternalKey.isDelete(cursor.key) else { return }
        if let deletion = try deletion(of: key) { add(key, deletion) }
    }

    private mutating func listIfDifferent(_ key: [UInt8]) throws(StorageError) {
        guard try move(within: key, to: states.upperBound), index > states.lowerBound else { return }
        let isDeleted = InternalKey.isDelete(cursor.key)
        guard var change = isDeleted ? try deletion(of: key) : try put(of: key, withValue: true) else { return }
        // It was only touched.
        guard change.version > states.lowerBound else { return }
        let existed = try move(within: key, to: states.lowerBound) && !InternalKey.isDelete(cursor.key)
        var before = existed ? try put(of: key, withValue: true) : nil
        steps += ((change.value?.count ?? 0) + (before?.value?.count ?? 0)) / Self.bytesPerStep
        guard change.value != before?.value else { return }
        if query.isKeysOnly {
            change.value?.removeAll()
            before?.value?.removeAll()
        }
        add(key, change, before: before)
    }

    /// The put at the cursor. A touch stands for the put that it has extended, so the cursor moves on to that one.
    private mutating func put(of key: [UInt8], withValue: Bool) throws(StorageError) -> KeyVersion {
        var put = try version(withValue: withValue)
        guard put.version < index else { return put }
        let hasOriginal = try move(within: key, to: put.version) && index == put.version
        put.author = hasOriginal ? try version(withValue: false).author : nil
        return put
    }

    /// The first of the deletes at the cursor, since the others found nothing to delete. The cursor moves on to the put
    /// before it.
    ///
    /// - Returns: nil if there is no such put, or it was deleted before the first state.
    private mutating func deletion(of key: [UInt8]) throws(StorageError) -> KeyVersion? {
        var deletion: KeyVersion?
        // A key that is deleted again and again counts as deleted by the last request that this page can afford.
        while InternalKey.isDelete(cursor.key), deletion == nil || steps < 2 * Self.maxSteps {
            guard index > states.lowerBound else { return nil }
            deletion = try version(withValue: false)
            guard try move(within: key, to: index - 1) else { return nil }
        }
        return deletion
    }

    // MARK: The cursor

    private var index: LogIndex { InternalKey.index(cursor.key) }

    private func version(withValue: Bool) throws(StorageError) -> KeyVersion {
        guard let version = KeyVersion(cursor.key, cursor.value, atMost: withValue ? .max : 0) else {
            throw .damagedRecord("a key's metadata")
        }
        return version
    }

    /// Moves forwards to the newest version of `key` up to `bound`.
    ///
    /// - Returns: false if there is none. The cursor is then at the next key.
    private mutating func move(within key: [UInt8], to bound: LogIndex) throws(StorageError) -> Bool {
        for _ in 0..<Self.stepsPerSeek {
            guard isAt(key), index > bound else { return isAt(key) }
            steps += 1 + cursor.value.count / Self.bytesPerStep
            try cursor.next()
        }
        try seek(key, bound: bound)
        return isAt(key)
    }

    private func isAt(_ key: [UInt8]) -> Bool {
        cursor.isValid && cursor.key[0] == KeySpace.user.rawValue
            && key.withUnsafeBytes { InternalKey.compareUserKeys(InternalKey.userKey(cursor.key), $0) == 0 }
    }

    private mutating func seek(_ key: [UInt8], bound: LogIndex) throws(StorageError) {
        let target = SearchKey(.user, key, bound: min(bound, WireLimits.maxIndex))
        try cursor.seek(target.bytes)
        steps += 4 * Self.stepsPerSeek + (cursor.isValid ? cursor.value.count / Self.bytesPerStep : 0)
    }

    private mutating func add(_ key: [UInt8], _ change: KeyVersion, before: KeyVersion? = nil) {
        page.items.append(VersionPage.Item(key: key, change, before: before))
        bytes += key.count + (change.value?.count ?? 0) + (before?.value?.count ?? 0)
    }
}
