import Glibc

/// Walks the entries of one data or index block. Owns the memory in which it assembles keys; used by one thread.
///
/// The entries were checked when the block was read, so no step can fail.
package struct BlockCursor: ~Copyable {
    /// The maximum number of entries kept for moving backwards. It exceeds the restart interval of new tables.
    private static let maxPreviousEntries = 32
    private static let minKeyCapacity = 128

    /// Keeps `bytes` alive. Steps do not use it, because retaining it costs more than a step.
    private var block: Block?
    private var bytes: UnsafeRawPointer
    private var restartCount = 0
    /// Offset at which the entries end.
    private var limit = 0
    private var nextOffset = 0
    /// Where keys are assembled. Allocated for the first key that shares bytes; index blocks have none.
    private var keyStorage: UnsafeMutableRawPointer?
    private var keyCapacity = 0
    /// The entries from offset `previousStart` up to, but not including, the entry that ends at `previousEnd`.
    private var previousEntries = PreviousEntries()
    private var previousStart = 0
    private var previousEnd = 0
    package private(set) var isValid = false
    package private(set) var key = UnsafeRawBufferPointer(start: nil, count: 0)
    package private(set) var value = UnsafeRawBufferPointer(start: nil, count: 0)

    package init() {
        // Never read: a cursor without a block has no entries.
        bytes = UnsafeRawPointer(bitPattern: 1)!
    }

    deinit {
        free(keyStorage)
    }

    package mutating func open(_ block: Block) {
        precondition(block.restartCount > 0, "a block's entries are checked before they are read")
        open(block, entriesEnd: block.entriesEnd)
    }

    /// Opens entries that have been checked as part of another block, for moving forwards only. The first has a whole
    /// key.
    mutating func open(withoutRestarts entries: Block) {
        open(entries, entriesEnd: entries.bytes.count)
    }

    @inline(__always)
    private mutating func open(_ block: Block, entriesEnd: Int) {
        isValid = false
        bytes = block.bytes.baseAddress!
        restartCount = block.restartCount
        limit = entriesEnd
        nextOffset = 0
        // No entry ends at 0, so the entries kept from another block are ignored.
        previousEnd = 0
        self.block = block
    }

    package mutating func seekToFirst() {
        nextOffset = 0
        next()
    }

    package mutating func next() {
        guard nextOffset < limit else {
            isValid = false
            return
        }
        read(at: nextOffset, EntryHeader(bytes + nextOffset), sharingWith: key.baseAddress)
    }

    /// Moves to the entry at `offset`.
    ///
    /// - Parameter previous: begins with the bytes that the key shares. Not used if it shares none.
    @inline(__always)
    private mutating func read(at offset: Int, _ header: EntryHeader, sharingWith previous: UnsafeRawPointer?) {
        let unshared = bytes + offset + EntryHeader.encodedBytes
        if header.shared == 0 {
            key = UnsafeRawBufferPointer(start: unshared, count: header.unshared)
        } else {
            if header.keyLength > keyCapacity {
                growKey(to: header.keyLength, keeping: header.shared, of: previous!)
            } else if previous != UnsafeRawPointer(keyStorage) {
                memcpy(keyStorage!, previous!, header.shared)
            }
            memcpy(keyStorage! + header.shared, unshared, header.unshared)
            key = UnsafeRawBufferPointer(start: keyStorage, count: header.keyLength)
        }
        value = UnsafeRawBufferPointer(start: unshared + header.unshared, count: header.valueLength)
        nextOffset = offset + EntryHeader.encodedBytes + header.unshared + header.valueLength
        isValid = true
    }

    private mutating func growKey(to length: Int, keeping shared: Int, of previous: UnsafeRawPointer) {
        let capacity = max(2 * length, Self.minKeyCapacity)
        // malloc is faster than Swift's aligned allocation.
        let larger = malloc(capacity)!
        memcpy(larger, previous, shared)
        free(keyStorage)
        keyStorage = larger
        keyCapacity = capacity
    }
}

// MARK: - Searching

extension BlockCursor {
    /// Moves to the first entry whose key is not less than `target`, which must not be the cursor's own ``key``: other
    /// keys may be assembled in that memory.
    package mutating func seek(_ target: UnsafeRawBufferPointer) {
        precondition(restartCount > 0, "a cursor is opened before it moves")
        var low = 0
        var high = restartCount - 1
        while low < high {
            let middle = (low + high + 1) / 2
            if InternalKey.compare(restartKey(middle), target) < 0 {
                low = middle
            } else {
                high = middle - 1
            }
        }
        scan(from: block!.restartOffset(low), for: target)
    }

    /// Moves to the last entry whose key is less than `target`.
    package mutating func seek(before target: UnsafeRawBufferPointer) {
        seek(target)
        if isValid { previous() } else { seekToLast() }
    }

    private func restartKey(_ restart: Int) -> UnsafeRawBufferPointer {
        let entry = bytes + block!.restartOffset(restart)
        return UnsafeRawBufferPointer(start: entry + EntryHeader.encodedBytes, count: EntryHeader(entry).unshared)
    }

    /// Moves to the first entry whose key is not less than `target`, beginning at the restart at offset `start`.
    ///
    /// This assembles no keys. `matched` is how many bytes the stem of `target` has in common with the previous entry.
    /// That entry is less than `target`, so after these bytes it either ends or has a smaller byte. An entry that
    /// shares more bytes with it has the same smaller byte, and is less too. Any other entry shares only bytes that
    /// match `target`, so just the rest of its key is compared.
    private mutating func scan(from start: Int, for target: UnsafeRawBufferPointer) {
        let targetStem = target.count - InternalKey.trailerBytes
        let targetBytes = target.baseAddress!
        var offset = start
        var matched = 0
        // Whether the stem of the previous entry, which is at `before`, ends with the bytes that match.
        var isPrefix = false
        var before = start
        while offset < limit {
            let header = EntryHeader(bytes + offset)
            let unshared = bytes + offset + EntryHeader.encodedBytes
            if header.shared > matched {
                // The shared bytes may belong to the trailer of the previous key, and not to its stem.
                if isPrefix { return scanSlowly(from: before, for: target) }
            } else {
                let stem = header.unshared - InternalKey.trailerBytes
                let rest = targetStem - header.shared
                // In a sorted table no stem ends within the shared bytes. If one does, compare whole keys instead.
                if stem < 0 { return scanSlowly(from: offset, for: target) }
                let common = InternalKey.sharedBytes(unshared, targetBytes + header.shared, atMost: min(stem, rest))
                let isLess: Bool
                if common < stem && common < rest {
                    isLess =
                        unshared.load(fromByteOffset: common, as: UInt8.self)
                        < targetBytes.load(fromByteOffset: header.shared + common, as: UInt8.self)
                } else if stem != rest {
                    isLess = stem < rest
                } else {
                    isLess = InternalKey.compareTrailers(unshared + stem, targetBytes + targetStem) < 0
                }
                guard isLess else { return read(at: offset, header, sharingWith: targetBytes) }
                matched = header.shared + common
                isPrefix = common == stem
                before = offset
            }
            offset += EntryHeader.encodedBytes + header.unshared + header.valueLength
        }
        nextOffset = limit
        isValid = false
    }

    /// Like ``scan(from:for:)``, but compares whole keys. The entry at `start` must share only bytes that `target` has
    /// too.
    private mutating func scanSlowly(from start: Int, for target: UnsafeRawBufferPointer) {
        read(at: start, EntryHeader(bytes + start), sharingWith: target.baseAddress!)
        while isValid && InternalKey.compare(key, target) < 0 { next() }
    }
}

// MARK: - Moving backwards

extension BlockCursor {
    package mutating func seekToLast() {
        collect(endingAt: limit)
    }

    /// Moves to the previous entry. Its key depends on all entries since the restart, so these are read together and
    /// kept for the next steps.
    package mutating func previous() {
        if previousEnd != nextOffset { collect(endingAt: nextOffset) }
        if let entry = previousEntries.pop() {
            key = entry.key
            value = entry.value
            nextOffset = entry.end
            previousEnd = entry.end
        } else if previousStart > 0 {
            collect(endingAt: previousStart)
        } else {
            isValid = false
        }
    }

    /// Moves to the entry that ends at offset `end`, and keeps the entries between its restart and itself.
    private mutating func collect(endingAt end: Int) {
        guard let block else { preconditionFailure("a cursor is opened before it moves") }
        var low = 0
        var high = restartCount - 1
        while low < high {
            let middle = (low + high + 1) / 2
            if block.restartOffset(middle) < end { low = middle } else { high = middle - 1 }
        }
        previousEntries.removeAll()
        previousStart = block.restartOffset(low)
        nextOffset = previousStart
        while true {
            let start = nextOffset
            next()
            guard nextOffset < end else { break }
            if previousEntries.count == Self.maxPreviousEntries {
                previousEntries.removeAll()
                previousStart = start
            }
            previousEntries.push(key, value, end: nextOffset)
        }
        previousEnd = end
    }
}

/// A stack of the entries before a ``BlockCursor``, with their whole keys, for moving backwards. Owns copies of the
/// keys; values stay in the block.
struct PreviousEntries: ~Copyable {
    struct Entry {
        var key: UnsafeRawBufferPointer
        var value: UnsafeRawBufferPointer
        /// Offset at which the entry ends in the block.
        var end: Int
    }

    /// An entry whose key is in `keys`.
    private struct Place {
        var keyOffset: Int
        var keyCount: Int
        var value: UnsafeRawBufferPointer
        var end: Int
    }

    private var places: [Place] = []
    private var keys: UnsafeMutableRawPointer?
    private var capacity = 0
    private var used = 0

    deinit {
        keys?.deallocate()
    }

    var count: Int { places.count }

    mutating func push(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, end: Int) {
        if used + key.count > capacity { grow(toHold: used + key.count) }
        memcpy(keys! + used, key.baseAddress!, key.count)
        places.append(Place(keyOffset: used, keyCount: key.count, value: value, end: end))
        used += key.count
    }

    /// Removes and returns the last entry; nil if there is none. Its key is valid until the next ``push(_:_:end:)``.
    mutating func pop() -> Entry? {
        guard let place = places.popLast() else { return nil }
        used = place.keyOffset
        return Entry(
            key: UnsafeRawBufferPointer(start: keys! + place.keyOffset, count: place.keyCount), value: place.value,
            end: place.end)
    }

    mutating func removeAll() {
        places.removeAll(keepingCapacity: true)
        used = 0
    }

    private mutating func grow(toHold count: Int) {
        let larger = UnsafeMutableRawPointer.allocate(byteCount: max(2 * count, 1_024), alignment: 8)
        if let keys {
            memcpy(larger, keys, used)
            keys.deallocate()
        }
        keys = larger
        capacity = max(2 * count, 1_024)
    }
}
