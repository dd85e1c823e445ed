extension Transaction.Test {
    /// - Parameter found: nil if there is no such key.
    package func holds(for found: StoredValue?) -> Bool {
        switch self {
        case .number(let number, let comparison, let operands):
            let left =
                switch number {
                case .version: found?.version.rawValue ?? 0
                case .created: found?.created.rawValue ?? 0
                case .writes: found?.writes ?? 0
                case .etcdVersion: found?.etcdVersion ?? 0
                }
            return switch comparison {
            case .equal: operands.contains(left)
            case .notEqual: !operands.contains(left)
            case .less: left < operands[0]
            case .greater: left > operands[0]
            }
        case .counter(let comparison, let right):
            guard let left = Counter.value(of: found) else { return false }
            return comparison.holds(left, right)
        case .value(let comparison, let right):
            guard let left = found?.bytes else { return false }
            return switch comparison {
            case .equal: left == right
            case .notEqual: left != right
            case .less: left.precedes(right)
            case .greater: right.precedes(left)
            }
        }
    }
}

extension Transaction {
    /// Whether the branch of `outcome` can run only while `key` is missing.
    package func requiresAbsence(of key: [UInt8], for outcome: Decision.Outcome) -> Bool {
        // Of several conditions, any one may have failed.
        guard outcome == .then || conditions.count == 1 else { return false }
        return conditions.contains { condition in
            condition.key == key && condition.end == nil && condition.test.meansAbsence(ifItHolds: outcome == .then)
        }
    }
}

extension Transaction.Test {
    /// Whether only a missing key makes the test hold or, if `holds` is false, fail. Only its numbers are 0.
    fileprivate func meansAbsence(ifItHolds holds: Bool) -> Bool {
        guard case .number(_, let comparison, let operands) = self else { return false }
        return switch comparison {
        case .equal: holds && operands == [0]
        case .less: holds && operands == [1]
        case .notEqual, .greater: !holds && operands == [0]
        }
    }
}
