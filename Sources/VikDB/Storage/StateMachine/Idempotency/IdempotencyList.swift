import VikWire

/// The cluster lists the idempotency keys that it remembers by age, and likewise its slots. Each list has its own
/// limit, so the writes of the client libraries never evict a key that a user has chosen.
enum IdempotencyList {
    case keys
    case slots

    /// Its ``IdempotencyMemory``.
    var summary: ClusterRecord { self == .keys ? .idempotencyMemory : .slotMemory }

    /// The ``RememberedKey`` that the entry at `index` has added.
    func item(at index: LogIndex) -> ClusterRecord { self == .keys ? .idempotencyKey(index) : .listedSlot(index) }

    /// The reference to that item in its owner's list.
    func item(of owner: TokenID, at index: LogIndex) -> ClusterRecord {
        self == .keys ? .ownedIdempotencyKey(owner, index) : .ownedSlot(owner, index)
    }

    func share(of owner: TokenID) -> ClusterRecord { self == .keys ? .idempotencyShare(owner) : .slotShare(owner) }

    /// The record with the result of an item's write.
    func result(of item: RememberedKey) -> ClusterRecord {
        guard self == .keys else { return .slot(item.key) }
        return item.owner.map { .ownedFirstRun($0, item.key) } ?? .firstRun(item.key)
    }
}
