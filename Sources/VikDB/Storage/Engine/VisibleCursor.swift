import Glibc
import VikPlatform
import VikWire

/// Walks the keys that exist at one log index (`DBIter` in LevelDB). For each key it yields the newest version within
/// the bound, unless that is a tombstone. It stops after the last user key. Used by one thread.
package struct VisibleCursor: ~Copyable {
    /// After this many steps within one key, a seek skips its other versions.
    private static let maxStepsPerKey = 8

    private let merge: MergeCursor
    private let bound: LogIndex
    /// How many old versions and tombstones the cursor steps over before it pauses.
    private let maxSkipped: Int
    /// Since the last ascending seek or rewind; a descending seek does not reset it.
    private(set) var skipped = 0
    private let stemStorage = UnsafeMutableRawPointer.allocate(byteCount: InternalKey.maxBytes, alignment: 8)
    /// The stem of the last key looked at. Further versions of it are older, and hidden.
    private var seen: UnsafeRawBufferPointer
    private var isReversed = false
    /// When moving backwards, the oldest version of a key comes first. The newest is known only once the merge has
    /// moved past the key, so the cursor returns copies. The copied key is in `stemStorage`.
    private var heldKey = UnsafeRawBufferPointer(start: nil, count: 0)
    private var heldValue = UnsafeRawBufferPointer(start: nil, count: 0)
    private var heldValueStorage: UnsafeMutableRawBufferPointer?

    package private(set) var isValid = false
    /// The cursor has stepped over `maxSkipped` entries. The next page begins at `stem`, or ends before it when moving
    /// backwards.
    private(set) var isPaused = false

    init(_ merge: MergeCursor, bound: LogIndex, maxSkipped: Int) {
        self.merge = merge
        self.bound = bound
        self.maxSkipped = maxSkipped
        seen = UnsafeRawBufferPointer(start: stemStorage, count: 0)
    }

    deinit {
        stemStorage.deallocate()
        heldValueStorage?.deallocate()
    }

    package var key: UnsafeRawBufferPointer { isReversed ? heldKey : merge.key }
    /// The key without its space.
    package var userKey: UnsafeRawBufferPointer { InternalKey.userKey(key) }
    var stem: UnsafeRawBufferPointer { InternalKey.stem(key) }
    /// The value as stored, including its head if it has one.
    var storedValue: UnsafeRawBufferPointer { isReversed ? heldValue : merge.value }
    /// The value as the client wrote it.
    package var value: UnsafeRawBufferPointer {
        InternalKey.hasHead(key) ? ValueHead.value(of: storedValue) : storedValue
    }
    var index: LogIndex { InternalKey.index(key) }

    /// The current user key, with this much of its value.
    func item(value: [UInt8]) -> RangePage.Item {
        let head = InternalKey.hasHead(key) ? ValueHead(of: storedValue) : nil
        return RangePage.Item(
            key: [UInt8](userKey), value: value, version: head?.version ?? index,
            metadata: head?.metadata)
    }

    /// Moves to the first key at or after `key`.
    package mutating func seek(_ space: KeySpace, _ key: UnsafeRawBufferPointer) throws(StorageError) {
        let target = SearchKey(space, key, bound: bound)
        try merge.seek(target.bytes)
        isReversed = false
        isPaused = false
        skipped = 0
        seen = UnsafeRawBufferPointer(start: stemStorage, count: 0)
        try settle()
    }

    /// Moves to the first key at or after `key`, given as an array.
    mutating func seek(_ space: KeySpace, _ key: [UInt8]) throws(StorageError) {
        try key.span.withUnsafeBytes { key throws(StorageError) in try seek(space, key) }
    }

    /// Resumes a paused forward scan until the next pause. If the cursor is in a known gap, it jumps to the gap's end.
    mutating func resume(over gaps: KeyGaps) throws(StorageError) {
        skipped = 0
        isPaused = false
        guard let end = gaps.end(around: userKey) else { return try settle() }
        // An empty end means that nothing follows, so the cursor stays invalid.
        if !end.isEmpty { try seek(.user, end) }
    }

    package mutating func next() throws(StorageError) {
        if isReversed {
            let target = SearchKey(stem: seen, bound: 0)
            try merge.seek(target.bytes)
            isReversed = false
        } else {
            try merge.skipOlderVersions()
        }
        try settle()
    }

    private mutating func settle() throws(StorageError) {
        var stepsInKey = 0
        while merge.isValid {
            let key = merge.key
            guard key[0] < KeySpace.firstLocal.rawValue else { break }
            let stem = InternalKey.stem(key)
            let isOlderVersion = !seen.isEmpty && InternalKey.compareStems(stem, seen) == 0
            if !isOlderVersion && skipped >= maxSkipped {
                isPaused = true
                isValid = false
                return
            }
            let isNotYetVisible = InternalKey.index(key) > bound
            if !isOlderVersion && !isNotYetVisible {
                memcpy(stemStorage, stem.baseAddress!, stem.count)
                seen = UnsafeRawBufferPointer(start: stemStorage, count: stem.count)
                stepsInKey = 0
                if !InternalKey.isDelete(key) {
                    isValid = true
                    return
                }
            }
            skipped += 1
            stepsInKey += 1
            if stepsInKey <= Self.maxStepsPerKey {
                if isNotYetVisible { try merge.next() } else { try merge.skipOlderVersions() }
            } else {
                // A seek costs more than a step, but a key may have any number of versions.
                let target = SearchKey(stem: stem, bound: isOlderVersion ? 0 : bound)
                try merge.seek(target.bytes)
                stepsInKey = 0
            }
        }
        isValid = false
    }
}

// MARK: - Moving backwards

extension VisibleCursor {
    /// Moves to the last key before `key`, which may be in the previous space.
    package mutating func seek(_ space: KeySpace, before key: UnsafeRawBufferPointer) throws(StorageError) {
        let target = SearchKey(space, key, bound: .max)
        try merge.seek(before: target.bytes)
        isReversed = true
        try settleBackward()
    }

    /// Moves to the last key.
    package mutating func seekToLast() throws(StorageError) {
        try seek(.firstLocal, before: UnsafeRawBufferPointer(start: nil, count: 0))
    }

    /// Returns ``skipped``, and counts from zero again.
    mutating func takeSkipped() -> Int { exchange(&skipped, with: 0) }

    /// Resumes a paused backward scan until the next pause. If the cursor is in a known gap, it jumps to its start.
    mutating func resumeBackward(over gaps: KeyGaps) throws(StorageError) {
        skipped = 0
        isPaused = false
        guard let start = gaps.start(around: userKey) else { return try settleBackward() }
        try start.span.withUnsafeBytes { start throws(StorageError) in try seek(.user, before: start) }
    }

    package mutating func previous() throws(StorageError) {
        if !isReversed {
            let target = SearchKey(stem: stem, bound: .max)
            try merge.seek(before: target.bytes)
            isReversed = true
        }
        try settleBackward()
    }

    /// Finds the next live key. `merge` must be at the oldest version of a key not yet visited, or exhausted.
    private mutating func settleBackward() throws(StorageError) {
        isValid = false
        while merge.isValid && !isValid {
            guard skipped < maxSkipped else {
                isPaused = true
                return
            }
            isValid = try takeKey()
        }
    }

    /// Copies the newest version of a key within the bound, and moves the merge past all of the key's versions.
    ///
    /// - Returns: whether the key exists.
    private mutating func takeKey() throws(StorageError) -> Bool {
        holdKey()
        var exists = false
        var steps = 0
        repeat {
            if steps == Self.maxStepsPerKey {
                // As in ``settle()``: seeks cost more than a step, but a key may have any number of versions.
                let newest = SearchKey(stem: seen, bound: bound)
                try merge.seek(newest.bytes)
                if isAtSeen { exists = holdIfVisible() ?? exists }
                let first = SearchKey(stem: seen, bound: .max)
                try merge.seek(before: first.bytes)
                break
            }
            exists = holdIfVisible() ?? exists
            steps += 1
            try merge.previous()
        } while isAtSeen
        skipped += exists ? steps - 1 : steps
        return exists
    }

    private var isAtSeen: Bool {
        merge.isValid && InternalKey.compareStems(InternalKey.stem(merge.key), seen) == 0
    }

    /// Copies the version that `merge` is positioned at.
    ///
    /// - Returns: false if it is a tombstone; nil if it is not visible.
    private mutating func holdIfVisible() -> Bool? {
        let key = merge.key
        guard InternalKey.index(key) <= bound else { return nil }
        guard !InternalKey.isDelete(key) else { return false }
        holdKey()
        let value = merge.value
        if value.count > (heldValueStorage?.count ?? 0) {
            heldValueStorage?.deallocate()
            heldValueStorage = .allocate(byteCount: 2 * value.count, alignment: 8)
        }
        if let storage = heldValueStorage { storage.copyMemory(from: value) }
        heldValue = UnsafeRawBufferPointer(start: heldValueStorage?.baseAddress, count: value.count)
        return true
    }

    private mutating func holdKey() {
        let key = merge.key
        memcpy(stemStorage, key.baseAddress!, key.count)
        heldKey = UnsafeRawBufferPointer(start: stemStorage, count: key.count)
        seen = InternalKey.stem(heldKey)
    }
}
