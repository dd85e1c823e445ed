import Atomics
import CVikLinux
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
/// A node at offset o, a multiple of four:
///
///     o - 4 * (level + 1)   offset of the next node on that level, 0 = none
///     o                     key length (4), value length (4), internal key, value
///
/// `@unchecked Sendable`: only the writer uses `used`, `random`, `before`, `after` and `last`; everything else is
/// immutable or atomic.
package final class Memtable: @unchecked Sendable {
    /// The maximum number of levels in a node.
    private static let maxHeight = 12
    private static let headerBytes = 8
    /// The maximum number of bytes that an operation needs beyond its key and value: header, next offsets, space,
    /// trailer, alignment.
    private static let worstOverhead = headerBytes + 4 * maxHeight + 1 + InternalKey.trailerBytes + 4
    /// Offset of the head, a node without a key.
    private static let head = 4 * maxHeight + 4
    /// Where the first node's next offsets begin.
    private static let firstFree = head + headerBytes
    /// The largest size that 32-bit offsets can address.
    package static let maxCapacity = Int(UInt32.max) & ~7

    private let base: UnsafeMutableRawPointer
    /// Size of the arena in bytes.
    package let capacity: Int
    private var used: Int
    private static let hugePageBytes = 2 << 20
    /// The state of ``randomHeight()``; any nonzero seed works.
    private var random: UInt64 = 0x9e37_79b9_7f4a_7c15
    /// The neighbours of a new node on each level.
    private let before = UnsafeMutablePointer<UInt32>.allocate(capacity: Memtable.maxHeight)
    private let after = UnsafeMutablePointer<UInt32>.allocate(capacity: Memtable.maxHeight)
    /// The last node on each level.
    private let last = UnsafeMutablePointer<UInt32>.allocate(capacity: Memtable.maxHeight)
    private let publishedBytes = Atomic<Int>(0)
    private let deletes = Atomic<Int>(0)

    package init(capacity: Int) {
        precondition(capacity > Self.firstFree && capacity <= Self.maxCapacity, "the options bound a memtable")
        self.capacity = capacity
        // The kernel allocates pages only as they are written. Huge pages save TLB misses, because searches jump all
        // over the arena. If none are available, ordinary pages are used.
        base = UnsafeMutableRawPointer.allocate(
            byteCount: capacity, alignment: capacity < Self.hugePageBytes ? Int(getpagesize()) : Self.hugePageBytes)
        madvise(base, capacity, MADV_HUGEPAGE)
        used = Self.firstFree
        memset(base, 0, Self.firstFree)
        last.initialize(repeating: UInt32(Self.head), count: Self.maxHeight)
    }

    deinit {
        base.deallocate()
        before.deallocate()
        after.deallocate()
        last.deallocate()
    }

    /// Bytes of the arena in use. Safe on any thread.
    package var bytes: Int { publishedBytes.load(ordering: .relaxed) }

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
        capacity - used > room
    }

    /// Whether the next `room` bytes are in a page that is already in use. Faulting in a new page can be slow.
    func hasMemory(for room: Int) -> Bool {
        hasRoom(for: room) && used / Self.hugePageBytes == (used + room) / Self.hugePageBytes
    }

    // MARK: Writing

    /// Adds one version of a key. There must be room, and no other operation may have the same index and ordinal.
    ///
    /// - Parameters:
    ///   - value: nil for a tombstone.
    ///   - index: the log entry that the operation is in.
    ///   - ordinal: the position of the operation in that entry.
    ///   - hasHead: whether `value` begins with a ``ValueHead``.
    package func insert(
        _ space: KeySpace, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer?, index: LogIndex,
        ordinal: UInt32, hasHead: Bool = false
    ) {
        let height = randomHeight()
        let node = used + 4 * height
        let keyLength = 1 + key.count + InternalKey.trailerBytes
        let valueLength = value?.count ?? 0
        let end = node + Self.headerBytes + keyLength + valueLength
        precondition(end <= capacity, "the writer asked for room first")
        let target = base + node
        target.storeBytes(of: UInt32(keyLength), as: UInt32.self)
        target.storeBytes(of: UInt32(valueLength), toByteOffset: 4, as: UInt32.self)
        InternalKey.write(
            to: target + Self.headerBytes, space: space, key: key, index: index, ordinal: ordinal,
            kind: value == nil ? .delete : hasHead ? .putWithHead : .put)
        if let value, let source = value.baseAddress {
            memcpy(target + Self.headerBytes + keyLength, source, valueLength)
        }
        findNeighbours(of: UInt32(node), mayBeLast: space == .effects)
        link(UInt32(node), height: height)
        used = (end + 3) & ~3
        publishedBytes.store(used, ordering: .relaxed)
        // Load and store need not be one atomic step, since there is one writer.
        let count = deletes.load(ordering: .relaxed)
        guard value == nil || count > 0 else { return }
        let change = (value == nil ? 1 : 0) - (hasDeleteBefore(UInt32(node)) ? 1 : 0)
        if change != 0 { deletes.store(count + change, ordering: .relaxed) }
    }

    /// Whether the previous version of `node`'s key is a tombstone. That version follows `node` in the list.
    private func hasDeleteBefore(_ node: UInt32) -> Bool {
        let older = next(node, 0)
        guard older != 0, InternalKey.isDelete(key(of: older)) else { return false }
        return InternalKey.compareStems(InternalKey.stem(key(of: older)), InternalKey.stem(key(of: node))) == 0
    }

    /// Finds where a new node belongs on each level.
    ///
    /// - Parameter mayBeLast: whether it is worth looking at the end first.
    private func findNeighbours(of node: UInt32, mayBeLast: Bool) {
        let key = self.key(of: node)
        if mayBeLast, last[0] == UInt32(Self.head) || InternalKey.compare(self.key(of: last[0]), key) < 0 {
            before.update(from: last, count: Self.maxHeight)
            after.update(repeating: 0, count: Self.maxHeight)
            return
        }
        var position = UInt32(Self.head)
        var known: UInt32 = 0
        var level = Self.maxHeight
        while level > 0 {
            level -= 1
            var following = next(position, level)
            if level > 0 { vik_prefetch(base + Int(next(position, level - 1))) }
            // The node that ended the search on the level above need not be compared again.
            while following != 0, following != known, InternalKey.compare(self.key(of: following), key) < 0 {
                position = following
                following = next(position, level)
                if level > 0 { vik_prefetch(base + Int(next(position, level - 1))) }
            }
            known = following
            before[level] = position
            after[level] = following
        }
    }

    private func link(_ node: UInt32, height: Int) {
        for level in 0..<height {
            if after[level] == 0 { last[level] = node }
            nextPointer(node, level).initialize(to: UnsafeAtomic<UInt32>.Storage(after[level]))
            UnsafeAtomic<UInt32>(at: nextPointer(before[level], level)).store(node, ordering: .releasing)
        }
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
        let key = self.key(of: node)
        guard InternalKey.compareStems(InternalKey.stem(key), InternalKey.stem(target.bytes)) == 0 else {
            return .absent
        }
        if InternalKey.isDelete(key) { return .deleted }
        guard let value = StoredValue(key, value(of: node), atMost: target.valueBytes) else {
            preconditionFailure("the engine checks a head before it gets here")
        }
        return .found(value)
    }

    /// Offset of the first node whose key is not less than `target`; 0 if there is none.
    func firstNode(notBefore target: UnsafeRawBufferPointer) -> UInt32 {
        neighbours(of: target).notBefore
    }

    /// Offset of the last node whose key is less than `target`; 0 if there is none. The list has no backward links, so
    /// each step back is a search.
    func lastNode(before target: UnsafeRawBufferPointer) -> UInt32 {
        let position = neighbours(of: target).before
        return position == UInt32(Self.head) ? 0 : position
    }

    @inline(__always)
    private func neighbours(of target: UnsafeRawBufferPointer) -> (before: UInt32, notBefore: UInt32) {
        var position = UInt32(Self.head)
        var known: UInt32 = 0
        var level = Self.maxHeight
        while level > 0 {
            level -= 1
            var following = next(position, level)
            // The node that ended the search on the level above need not be compared again.
            while following != 0, following != known, InternalKey.compare(key(of: following), target) < 0 {
                position = following
                following = next(position, level)
            }
            known = following
        }
        return (position, known)
    }

    /// Offset of the last node; 0 if there is none.
    func lastNode() -> UInt32 {
        var position = UInt32(Self.head)
        var level = Self.maxHeight
        while level > 0 {
            level -= 1
            while case let following = next(position, level), following != 0 { position = following }
        }
        return position == UInt32(Self.head) ? 0 : position
    }

    @inline(__always)
    func next(_ node: UInt32, _ level: Int) -> UInt32 {
        UnsafeAtomic<UInt32>(at: nextPointer(node, level)).load(ordering: .acquiring)
    }

    @inline(__always)
    private func nextPointer(_ node: UInt32, _ level: Int) -> UnsafeMutablePointer<UnsafeAtomic<UInt32>.Storage> {
        (base + Int(node) - 4 * (level + 1)).assumingMemoryBound(to: UnsafeAtomic<UInt32>.Storage.self)
    }

    @inline(__always)
    func key(of node: UInt32) -> UnsafeRawBufferPointer {
        let start = base + Int(node)
        return UnsafeRawBufferPointer(start: start + Self.headerBytes, count: Int(start.load(as: UInt32.self)))
    }

    @inline(__always)
    func value(of node: UInt32) -> UnsafeRawBufferPointer {
        let start = base + Int(node)
        let keyLength = Int(start.load(as: UInt32.self))
        return UnsafeRawBufferPointer(
            start: start + Self.headerBytes + keyLength, count: Int(start.load(fromByteOffset: 4, as: UInt32.self)))
    }
}

/// Walks a memtable, even while it is being written: it may or may not see versions that are added in the meantime.
package final class MemtableCursor: Cursor {
    private let memtable: Memtable
    @exclusivity(unchecked) private var node: UInt32 = 0

    package init(_ memtable: Memtable) {
        self.memtable = memtable
    }

    package override func seek(_ target: UnsafeRawBufferPointer) throws(StorageError) {
        move(to: memtable.firstNode(notBefore: target))
    }

    package override func next() throws(StorageError) {
        move(to: memtable.next(node, 0))
    }

    package override func seek(before target: UnsafeRawBufferPointer) throws(StorageError) {
        move(to: memtable.lastNode(before: target))
    }

    package override func seekToLast() throws(StorageError) {
        move(to: memtable.lastNode())
    }

    package override func previous() throws(StorageError) {
        move(to: memtable.lastNode(before: key))
    }

    private func move(to node: UInt32) {
        self.node = node
        isValid = node != 0
        guard isValid else { return }
        key = memtable.key(of: node)
        value = memtable.value(of: node)
    }
}

/// A memtable that accepts no more writes and is waiting to be flushed. No log entry is split between two memtables.
struct SealedMemtable: Sendable {
    let memtable: Memtable
    /// The last log entry in it.
    let last: FlushedPosition
}
