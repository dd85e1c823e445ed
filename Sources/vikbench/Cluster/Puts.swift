/// The puts of one run; each client cycles through its own keys. Confined to the clients' event loop.
final class Puts: OperationSource {
    let total: Int
    private let ledger: Ledger
    private let keys: KeyCycles
    private var issued = 0
    private var isStopped = false
    private(set) var acknowledged = 0
    private(set) var notApplied = 0
    private(set) var unknown = 0
    private(set) var firstFailure: String?

    init(total: Int, ledger: Ledger, keys: KeyCycles) {
        self.total = total
        self.ledger = ledger
        self.keys = keys
    }

    func next(client: Int) -> Operation? {
        guard issued < total, !isStopped else { return nil }
        issued += 1
        return .put(ledger.write(to: keys.next(client: client)))
    }

    /// Stops issuing puts.
    func stop() {
        isStopped = true
    }

    func completed(_ operation: Operation, _ outcome: Outcome) -> Bool {
        guard case .put(let write) = operation else { preconditionFailure("a run has only puts") }
        switch outcome {
        case .acknowledged:
            acknowledged += 1
            ledger.acknowledge(write)
            return true
        case .rejected(let reason):
            notApplied += 1
            firstFailure = firstFailure ?? reason
        case .unknown(let reason):
            unknown += 1
            ledger.doubt(write)
            firstFailure = firstFailure ?? reason
        case .value: preconditionFailure("a put was answered with a value")
        }
        return false
    }
}

/// Decides which key each client writes next, across all runs with the same client count. Of n clients, client c owns
/// the keys c, c + n, c + 2n and so on. Confined to the clients' event loop.
final class KeyCycles {
    private let keys: Int
    private let clients: Int
    private var nextKeys: [Int]

    init(keys: Int, clients: Int) {
        self.keys = keys
        self.clients = clients
        nextKeys = Array(0..<clients)
    }

    func next(client: Int) -> Int {
        let key = nextKeys[client]
        nextKeys[client] = key + clients < keys ? key + clients : client
        return key
    }
}
