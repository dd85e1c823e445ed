import VikWire

/// Decides which key each client uses next, across all runs with the same client count. Of n clients, client c owns the
/// keys c, c + n, c + 2n and so on, and writes them in turn. Confined to the clients' event loop.
package final class KeyCycles {
    private let keys: Int
    private let clients: Int
    /// The number of puts that each client has issued.
    private var puts: [Int]
    private var random: SplitMix64

    package init(keys: Int, clients: Int, seed: UInt64) {
        self.keys = keys
        self.clients = clients
        puts = Array(repeating: 0, count: clients)
        random = SplitMix64(seed: seed)
    }

    func nextToWrite(client: Int) -> Int {
        defer { puts[client] += 1 }
        return upcoming(client: client)
    }

    /// What ``nextToWrite(client:)`` will return.
    func upcoming(client: Int) -> Int { key(ofPut: puts[client], client: client) }

    /// Half the time the key of the client's latest put, where a stale read would show, and otherwise that of any of
    /// its puts. Nil before its first put.
    func nextToRead(client: Int) -> Int? {
        guard puts[client] > 0 else { return nil }
        let put = Bool.random(using: &random) ? puts[client] - 1 : Int.random(in: 0..<puts[client], using: &random)
        return key(ofPut: put, client: client)
    }

    private func key(ofPut put: Int, client: Int) -> Int {
        let ownedKeys = (keys - client + clients - 1) / clients
        return client + put % ownedKeys * clients
    }
}
