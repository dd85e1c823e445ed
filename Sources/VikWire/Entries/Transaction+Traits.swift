/// What a node must know about a transaction before it is applied.
extension Transaction.Operation {
    package struct Traits: Sendable {
        /// The lowest level that has the operation.
        package var level: Level = .transactions
        /// Whether it can only free space.
        package var isDelete: Bool = false
        /// Whether its result tells something about its keys, so that it needs the right to read them.
        package var revealsState: Bool = false
        /// Whether it may give a key a new deadline.
        package var addsDeadline: Bool = false
        /// Whether it moves a deadline, so that expiry must not overtake it.
        package var isTouch: Bool = false
        package var usesLease: Bool = false

        var startsLifetime: Bool { addsDeadline || isTouch }
    }

    /// Rights, levels, admission and the clock all go by this.
    package var traits: Traits {
        switch self {
        case .put(_, _, .unlimited): Traits()
        case .put(_, _, .limited): Traits(level: .lifetimes, addsDeadline: true)
        case .put(_, _, .leased): Traits(level: .lifetimes, usesLease: true)
        case .put(_, _, .kept): Traits(level: .lifetimes, revealsState: true)
        case .delete: Traits(isDelete: true)
        case .deleteRange: Traits(isDelete: true, revealsState: true)
        case .increment(_, _, let ttl): Traits(level: .counters, revealsState: true, addsDeadline: ttl != nil)
        case .touch: Traits(level: .counters, revealsState: true, isTouch: true)
        }
    }
}

extension Transaction {
    /// Whether either branch has such an operation.
    package func hasOperation(where predicate: (Operation) -> Bool) -> Bool {
        then.contains(where: predicate) || otherwise.contains(where: predicate)
    }

    /// The lowest level at which the log may contain it, apart from its principal and its idempotency key.
    package var level: Level { isBlind ? .idempotencyKeys : contentLevel }

    var contentLevel: Level {
        var level: Level = conditions.level
        for operation in then { level = max(level, operation.traits.level) }
        for operation in otherwise { level = max(level, operation.traits.level) }
        return level
    }

    /// Its conditions and operations with all values empty, so that a waiting write holds those only in its payload.
    package var outline: Transaction {
        var outline = Transaction(conditions: conditions, then: then, otherwise: otherwise)
        outline.isBlind = isBlind
        for (position, condition) in conditions.enumerated() {
            guard case .value(let comparison, _) = condition.test else { continue }
            outline.conditions[position].test = .value(comparison, [])
        }
        Self.removeValues(from: &outline.then)
        Self.removeValues(from: &outline.otherwise)
        return outline
    }

    private static func removeValues(from operations: inout [Operation]) {
        for position in operations.indices {
            guard case .put(let key, let value, let lifetime) = operations[position], !value.isEmpty else { continue }
            operations[position] = .put(key: key, value: [], lifetime)
        }
    }
}

extension [Transaction.Condition] {
    /// The lowest level that has all these conditions.
    package var level: Level {
        reduce(.transactions) { level, condition in
            switch condition.test {
            case .number(.etcdVersion, _, _): .safeDefaults
            case .counter: Swift.max(level, .leaseIDs)
            case .number, .value: condition.end == nil ? level : Swift.max(level, .leaseIDs)
            }
        }
    }
}
