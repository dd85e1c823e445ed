import VikWire

/// What a request reveals about the work of applying it.
extension Transaction {
    /// An upper bound for the keys that it reads, whichever branch is taken.
    func maxKeysRead(with reads: TransactionReads?) -> Int {
        let level = Level.newest
        var keys = conditions.reduce(0) { $0 + ($1.end == nil ? 1 : level.maxRangeKeys) }
        for operation in [then, otherwise].joined() {
            switch operation {
            case .put: keys += isBlind ? 0 : 1
            case .increment, .touch: keys += 1
            case .delete: break
            case .deleteRange(_, _, let limit):
                keys += operation.rangeOfManyKeys == nil ? 1 : limit ?? level.maxDeletedKeys
            }
        }
        guard let reads else { return keys }
        return [reads.then, reads.otherwise].joined().reduce(keys) { $0 + ($1.end == nil ? 1 : level.maxRangeKeys) }
    }

    /// Whether the state decides how much it reads or writes.
    func hasVariableCost(with reads: TransactionReads?) -> Bool {
        reads != nil || conditions.contains { $0.end != nil }
            || [then, otherwise].joined().contains { $0.isTouch || $0.rangeOfManyKeys != nil }
    }
}

extension Transaction.Operation {
    var isTouch: Bool { if case .touch = self { true } else { false } }

    /// Nil unless this deletes a range that can hold more than its first key. etcd's routes delete a single key as a
    /// range, so that a missing one causes no event.
    var rangeOfManyKeys: KeyRange? {
        guard case .deleteRange(let start, let end, _) = self else { return nil }
        let holdsOneKey = end.count == start.count + 1 && end.last == 0 && end.starts(with: start)
        return holdsOneKey ? nil : KeyRange(start: start, end: end)
    }
}
