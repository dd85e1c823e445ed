import VikPlatform
import VikWire

/// Reads one page of a ``/VikWire/VersionQuery``.
struct VersionScan {
    /// The most work for one page, in steps of the cursor.
    private static let maxSteps = 20_000
    /// A move to another version tries this many steps before it seeks.
    private static let stepsBeforeSeek: Int = 8
    /// What a seek counts towards ``maxSteps``. It repositions the cursor of every table.
    private static let stepsPerSeek: Int = 32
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
        let first = page.since ?? page.extent.oldest
        let states = min(first, last)...last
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
            guard canContinue else {
                page.next = VersionPage.Position(key: key)
                return
            }
            switch query.selection {
            case .all:
                let continuesPreviousPage = key == query.keys.start
                try listChanges(of: key, from: continuesPreviousPage ? query.from : nil)
            case .deleted: try listIfDeleted(key)
            case .differences: try listIfDifferent(key)
            }
            guard page.next == nil else { return }
            // No version has the index 0, so this moves to the next key.
            _ = try move(within: key, to: 0)
        }
    }

    private var canContinue: Bool { page.items.count < query.limit && bytes < query.maxBytes && steps < Self.maxSteps }

    /// Adds the puts and deletes of `key`, newest first, and sets the page's `next` if they do not all fit.
    ///
    /// - Parameter from: the version at which the previous page ended, if that was within this key.
    private mutating func listChanges(of key: [UInt8], from: LogIndex?) throws(StorageError) {
        var newest = states.upperBound
        if let from { newest = min(newest, max(from, states.lowerBound)) }
        var hasVersion = try move(within: key, to: newest)
        // History has shrunk since the previous page, which ended after everything that is left.
        if hasVersion, let from, index > from { return }
        let includesOldestState = page.since == nil
        while hasVersion, index > states.lowerBound || includesOldestState {
            let written = index
            let isLast = index <= states.lowerBound
            guard canContinue || written == from else {
                page.next = VersionPage.Position(key: key, from: written)
                return
            }
            if isLast {
                if !InternalKey.isDelete(cursor.key) { add(key, try put(of: key, withValue: !query.isKeysOnly)) }
                return
            }
            var change = try version(withValue: !query.isKeysOnly)
            hasVersion = try move(within: key, to: written - 1)
            let existed = hasVersion && !InternalKey.isDelete(cursor.key)
            // A touch keeps the version of an earlier put.
            let isTouch = change.version != written
            if change.value == nil {
                // Deleting a missing key changes nothing.
                if existed { add(key, change) }
            } else if !isTouch {
                add(key, change)
            } else if query.includesLifetimes, existed, change.hasOtherLifetime(than: try version(withValue: false)) {
                change.touched = written
                add(key, change)
            }
        }
    }

    /// Adds the deletion of `key`, if it is deleted in the last state.
    private mutating func listIfDeleted(_ key: [UInt8]) throws(StorageError) {
        guard try move(within: key, to: states.upperBound), InternalKey.isDelete(cursor.key) else { return }
        if let deletion = try deletion(of: key) { add(key, deletion) }
    }

    /// Adds the last change of `key`, if its value differs between the first and the last state.
    private mutating func listIfDifferent(_ key: [UInt8]) throws(StorageError) {
        guard try move(within: key, to: states.upperBound), index > states.lowerBound else { return }
        let isDeleted = InternalKey.isDelete(cursor.key)
        guard var change = isDeleted ? try deletion(of: key) : try lastPut(of: key) else { return }
        let existed = try move(within: key, to: states.lowerBound) && !InternalKey.isDelete(cursor.key)
        var before = existed ? try put(of: key, withValue: true) : nil
        steps += Self.valueBytes(change, before) / Self.bytesPerStep
        let hasOtherLifetime = before.map(change.hasOtherLifetime) ?? false
        guard change.value != before?.value || (query.includesLifetimes && hasOtherLifetime) else { return }
        if query.isKeysOnly {
            change.value?.removeAll()
            before?.value?.removeAll()
        }
        add(key, change, before: before)
    }

    /// If the key was only touched since the first state, this is that touch, or nil if it does not count.
    private mutating func lastPut(of key: [UInt8]) throws(StorageError) -> KeyVersion? {
        if try version(withValue: false).version > states.lowerBound { return try put(of: key, withValue: true) }
        guard query.includesLifetimes else { return nil }
        var touch = try version(withValue: true)
        touch.touched = index
        return touch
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
        for _ in 0..<Self.stepsBeforeSeek {
            guard isAt(key), index > bound else { return isAt(key) }
            steps += 1 + cursor.value.count / Self.bytesPerStep
            try cursor.next()
        }
        try seek(key, bound: bound)
        return isAt(key)
    }

    /// Whether the cursor is at any version of the user key `key`.
    private func isAt(_ key: [UInt8]) -> Bool {
        cursor.isValid && cursor.key[0] == KeySpace.user.rawValue
            && key.withUnsafeBytes { InternalKey.compareUserKeys(InternalKey.userKey(cursor.key), $0) == 0 }
    }

    private mutating func seek(_ key: [UInt8], bound: LogIndex) throws(StorageError) {
        let target = SearchKey(.user, key, bound: min(bound, WireLimits.maxIndex))
        try cursor.seek(target.bytes)
        steps += Self.stepsPerSeek
        if cursor.isValid { steps += cursor.value.count / Self.bytesPerStep }
    }

    private mutating func add(_ key: [UInt8], _ change: KeyVersion, before: KeyVersion? = nil) {
        page.items.append(VersionPage.Item(key: key, change, before: before))
        bytes += key.count + Self.valueBytes(change, before)
    }

    private static func valueBytes(_ change: KeyVersion, _ before: KeyVersion?) -> Int {
        let newBytes: Int = change.value?.count ?? 0
        let oldBytes: Int = before?.value?.count ?? 0
        return newBytes + oldBytes
    }
}

extension KeyVersion {
    /// A renewal does not count, since it loses nothing and there are many.
    fileprivate func hasOtherLifetime(than earlier: KeyVersion) -> Bool {
        if case .at(let deadline) = expiration, case .at(let former) = earlier.expiration { return deadline < former }
        return (expiration == nil) != (earlier.expiration == nil)
    }
}
