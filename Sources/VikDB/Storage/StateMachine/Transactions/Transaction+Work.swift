import VikWire

/// What a request reveals about the work of applying it.
extension Transaction {
    /// An upper bound for the keys that it reads, whichever branch is taken.
    package func maxKeysRead(with reads: TransactionReads?) -> Int {
        let level = Level.newest
        func add(_ keys: Int, _ operation: Operation) -> Int {
            switch operation {
            case .put: keys + (isBlind ? 0 : 1)
            case .increment, .touch: keys + 1
            case .delete: keys
            case .deleteRange(_, _, let limit):
                keys + (operation.rangeOfManyKeys == nil ? 1 : limit ?? level.maxDeletedKeys)
            }
        }
        var keys = conditions.reduce(0) { $0 + ($1.end == nil ? 1 : level.maxRangeKeys) }
        keys = otherwise.reduce(then.reduce(keys, add), add)
        guard let reads else { return keys }
        for read in [reads.then, reads.otherwise].joined() { keys += read.end == nil ? 1 : level.maxRangeKeys }
        return keys
    }

    /// Whether the state decides how much it reads or writes.
    func hasVariableCost(with reads: TransactionReads?) -> Bool {
        if reads != nil { return true }
        if conditions.contains(where: { $0.end != nil }) { return true }
        // A touch writes the whole value again.
        return hasOperation { $0.traits.isTouch || $0.rangeOfManyKeys != nil }
    }
}

extension Transaction.Operation {
    /// Nil unless this deletes a range that can hold more than its first key. etcd's routes delete a single key as a
    /// range, so that a missing one causes no event.
    package var rangeOfManyKeys: KeyRange? {
        guard case .deleteRange(let start, let end, _) = self else { return nil }
        let holdsOneKey = end.count == start.count + 1 && end.last == 0 && end.starts(with: start)
        return holdsOneKey ? nil : KeyRange(start: start, end: end)
    }
}
