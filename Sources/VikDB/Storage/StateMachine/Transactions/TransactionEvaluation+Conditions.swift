import VikPlatform
import VikWire

/// Chooses the branch of a transaction.
extension TransactionEvaluation {
    /// Tests the conditions in order, up to the first that fails.
    mutating func test(_ conditions: [Transaction.Condition]) throws(StorageError) -> Decision {
        var keysLeft = level.maxRangeKeys
        var bytesLeft = level.maxRangeBytes
        for condition in conditions {
            guard let end = condition.end else {
                let found = try find(condition.key, bytes: condition.test.neededBytes)
                if let failure = Self.failure(of: condition.test, found) { return failure }
                continue
            }
            let keys = try keys(from: condition.key, to: end, atMost: keysLeft + 1)
            if keys.isEmpty, let failure = Self.failure(of: condition.test, nil) { return failure }
            for key in keys {
                guard keysLeft > 0, bytesLeft > 0 else { return Decision(.rejected) }
                keysLeft -= 1
                let found = try find(key, bytes: condition.test.neededBytes)
                // A lookup may return more than it was asked for, which must not affect the decision.
                let compared = min(found?.bytes.count ?? 0, condition.test.neededBytes)
                bytesLeft -= compared
                reads += compared / Self.bytesPerRead
                if let failure = Self.failure(of: condition.test, found) { return failure }
            }
        }
        return Decision(.then)
    }

    /// Nil if the test holds.
    private static func failure(of test: Transaction.Test, _ found: StoredValue?) -> Decision? {
        if case .counter = test, let found, Counter.number(found.bytes) == nil {
            return Decision(.notANumber, found: found.version)
        }
        guard !test.holds(for: found) else { return nil }
        return Decision(.otherwise, found: found?.version ?? 0, lease: found?.expiration?.lease ?? 0)
    }
}

extension Transaction.Test {
    /// How many bytes of a value the test needs. One more than the operand has is enough to tell which is longer.
    var neededBytes: Int {
        switch self {
        case .number: 0
        case .value(_, let operand): operand.count + 1
        case .counter: Counter.maxBytes + 1
        }
    }
}
