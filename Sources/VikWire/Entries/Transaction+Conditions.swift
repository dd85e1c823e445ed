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
