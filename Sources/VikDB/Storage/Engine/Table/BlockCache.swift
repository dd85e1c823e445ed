import NIOCore
import Synchronization
import VikPlatform
import VikWire

/// Keeps verified data blocks in memory, by table and offset, up to a size limit. Safe on any thread.
///
/// Eviction uses the clock algorithm (Corbató, "A Paging Experiment with the Multics System", 1968): a block that was
/// used since the hand last passed gets a second chance. A hit therefore only sets a flag instead of reordering a list.
/// The cache is sharded; each shard has a mutex that is held for one lookup or insertion. An evicted block lives on
/// while a reader holds it. File numbers are never reused, so no block can be stale.
package final class BlockCache: Sendable {
    package struct Key: Equatable {
        let file: UInt64
        package let offset: UInt64

        package init(file: UInt64, offset: UInt64) {
            self.file = file
            self.offset = offset
        }

        /// The high bits choose the shard, the low bits the bucket in it.
        @inline(__always)
        var hash: UInt64 { Hash64.fold(file &* Hash64.golden ^ offset) }
    }

    /// There are 16 shards.
    private static let shardBits: UInt64 = 4

    private final class Shard: Sendable {
        let state: Mutex<ClockCache>

        init(capacity: Int) {
            state = Mutex(ClockCache(capacity: capacity))
        }
    }

    private let shards: [Shard]

    package init(bytes: Int) {
        let count = 1 << Self.shardBits
        shards = (0..<count).map { _ in Shard(capacity: bytes / count) }
    }

    /// - Parameter countsMiss: false if the caller may give up and look again later. If it reads the block after all,
    ///   it calls ``countMiss(_:)``.
    package func block(_ key: Key, countsMiss: Bool = true) -> Block? {
        let hash = key.hash
        return shard(hash).state.withLock { shard in
            let block = shard.block(key, hash)
            if block == nil, countsMiss { shard.misses += 1 }
            return block
        }
    }

    func countMiss(_ key: Key) {
        shard(key.hash).state.withLock { $0.misses += 1 }
    }

    package func insert(_ block: Block, for key: Key) {
        let hash = key.hash
        shard(hash).state.withLock { $0.insert(block, for: key, hash) }
    }

    package var usage: BlockCacheUsage {
        shards.reduce(into: BlockCacheUsage()) { sum, shard in
            shard.state.withLock {
                sum.bytes += $0.bytes
                sum.hits += $0.hits
                sum.misses += $0.misses
            }
        }
    }

    private func shard(_ hash: UInt64) -> Shard {
        shards[Int(hash >> (64 - Self.shardBits))]
    }
}

/// One shard: a ring of slots swept by the clock hand, indexed by a chained hash table.
///
/// This avoids `Dictionary`, whose keyed hash took a tenth of the time of a read.
private struct ClockCache {
    private struct Slot {
        var key: BlockCache.Key
        var block: Block?
        /// The bytes charged for the block; 0 if the slot is free. Stored here so that the hand need not touch the
        /// blocks it passes.
        var cost: Int
        /// The next slot in the same bucket.
        var next: Int32
        var wasUsed: Bool
    }

    /// Bytes that a block costs beyond its contents: object, slot and bucket.
    private static let overhead = 160
    private static let none: Int32 = -1
    private static let minBuckets = 64

    private let capacity: Int
    private(set) var bytes = 0
    private(set) var hits: UInt64 = 0
    var misses: UInt64 = 0
    private var slots: [Slot] = []
    private var free: [Int32] = []
    /// The first slot of each bucket. The bucket count is a power of two and at least the slot count.
    private var buckets = [Int32](repeating: Self.none, count: Self.minBuckets)
    private var hand = 0

    init(capacity: Int) {
        self.capacity = capacity
    }

    mutating func block(_ key: BlockCache.Key, _ hash: UInt64) -> Block? {
        guard let position = position(of: key, hash) else { return nil }
        hits += 1
        slots[position].wasUsed = true
        return slots[position].block
    }

    mutating func insert(_ block: Block, for key: BlockCache.Key, _ hash: UInt64) {
        let cost = block.buffer.count + Self.overhead
        guard cost <= capacity, position(of: key, hash) == nil else { return }
        while bytes + cost > capacity { evictNext() }
        bytes += cost
        let slot = Slot(key: key, block: block, cost: cost, next: Self.none, wasUsed: false)
        let position: Int32
        if let reused = free.popLast() {
            position = reused
            slots[Int(position)] = slot
        } else {
            position = Int32(slots.count)
            slots.append(slot)
            guard slots.count <= buckets.count else { return rehash() }
        }
        link(position, bucket(hash))
    }

    private func position(of key: BlockCache.Key, _ hash: UInt64) -> Int? {
        var position = buckets[bucket(hash)]
        while position != Self.none {
            if slots[Int(position)].key == key { return Int(position) }
            position = slots[Int(position)].next
        }
        return nil
    }

    private mutating func evictNext() {
        while true {
            if hand >= slots.count { hand = 0 }
            defer { hand += 1 }
            guard slots[hand].cost > 0 else { continue }
            guard !slots[hand].wasUsed else {
                slots[hand].wasUsed = false
                continue
            }
            unlink(Int32(hand))
            bytes -= slots[hand].cost
            slots[hand].cost = 0
            slots[hand].block = nil
            free.append(Int32(hand))
            return
        }
    }

    private func bucket(_ hash: UInt64) -> Int { Int(hash & UInt64(buckets.count - 1)) }

    private mutating func link(_ position: Int32, _ bucket: Int) {
        slots[Int(position)].next = buckets[bucket]
        buckets[bucket] = position
    }

    private mutating func unlink(_ position: Int32) {
        let bucket = bucket(slots[Int(position)].key.hash)
        let next = slots[Int(position)].next
        guard buckets[bucket] != position else {
            buckets[bucket] = next
            return
        }
        var before = buckets[bucket]
        while slots[Int(before)].next != position { before = slots[Int(before)].next }
        slots[Int(before)].next = next
    }

    /// Doubles the buckets. No slot is free, or it would have been reused.
    private mutating func rehash() {
        buckets = [Int32](repeating: Self.none, count: 2 * buckets.count)
        for position in slots.indices { link(Int32(position), bucket(slots[position].key.hash)) }
    }
}
