import Atomics
import Glibc
import Synchronization
import VikWire

/// The newest writes, sorted: a skip list (Pugh, "Skip Lists: A Probabilistic Alternative to Balanced Trees", 1990) in
/// one arena of fixed size, whose nodes refer to each other by 32-bit offsets.
///
/// There is one writer at a time, and any number of readers, which take no lock: a node is complete before a
/// release store links it, and is never changed or moved afterwards. The arena is freed as a whole when the last reader
/// releases the memtable.
///
/// Nodes (``SkipListNodes``) fill the arena from its start and values from its end, so that a search touches fewer
/// pages and cache lines.
///
/// `@unchecked Sendable`: only the writer uses `nodesEnd`, `valuesStart`, `random`, `group`, `isAscending` and `last`;
/// everything else is immutable or atomic.
package final class Memtable: @unchecked Sendable {
    private typealias Place = SkipListNodes.Place

    private static let maxHeight = SkipListNodes.maxHeight
    private static let headerBytes = SkipListNodes.headerBytes
    /// The maximum number of bytes that an operation needs beyond its key and value: header, next offsets, space,
    /// trailer, alignment.
    private static let worstOverhead = headerBytes + 4 * maxHeight + 1 + InternalKey.trailerBytes + 4
    /// Where the first node's next offsets begin.
    private static let firstFree = Int(SkipListNodes.head) + headerBytes
    /// The largest size that 32-bit offsets can address.
    package static let maxCapacity = Int(UInt32.max) & ~7

    private let arena: Arena
    private let pool: ArenaPool?
    private let base: UnsafeMutableRawPointer
    var nodes: SkipListNodes { SkipListNodes(base: base) }
    /// Size of the arena in bytes.
    package let capacity: Int
    /// The free space is between these offsets.
    private var nodesEnd: Int
    private var valuesStart: Int
    /// The state of ``randomHeight()``; any nonzero seed works.
    private var random: UInt64 = 0x9e37_79b9_7f4a_7c15
    /// The nodes that are written but not linked.
    private var group = GroupSearch()
    /// Whether the newest node was linked at the end, in which case the next one probably belongs there too.
    private var isAscending = true
    /// The last node on each level.
    private let last = UnsafeMutablePointer<UInt32>.allocate(capacity: Memtable.maxHeight)
    private let publishedBytes = Atomic<Int>(0)
    private let deletes = Atomic<Int>(0)

    package init(capacity: Int, pool: ArenaPool? = nil) {
        precondition(capacity > Self.firstFree && capacity <= Self.maxCapacity, "the options bound a memtable")
        self.capacity = capacity
        self.pool = pool
        arena = pool?.take(capacity: capacity) ?? Arena(capacity: capacity)
        base = arena.base
        nodesEnd = Self.firstFree
        valuesStart = capacity - 1
        memset(base, 0, Self.firstFree)
        // ``hasMemory(for:)`` relies on both ends being in use.
        base.storeBytes(of: 0, toByteOffset: capacity - 1, as: UInt8.self)
        last.initialize(repeating: SkipListNodes.head, count: Self.maxHeight)
    }

    deinit {
        if let pool { pool.giveBack(arena, wasFilled: isMostlyFull) } else { arena.deallocate() }
        last.deallocate()
    }

    /// Bytes of the arena in use. Safe on any thread.
    package var bytes: Int { publishedBytes.load(ordering: .relaxed) }

    private var isMostlyFull: Bool { bytes > capacity / 4 * 3 }

    /// How many keys have a tombstone as their newest version, the only one that a flush writes. Safe on any thread.
    package var tombstones: Int { deletes.load(ordering: .relaxed) }

    /// The worst-case number of bytes needed for a log entry with this payload size and operation count.
    package static func roomNeeded(payloadBytes: Int, operations: Int) -> Int {
        payloadBytes + operations * worstOverhead
    }

    /// The capacity of a memtable that can hold one entry of `room` bytes.
    package static func capacity(forRoom room: Int) -> Int {
        firstFree + room + 1
    }

    package func hasRoom(for room: Int) -> Bool {
        valuesStart - nodesEnd >= room
    }

    /// Whether the next `room` bytes are in a page that is already in use. Faulting in a new page can be slow.
    func hasMemory(for room: Int) -> Bool {
        hasRoom(for: room) && nodesEnd / Arena.hugePageBytes == (nodesEnd + room) / Arena.hugePageBytes
            && valuesStart / Arena.hugePageBytes == (valuesStart - room) / Arena.hugePageBytes
    }

    /// Call it after the last write. In a reused arena, a view would otherwise pin more memory than ``bytes``.
    package func releaseUnusedPages() {
        arena.releasePages(in: nodesEnd..<valuesStart)
    }

    // MARK: Writing

    /// Adds one version of a key. There must be room, and no other operation may have the same index and ordinal.
    ///
    /// - Parameters:
    ///   - value: nil for a tombstone.
    ///   - index: the log entry that the operation is in.
    ///   - ordinal: the position of the operation in that entry.
    ///   - head: what is stored before the value: a ``ValueHead``, or the author of a tombstone.
    package func insert(
        _ space: KeySpace, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer?, index: LogIndex,
        ordinal: UInt32, head: [UInt8] = []
    ) {
        stage(space, key, value, index: index, ordinal: ordinal, head: head)
        linkStaged()
    }

    /// Like ``insert(_:_:_:index:ordinal:head:)``, but readers may not see the version before ``linkStaged()``. That
    /// is faster for several keys.
    package func stage(
        _ space: KeySpace, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer?, index: LogIndex,
        ordinal: UInt32, head: [UInt8] = []
    ) {
        let height = randomHeight()
        let node = nodesEnd + 4 * height
        let keyLength = 1 + key.count + InternalKey.trailerBytes
        let valueLength = head.count + (value?.count ?? 0)
        let end = (node + Self.headerBytes + keyLength + 3) & ~3
        let valueOffset = valuesStart - valueLength
        precondition(end <= valueOffset, "the writer asked for room first")
        let target = base + node
        target.storeBytes(of: UInt32(keyLength), as: UInt32.self)
        target.storeBytes(of: UInt32(valueLength), toByteOffset: 4, as: UInt32.self)
        target.storeBytes(of: UInt32(valueOffset), toByteOffset: 8, as: UInt32.self)
        nodes.setOldestVersion(of: UInt32(node), to: UInt32(node))
        InternalKey.write(
            to: target + Self.headerBytes, space: space, key: key, index: index, ordinal: ordinal,
            kind: value == nil ? .delete : head.isEmpty ? .put : .putWithHead)
        if !head.isEmpty { memcpy(base + valueOffset, head, head.count) }
        if let source = value?.baseAddress { memcpy(base + valueOffset + head.count, source, valueLength - head.count) }
        nodesEnd = end
        valuesStart = valueOffset
        publishedBytes.store(end + capacity - 1 - valueOffset, ordering: .relaxed)
        if group.count == 0, isAscending || space == .effects, belongsAtEnd(UInt32(node)) {
            for level in 0..<height { link(UInt32(node), level, Place(before: last[level], after: 0)) }
            return countTombstones(adding: UInt32(node), over: nil)
        }
        group.add(UInt32(node), height: height)
        if group.count == GroupSearch.capacity { linkStaged() }
    }

    /// Makes all staged versions visible.
    package func linkStaged() {
        guard group.count > 0 else { return }
        group.finish(in: nodes) { node, height, places in
            // Other nodes of the group may have been linked into a place since it was found.
            let key = nodes.key(of: node)
            let lowest: Place = nodes.place(of: key, on: 0, within: places[0])
            let previous: UInt32? = isVersion(lowest.after, of: key) ? lowest.after : nil
            if let previous { nodes.setOldestVersion(of: node, to: nodes.oldestVersion(of: previous)) }
            link(node, 0, lowest)
            for level in 1..<height { link(node, level, nodes.place(of: key, on: level, within: places[level])) }
            isAscending = last[0] == node
            countTombstones(adding: node, over: previous)
        }
    }

    private func belongsAtEnd(_ node: UInt32) -> Bool {
        last[0] == SkipListNodes.head || InternalKey.compare(nodes.key(of: last[0]), nodes.key(of: node)) < 0
    }

    /// A node must be linked from the lowest level up, because readers descend.
    @inline(__always)
    private func link(_ node: UInt32, _ level: Int, _ place: Place) {
        if place.after == 0 { last[level] = node }
        nodes.nextPointer(node, level).initialize(to: UnsafeAtomic<UInt32>.Storage(place.after))
        UnsafeAtomic<UInt32>(at: nodes.nextPointer(place.before, level)).store(node, ordering: .releasing)
    }

    private func isVersion(_ node: UInt32, of key: UnsafeRawBufferPointer) -> Bool {
        node != 0 && InternalKey.compareStems(InternalKey.stem(nodes.key(of: node)), InternalKey.stem(key)) == 0
    }

    /// - Parameter previous: the version of the same key that `node` replaces.
    private func countTombstones(adding node: UInt32, over previous: UInt32?) {
        let isDelete: Bool = InternalKey.isDelete(nodes.key(of: node))
        let wasDelete: Bool = previous.map { InternalKey.isDelete(nodes.key(of: $0)) } ?? false
        guard isDelete != wasDelete else { return }
        // Load and store need not be one atomic step, since there is one writer.
        deletes.store(deletes.load(ordering: .relaxed) + (isDelete ? 1 : -1), ordering: .relaxed)
    }

    /// 1 with probability 3/4, 2 with 3/16 and so on. The random numbers come from `xor64` (Marsaglia, "Xorshift RNGs",
    /// 2003).
    private func randomHeight() -> Int {
        random ^= random << 13
        random ^= random >> 7
        random ^= random << 17
        return min(1 + random.trailingZeroBitCount / 2, Self.maxHeight)
    }

    // MARK: Reading, on any thread

    /// Finds the newest version of `target`'s key within its bound.
    package func find(_ target: borrowing SearchKey) -> Lookup {
        let node = firstNode(notBefore: target.bytes)
        guard node != 0 else { return .absent }
        let key = nodes.key(of: node)
        guard InternalKey.compareStems(InternalKey.stem(key), InternalKey.stem(target.bytes)) == 0 else {
            return .absent
        }
        if InternalKey.isDelete(key) { return .deleted }
        guard let value = StoredValue(key, nodes.value(of: node), atMost: target.valueBytes) else {
            preconditionFailure("the engine checks a head before it gets here")
        }
        return .found(value)
    }

    /// Offset of the first node whose key is not less than `target`; 0 if there is none.
    func firstNode(notBefore target: UnsafeRawBufferPointer) -> UInt32 {
        neighbours(of: target).after
    }

    /// Offset of the last node whose key is less than `target`; 0 if there is none. The list has no backward links, so
    /// each step back is a search.
    func lastNode(before target: UnsafeRawBufferPointer) -> UInt32 {
        let position = neighbours(of: target).before
        return position == SkipListNodes.head ? 0 : position
    }

    @inline(__always)
    private func neighbours(of target: UnsafeRawBufferPointer) -> Place {
        let nodes = nodes
        var place = Place(before: SkipListNodes.head, after: 0)
        for level in (0..<Self.maxHeight).reversed() { place = nodes.place(of: target, on: level, within: place) }
        return place
    }

    /// Offset of the last node; 0 if there is none.
    func lastNode() -> UInt32 {
        var position = SkipListNodes.head
        var level = Self.maxHeight
        while level > 0 {
            level -= 1
            while case let following = nodes.next(position, level), following != 0 { position = following }
        }
        return position == SkipListNodes.head ? 0 : position
    }
}

/// A memtable that accepts no more writes and is waiting to be flushed. No log entry is split between two memtables.
struct SealedMemtable: Sendable {
    let memtable: Memtable
    /// The last log entry in it.
    let last: FlushedPosition
}
