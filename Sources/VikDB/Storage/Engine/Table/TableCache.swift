import Synchronization
import VikPlatform
import VikWire

/// Keeps tables open, within a limit on file descriptors. Safe on any thread.
///
/// Opening a table evicts another by the clock algorithm, as in ``BlockCache``. A reader keeps an evicted table open
/// until it is done, so for a while there may be a few more than the limit.
final class TableCache: Sendable {
    /// A table's slot in the cache, owned by its ``Table``.
    final class Slot: Sendable {
        /// Writers also hold the ring's lock; readers do not.
        fileprivate let reader = Mutex<TableReader?>(nil)
        /// These outlast the reader, so that opening the table again is cheap. Locked while the table is being opened.
        fileprivate let loaded = Mutex<(filter: TableFilter, index: TableIndex)?>(nil)
        fileprivate let wasUsed = Atomic<Bool>(false)
    }

    private struct Ring {
        /// The slots of the open tables, in any order.
        var slots: [Slot] = []
        var hand = 0
    }

    private let maxTables: Int
    private let memory: IndexMemory
    private let blockCache: BlockCache
    private let ring = Mutex(Ring())

    init(_ options: EngineOptions, blockCache: BlockCache) {
        maxTables = options.maxOpenTables
        memory = IndexMemory(options)
        self.blockCache = blockCache
    }

    /// Returns the reader in `slot`, calling `open` for its file if necessary.
    ///
    /// - Throws: any error thrown by `open`; ``StorageError/wouldWait`` if it is needed and `mayWait` is false.
    func reader(
        in slot: Slot, mayWait: Bool, _ open: () throws(StorageError) -> TableFile
    ) throws(StorageError) -> TableReader {
        if let reader = slot.reader.withLock({ $0 }) {
            // Even a store that changes nothing would invalidate the cache line on other cores.
            if !slot.wasUsed.load(ordering: .relaxed) { slot.wasUsed.store(true, ordering: .relaxed) }
            return reader
        }
        guard mayWait else { throw .wouldWait }
        return try slot.loaded.withLock { loaded throws(StorageError) in
            if let reader = slot.reader.withLock({ $0 }) { return reader }
            let file = try open()
            let index = if let loaded { loaded.index } else { try TableIndex(file, in: memory) }
            let filter = if let loaded { loaded.filter } else { try TableFilter(file, in: memory) }
            loaded = (filter, index)
            return admit(TableReader(file, filter, index, cache: blockCache), slot)
        }
    }

    /// Closes the table in `slot`, which has no readers left.
    func close(_ slot: Slot) {
        let closed = ring.withLock { ring -> TableReader? in
            guard let position = ring.slots.firstIndex(where: { $0 === slot }) else { return nil }
            return Self.remove(position, &ring)
        }
        withExtendedLifetime(closed) {}
    }

    var usage: TableCacheUsage { TableCacheUsage(tables: ring.withLock { $0.slots.count }, bytes: memory.bytes) }

    private func admit(_ opened: TableReader, _ slot: Slot) -> TableReader {
        // Released outside the lock, because closing a file is a system call.
        var closed: [TableReader] = []
        return ring.withLock { ring in
            while ring.slots.count >= maxTables { closed.append(Self.evictNext(&ring)) }
            slot.reader.withLock { $0 = opened }
            ring.slots.append(slot)
            return opened
        }
    }

    private static func evictNext(_ ring: inout Ring) -> TableReader {
        while true {
            if ring.hand >= ring.slots.count { ring.hand = 0 }
            guard ring.slots[ring.hand].wasUsed.exchange(false, ordering: .relaxed) else { break }
            ring.hand += 1
        }
        // The last slot takes the place of the evicted one. It is the newest, so the hand skips it until the next
        // round.
        defer { ring.hand += 1 }
        return remove(ring.hand, &ring)
    }

    private static func remove(_ position: Int, _ ring: inout Ring) -> TableReader {
        let slot = ring.slots[position]
        ring.slots[position] = ring.slots[ring.slots.count - 1]
        ring.slots.removeLast()
        return slot.reader.withLock { $0.take()! }
    }
}
