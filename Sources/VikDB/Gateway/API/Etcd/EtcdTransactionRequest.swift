import VikWire

/// etcd's `TxnRequest`. A put or a delete on its own is a transaction with one operation.
struct EtcdTransactionRequest {
    enum Operation {
        case range(EtcdRangeRequest)
        case put(Put)
        case delete(EtcdKeys, returnsPrevious: Bool)
        case transaction(EtcdTransactionRequest)
    }

    struct Put {
        var key: [UInt8] = []
        var value: [UInt8] = []
        var lease: Int64 = 0
        var returnsPrevious = false
        /// Both keep what the key has, and require it to exist.
        var ignoresValue = false
        var ignoresLease = false
    }

    /// It must hold for all of its keys that exist, or for a missing key if none does.
    struct Comparison {
        enum Test {
            case native(Transaction.Test)
            /// The engine cannot evaluate this one.
            case lease(Transaction.Comparison, Int64)
        }

        let keys: EtcdKeys
        let test: Test

        var condition: Transaction.Condition? {
            guard case .native(let test) = test else { return nil }
            return Transaction.Condition(key: keys.key, end: keys.isSingle ? nil : keys.range.end, test)
        }

        var needsValues: Bool { if case .native(.value) = test { true } else { false } }

        func holds(for value: StoredValue?) -> Bool {
            switch test {
            case .native(let test): return test.holds(for: value)
            case .lease(let comparison, let operand):
                // etcd compares a key without a lease as if its lease were 0.
                var lease: Int64 = 0
                if case .withLease(let id) = value?.expiration { lease = Int64(bitPattern: id) }
                return comparison.holds(lease, operand)
            }
        }
    }

    var comparisons: [Comparison] = []
    var success: [Operation] = []
    var failure: [Operation] = []

    /// The operations of all branches, except nested transactions themselves.
    var allOperations: [Operation] {
        (success + failure).flatMap { operation -> [Operation] in
            guard case .transaction(let nested) = operation else { return [operation] }
            return nested.allOperations
        }
    }
}
