import VikPlatform
import VikWire

/// Adds items to an ``IdempotencyList``, and forgets those that are evicted or have expired.
extension TransactionEvaluation {
    /// What must go so that a list can take one more item. Nothing is written before ``add(_:to:)``.
    struct Room {
        fileprivate let list: IdempotencyList
        fileprivate var memory: IdempotencyMemory
        /// The owner's.
        fileprivate var share: IdempotencyShare
        fileprivate var evicted: [ListedKey] = []
    }

    /// How many old items are evicted for a new one. More than one, so that a list over its limit shrinks.
    private static let maxEvictions: Int = 2
    /// The most items that one write examines in search of another token's to evict.
    private static let maxSearched: Int = 8

    /// Until tokens are enforced, a retry may arrive without its token, so new items have no owner.
    var owner: TokenID? { principal?.isEnforced == true ? principal?.token : nil }

    /// If items from after the key's `since` were forgotten, it may be among them, and its write could run twice.
    mutating func mayHaveForgotten(_ key: IdempotencyKey, in list: IdempotencyList) throws(StorageError) -> Bool {
        guard key.since != 0 else { return false }
        let memory: IdempotencyMemory = try self.memory(of: list)
        let own: LogIndex = if let principal { try share(of: principal.token, in: list).forgotten } else { 0 }
        return key.since < max(memory.forgotten, memory.searched, own)
    }

    // MARK: Eviction

    /// Nil if the limit is reached and nothing may be evicted.
    ///
    /// A token may always use an equal share of the limit, so a list may hold about twice as many items. Beyond its
    /// share a token evicts its own items first.
    mutating func findRoom(in list: IdempotencyList, _ limits: IdempotencyKey.Memory) throws(StorageError) -> Room? {
        let own: IdempotencyShare = if let owner { try share(of: owner, in: list) } else { IdempotencyShare() }
        var room = Room(list: list, memory: try memory(of: list), share: own)
        let limit = UInt64(limits.maxKeys)
        let equalShare: UInt64 = max(1, limit / UInt64(max(1, tokenCount)))
        let isWithinShare: Bool = owner != nil && own.count < equalShare
        guard room.memory.count >= limit, !isWithinShare else { return room }
        // Younger items are never evicted.
        let cutoff: ClusterTime = time - limits.minAge
        if let owner {
            room.evicted = try oldestItems(of: owner, own, in: room, atMost: Self.maxEvictions, before: cutoff)
            if !room.evicted.isEmpty { return room }
            if level >= .slots {
                if try evictBeyond(equalShare, &room, before: cutoff) { return room }
                // Items that are spared must not lower the rate at which the others can write.
                let hasSpared: Bool = room.memory.searched > room.memory.forgotten
                return hasSpared && own.count <= limit / 2 && room.memory.count < 2 * limit ? room : nil
            }
        }
        let sparesOthers: Bool = owner != nil && own.count > limit / 2
        room.evicted = try takeOldest(of: list, &room.memory, atMost: Self.maxEvictions) {
            $0.time < cutoff && !(sparesOthers && $0.owner != nil)
        }
        return room.evicted.isEmpty ? nil : room
    }

    /// Evicts the oldest items that are within no token's share. Many may be, so each write continues the search.
    ///
    /// - Returns: false if the search has reached the young items without finding any.
    private mutating func evictBeyond(_ equalShare: UInt64, _ room: inout Room, before cutoff: ClusterTime)
        throws(StorageError) -> Bool
    {
        var isAtFront: Bool = room.memory.searched <= room.memory.forgotten
        let start: LogIndex = max(room.memory.forgotten, room.memory.searched)
        func pass(through index: LogIndex) {
            if isAtFront { room.memory.forgotten = index } else { room.memory.searched = index }
        }
        var spared = 0
        for item in try oldestItems(of: room.list, after: start, atMost: Self.maxSearched) {
            if isAtFront { room.memory.noteOldest(item.key) }
            guard item.key.time < cutoff, room.evicted.count < Self.maxEvictions else { break }
            guard let other = item.key.owner else {
                room.evicted.append(item)
                pass(through: item.index)
                continue
            }
            let theirs: IdempotencyShare = try self.share(of: other, in: room.list)
            guard theirs.count <= equalShare else {
                // An earlier search may have spared older items of that token.
                let count = min(Self.maxEvictions - room.evicted.count, Int(theirs.count - equalShare))
                room.evicted += try oldestItems(of: other, theirs, in: room, atMost: count, before: cutoff)
                pass(through: item.index - 1)
                break
            }
            spared += 1
            isAtFront = false
            pass(through: item.index)
        }
        return !room.evicted.isEmpty || spared == Self.maxSearched
    }

    // MARK: Changes

    mutating func add(_ item: RememberedKey, to room: Room) throws(StorageError) {
        var memory: IdempotencyMemory = room.memory
        for evicted in room.evicted { try forget(evicted, in: room.list, &memory) }
        var share: IdempotencyShare = room.share
        for evicted in room.evicted where evicted.key.owner == item.owner {
            share.count -= min(share.count, 1)
            share.forgotten = evicted.index
        }
        append(item, to: room.list, share)
        if memory.count == 0 {
            memory.noteOldest(item)
            list(memory.deadline)
        }
        memory.count += 1
        keep(memory, of: room.list)
    }

    /// Moves an item to the end of its list, where it may have another owner.
    mutating func move(_ item: RememberedKey, in list: IdempotencyList, from old: LogIndex, of oldOwner: TokenID?)
        throws(StorageError)
    {
        set(list.item(at: old), nil)
        if let oldOwner {
            var share: IdempotencyShare = try self.share(of: oldOwner, in: list)
            share.count -= min(share.count, 1)
            set(list.item(of: oldOwner, at: old), nil)
            set(list.share(of: oldOwner), share == IdempotencyShare() ? nil : share.bytes)
        }
        let share = if let owner = item.owner { try self.share(of: owner, in: list) } else { IdempotencyShare() }
        append(item, to: list, share)
    }

    /// - Parameter share: the owner's, without this item.
    private mutating func append(_ item: RememberedKey, to list: IdempotencyList, _ share: IdempotencyShare) {
        set(list.item(at: index), item.bytes)
        guard let owner = item.owner else { return }
        var share: IdempotencyShare = share
        share.count += 1
        set(list.item(of: owner, at: index), [])
        set(list.share(of: owner), share.bytes)
    }

    /// Forgets the oldest items of both lists, as far as they have expired.
    mutating func forgetIdempotencyKeys(due deadline: Deadline) throws(StorageError) {
        set(.deadline(deadline), nil)
        for list in [IdempotencyList.keys, .slots] {
            var memory: IdempotencyMemory = try self.memory(of: list)
            guard list == .keys || memory.count > 0 else { continue }
            let expired = try takeOldest(of: list, &memory, atMost: level.maxDeletedKeys) { [time] in $0.end < time }
            for item in expired { try forget(item, in: list, &memory) }
            if memory.count > 0 { self.list(memory.deadline) }
            keep(memory, of: list)
        }
    }

    /// Deletes the records of an item, and subtracts it from the list's count and its owner's.
    private mutating func forget(_ item: ListedKey, in list: IdempotencyList, _ memory: inout IdempotencyMemory)
        throws(StorageError)
    {
        // An entry may name the deadline of the keys more than once, but the owner's count must fall only once.
        let isCounted: Bool = records[list.item(at: item.index).key] == nil
        set(list.item(at: item.index), nil)
        set(list.result(of: item.key), nil)
        memory.count -= min(memory.count, 1)
        guard let owner = item.key.owner, isCounted else { return }
        var share: IdempotencyShare = try self.share(of: owner, in: list)
        share.count -= min(share.count, 1)
        share.forgotten = item.index
        set(list.item(of: owner, at: item.index), nil)
        set(list.share(of: owner), share.count == 0 ? nil : share.bytes)
    }

    private mutating func keep(_ memory: IdempotencyMemory, of list: IdempotencyList) {
        set(list.summary, memory.bytes)
        if list == .keys { keyMemory = memory } else { slotMemory = memory }
    }

    // MARK: Reading

    /// Returns items from the front of a list for as long as `mayForget` holds, and moves the front past them.
    private mutating func takeOldest(
        of list: IdempotencyList, _ memory: inout IdempotencyMemory, atMost limit: Int,
        where mayForget: (RememberedKey) -> Bool
    ) throws(StorageError) -> [ListedKey] {
        // One more is read, to learn which is the oldest that remains.
        let items: [ListedKey] = try oldestItems(of: list, after: memory.forgotten, atMost: limit + 1)
        let taken = Array(items.prefix(limit).prefix { mayForget($0.key) })
        memory.forgotten = taken.last?.index ?? memory.forgotten
        if let oldest = items.dropFirst(taken.count).first ?? items.last { memory.noteOldest(oldest.key) }
        return taken
    }

    private mutating func oldestItems(of list: IdempotencyList, after index: LogIndex, atMost limit: Int)
        throws(StorageError) -> [ListedKey]
    {
        let first: [UInt8] = list.item(at: index + 1).key
        // The first byte of a key identifies the kind of record.
        let stored = try storedRecords(from: first, atMost: limit) { $0[0] == first[0] }
        return try stored.map { record throws(StorageError) in
            guard let key = RememberedKey(record.value) else { throw .damagedRecord("an idempotency key") }
            return ListedKey(index: try Self.index(inKey: record.key), key: key)
        }
    }

    /// A token's oldest items, as far as they are from before `cutoff`.
    private mutating func oldestItems(
        of owner: TokenID, _ share: IdempotencyShare, in room: Room, atMost limit: Int, before cutoff: ClusterTime
    ) throws(StorageError) -> [ListedKey] {
        let first: [UInt8] = room.list.item(of: owner, at: max(room.memory.forgotten, share.forgotten) + 1).key
        let prefix = first.dropLast(MemoryLayout<LogIndex>.size)
        var items: [ListedKey] = []
        for record in try storedRecords(from: first, atMost: limit, while: { $0.starts(with: prefix) }) {
            let index: LogIndex = try Self.index(inKey: record.key)
            guard let key = try storedRecord(room.list.item(at: index).key).flatMap(RememberedKey.init) else {
                throw .damagedRecord("an idempotency key")
            }
            guard key.time < cutoff else { break }
            items.append(ListedKey(index: index, key: key))
        }
        return items
    }

    private static func index(inKey key: [UInt8]) throws(StorageError) -> LogIndex {
        switch ClusterRecord(key) {
        case .idempotencyKey(let index), .listedSlot(let index), .ownedIdempotencyKey(_, let index),
            .ownedSlot(_, let index):
            return index
        default: throw .damagedRecord("an idempotency key")
        }
    }

    private mutating func share(of owner: TokenID, in list: IdempotencyList) throws(StorageError) -> IdempotencyShare {
        guard let stored = try record(list.share(of: owner)) else { return IdempotencyShare() }
        guard let share = IdempotencyShare(stored) else { throw .damagedRecord("a token's idempotency keys") }
        return share
    }

    /// As of before the entry.
    mutating func memory(of list: IdempotencyList) throws(StorageError) -> IdempotencyMemory {
        guard let stored = try storedRecord(list.summary.key) else { return IdempotencyMemory() }
        guard let memory = IdempotencyMemory(stored) else { throw .damagedRecord("the idempotency keys") }
        return memory
    }
}

/// An item, with the entry that added it.
private struct ListedKey {
    let index: LogIndex
    let key: RememberedKey
}

extension IdempotencyMemory {
    fileprivate mutating func noteOldest(_ item: RememberedKey) {
        oldest = item.time
        end = item.end
    }
}
