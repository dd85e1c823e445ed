/// One get for each client, which opens its connection. Confined to the clients' event loop.
final class OneGetEach: OperationSource {
    let total: Int?
    private var waiting: Set<Int>

    init(clients: Int) {
        total = clients
        waiting = Set(0..<clients)
    }

    func next(client: Int) -> Operation? {
        waiting.remove(client).map { .get(key: $0, node: nil) }
    }

    /// The key need not exist yet, so any value is valid.
    func completed(_ operation: Operation, _ outcome: Outcome) {}
}
