/// Reads acknowledged keys from one node and checks their values. Confined to the clients' event loop.
final class ReadBack: OperationSource {
    /// The number of concurrent reads, regardless of the runs' client counts.
    static let clients: Int = 64

    let keys: Int
    private let node: Int?
    private let ledger: Ledger
    private var remaining: Range<Int>
    private(set) var checked: Int = 0
    private(set) var wrongValues = WrongValues()

    /// - Parameter node: where to read all keys; nil to read only the unread ones, at the node that takes the puts.
    init(node: Int?, ledger: Ledger) {
        keys = node == nil ? ledger.unreadKeys : ledger.acknowledgedKeys
        self.node = node
        self.ledger = ledger
        remaining = ledger.keys
    }

    var total: Int? { keys }

    func next(client: Int) -> Operation? {
        while let key = remaining.popFirst() {
            let isWanted = node == nil ? ledger.isUnread(key) : ledger.isAcknowledged(key)
            if isWanted { return .get(key: key, node: node) }
        }
        return nil
    }

    func completed(_ operation: Operation, _ outcome: Outcome) {
        guard case .get(let key, _) = operation, case .value(let value) = outcome else { return }
        checked += 1
        if let fault = ledger.check(value, of: key) { wrongValues.add(fault) }
    }
}

/// The result of reading back from one node.
struct ReadBackFigures: Sendable {
    var keys: Int
    var checked: Int = 0
    var wrongValues = WrongValues()
    /// Why some keys were not checked.
    var obstacle: String?

    var isRight: Bool { wrongValues.count == 0 && checked == keys }
}
