import Glibc
import Synchronization
import VikTestSupport
import VikWire

/// Clients that read and write a cluster through its HTTP API, each on a thread, and record what they did and saw.
///
/// Each write has a unique value, so that the checker knows which write a read saw. Thread-safe.
final class RecordedLoad: Sendable {
    struct Mix: Sendable {
        var clients = 4
        /// Keys that all clients share.
        var keys = 12
        var pauseMilliseconds: UInt32 = 2
        /// Every other client only reads and the rest only write, so that a slow read holds up no write.
        var separatesReads = false

        func isRead(_ client: Int, _ choice: UInt64) -> Bool {
            separatesReads ? client % 2 == 1 : choice > 5
        }
    }

    private let cluster: ClusterProcess
    private let mix: Mix
    /// The indexes of the nodes that clients contact, in order.
    private let known: Shared<[Int]>
    private let stop = StopFlag()
    private let successes = Shared(0)
    private let records: Mutex<[HistoryOperation]> = Mutex([])
    private let workers: Mutex<Workers?> = Mutex(nil)

    init(_ cluster: ClusterProcess, _ mix: Mix = Mix()) {
        self.cluster = cluster
        self.mix = mix
        known = Shared(Array(cluster.nodes.indices))
    }

    /// Sets the nodes that clients contact. Initially they use all nodes.
    func tell(_ nodes: [NodeProcess]) {
        known.change { $0 = cluster.nodes.indices.filter { place in nodes.contains { $0 === cluster.nodes[place] } } }
    }

    /// Waits until the clients have completed `count` more operations.
    func waitForSuccesses(_ count: Int) throws {
        let target = successes.value + count
        try poll(for: "\(count) more successful operations") { successes.value >= target ? () : nil }
    }

    func start(seed: UInt64) {
        let workers = Workers(mix.clients) { [self] number in
            var client = RecordingClient(number: number, cluster: cluster, known: known)
            var random = SplitMix64(seed: seed &+ UInt64(number))
            while !stop.isSet {
                let key = "key\(Int(random.next() % UInt64(mix.keys)))"
                let choice = random.next() % 10
                if mix.isRead(number, choice) {
                    let nodes = known.value
                    client.get(key, at: nodes[Int(random.next() % UInt64(nodes.count))])
                } else {
                    switch choice % 6 {
                    // A key unique to this client and written only once, so it must never go missing.
                    case 4: client.put("only-\(number)-\(client.operations.count)")
                    case 5: client.delete(key)
                    default: client.put(key)
                    }
                }
                if client.operations.last?.outcome == .ok { successes.change { $0 += 1 } }
                usleep(mix.pauseMilliseconds * 1_000)
            }
            records.withLock { $0.append(contentsOf: client.operations) }
        }
        self.workers.withLock { $0 = workers }
    }

    /// Stops the clients. Call this even if a test exits early, because they retain the cluster.
    func cancel() {
        stop.raise()
    }

    /// Stops the clients once the history is long enough to judge, then rereads every key on every node: acknowledged
    /// writes must still be there.
    ///
    /// - Parameter some: the nodes to read from; all by default.
    func finish(at some: [NodeProcess]? = nil) throws -> History {
        try poll(for: "a history that is long enough") { successes.value > History.minSuccesses ? () : nil }
        stop.raise()
        try workers.withLock { $0 }?.wait()
        var all = records.withLock { $0 }
        var reader = RecordingClient(number: mix.clients, cluster: cluster, known: known)
        for key in Set(all.map(\.key)).sorted() {
            for node in cluster.nodes.indices where some?.contains(where: { $0 === cluster.nodes[node] }) ?? true {
                // An election may make a read fail.
                try poll(for: "a last read of \(key) at \(cluster.nodes[node].nodeName)") {
                    reader.get(key, at: node) == .ok ? () : nil
                }
            }
        }
        all.append(contentsOf: reader.operations)
        return History(all)
    }
}

/// One client and its records. Not thread-safe.
struct RecordingClient {
    private let number: Int
    private let cluster: ClusterProcess
    private let known: Shared<[Int]>
    private let clients: [HTTPClient]
    /// The node that accepted the last write.
    private var leader = 0
    private(set) var operations: [HistoryOperation] = []

    init(number: Int, cluster: ClusterProcess, known: Shared<[Int]>) {
        self.number = number
        self.cluster = cluster
        self.known = known
        // A frozen node must not hold up a client for long.
        clients = cluster.nodes.map { $0.client(timeout: 8) }
    }

    mutating func put(_ key: String) {
        let value = "\(number).\(operations.count)"
        write(.put, key, value, "PUT", body: #"{"value":"\#(value.base64)"}"#)
    }

    mutating func delete(_ key: String) {
        write(.delete, key, nil, "DELETE", body: nil)
    }

    @discardableResult
    mutating func get(_ key: String, at node: Int) -> HistoryOperation.Outcome {
        let call = monotonicNanoseconds()
        var value: String?
        var outcome = HistoryOperation.Outcome.notApplied
        if let answer = try? clients[node].request("GET", "/kv/\(key.pathKey)"), let body = try? answer.json() {
            switch answer.status {
            case 200:
                value = body.value?.base64Decoded
                outcome = .ok
            case 404: outcome = .ok
            default: break
            }
        }
        record(.get, key, value, call: call, outcome, node)
        return outcome
    }

    private mutating func write(
        _ kind: HistoryOperation.Kind, _ key: String, _ value: String?, _ method: String, body: String?
    ) {
        let call = monotonicNanoseconds()
        var outcome = HistoryOperation.Outcome.notApplied
        let nodes = known.value
        if !nodes.contains(leader) { leader = nodes[0] }
        let first = leader
        for _ in 0...cluster.nodes.count {
            let node = leader
            do {
                let answer = try clients[node].request(method, "/kv/\(key.pathKey)", body: body)
                if answer.status == 307, let next = Self.redirected(answer, in: cluster) {
                    leader = next
                    continue
                }
                if answer.status == 200 {
                    outcome = .ok
                } else if try answer.json().outcome != "not_applied" {
                    outcome = .unknown
                }
            } catch HTTPClientError.notConnected {
                outcome = .notApplied
            } catch {
                outcome = .unknown
            }
            record(kind, key, value, call: call, outcome, node)
            // Advance from the first node tried, or nodes that redirect to each other would trap the client.
            if outcome != .ok { leader = nodes.first { $0 > first } ?? nodes[0] }
            return
        }
        record(kind, key, value, call: call, outcome, leader)
        leader = nodes.first { $0 > first } ?? nodes[0]
    }

    private mutating func record(
        _ kind: HistoryOperation.Kind, _ key: String, _ value: String?, call: UInt64,
        _ outcome: HistoryOperation.Outcome, _ node: Int
    ) {
        operations.append(
            HistoryOperation(
                client: number, kind: kind, key: key, value: value, call: call,
                return: outcome == .unknown ? nil : monotonicNanoseconds(), outcome: outcome,
                node: cluster.nodes[node].nodeName))
    }

    /// The node that a redirect points to.
    static func redirected(_ answer: HTTPAnswer, in cluster: ClusterProcess) -> Int? {
        guard let location = answer.headers["location"] else { return nil }
        let authority = location.dropFirst("http://".count).prefix { $0 != "/" }
        return cluster.nodes.firstIndex { "\($0.host):\($0.apiPort)" == authority }
    }
}
