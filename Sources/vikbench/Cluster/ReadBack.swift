import NIOCore

/// Reads every acknowledged key from one node and checks its value. Confined to the clients' event loop.
final class ReadBack: OperationSource {
    /// The number of concurrent reads, regardless of the runs' client counts.
    static let clients = 64
    /// If a node serves no read for this long, its keys count as unanswered.
    private static let timeout = TimeAmount.seconds(30)

    let total: Int
    private let node: Int
    private let ledger: Ledger
    private let workload: Workload
    private var remaining: Range<Int>
    private var rejected: [Int] = []
    private var lastAnswer = NIODeadline.now()
    /// Keys that are missing or hold a value other than the acknowledged one.
    private(set) var wrong = 0
    /// Keys for which the node did not respond.
    private(set) var unanswered = 0
    private(set) var firstFailure: String?

    init(node: Int, ledger: Ledger, workload: Workload) {
        self.node = node
        self.ledger = ledger
        self.workload = workload
        total = ledger.acknowledgedKeys
        remaining = ledger.keys
    }

    func next(client: Int) -> Operation? {
        if let key = rejected.popLast() { return .get(key: key, node: node) }
        while let key = remaining.popFirst() {
            if ledger.isAcknowledged(key) { return .get(key: key, node: node) }
        }
        return nil
    }

    func completed(_ operation: Operation, _ outcome: Outcome) -> Bool {
        guard case .get(let key, _) = operation else { preconditionFailure("reading back has only gets") }
        switch outcome {
        case .value(let value):
            lastAnswer = .now()
            let number = value.flatMap(workload.number(of:))
            if number.map({ ledger.allows($0, for: key) }) != true {
                wrong += 1
                firstFailure = firstFailure ?? "key \(key) \(value == nil ? "is missing" : "has the wrong value")"
            }
            return true
        case .rejected(let reason), .unknown(let reason):
            if NIODeadline.now() - lastAnswer < Self.timeout {
                rejected.append(key)
            } else {
                unanswered += 1
                firstFailure = firstFailure ?? reason
            }
            return false
        case .acknowledged: preconditionFailure("a get was answered without a value")
        }
    }
}
