/// The puts and gets of one run. Confined to the clients' event loop.
package final class Load: OperationSource {
    package let total: Int?
    private let readPercent: Int
    private let checksEveryPut: Bool
    private let ledger: Ledger
    private let keys: KeyCycles
    private var remaining: Int
    /// In hundredths of a get. It accumulates while clients have nothing to read yet, so the share is met later.
    private var owedGets: Int = 0
    /// The operations of ``total`` that ``stop()`` has prevented.
    private(set) var dropped: Int = 0
    package private(set) var wrongValues = WrongValues()

    /// - Parameters:
    ///   - total: nil to continue until ``stop()``.
    ///   - readPercent: below 100, so that every run starts with a put.
    ///   - checksEveryPut: whether a key is read before it is overwritten.
    package init(total: Int?, readPercent: Int, checksEveryPut: Bool = false, ledger: Ledger, keys: KeyCycles) {
        self.total = total
        self.readPercent = readPercent
        self.checksEveryPut = checksEveryPut
        self.ledger = ledger
        self.keys = keys
        remaining = total ?? .max
    }

    package func next(client: Int) -> Operation? {
        guard remaining > 0 else { return nil }
        remaining -= 1
        if checksEveryPut, ledger.isUnread(keys.upcoming(client: client)) {
            return .get(key: keys.upcoming(client: client), node: nil)
        }
        owedGets += readPercent
        if owedGets >= 100, let key = keys.nextToRead(client: client), ledger.isAcknowledged(key) {
            owedGets -= 100
            return .get(key: key, node: nil)
        }
        return .put(ledger.write(to: keys.nextToWrite(client: client)))
    }

    /// Issues no further operations.
    func stop() {
        if total != nil { dropped += remaining }
        remaining = 0
    }

    package func completed(_ operation: Operation, _ outcome: Outcome) {
        switch operation {
        case .put(let write): ledger.record(outcome, of: write)
        case .get(let key, _):
            guard case .value(let value) = outcome, let fault = ledger.check(value, of: key) else { return }
            wrongValues.add(fault)
        }
    }
}
