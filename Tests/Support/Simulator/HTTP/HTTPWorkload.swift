import Foundation
import NIOCore
import VikGateway
import VikNode
import VikPlatform
import VikService
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// A run whose clients speak HTTP to the production gateway: faults with all checks, then a calm phase in which every
/// client must be served, and finally a check that nothing is left behind. Bound to its simulation.
final class HTTPWorkload {
    let profile: HTTPProfile
    unowned let simulation: Simulation
    /// Whether clients begin new requests, and whether their connections may break or stall.
    private(set) var isIssuing = true
    private var isHostile = true
    /// The highest index that any client has seen acknowledged.
    var acknowledged: LogIndex = 0
    /// That of the writer which has used one last, for others to be its clone.
    var lastSlot: HTTPWriter.Slot?
    /// The keep-alive connection to each process, by its number.
    private var idle: [Int: SimulatedConnection] = [:]
    private var callCount = 0
    private var changeCache: [LogIndex: [Change]] = [:]
    private(set) lazy var grouper = WriteGrouper(self)
    private(set) lazy var timeliness = TimelinessCheck(self)

    init(_ profile: HTTPProfile, in simulation: Simulation) {
        self.profile = profile
        self.simulation = simulation
    }

    var model: StateModel { simulation.oracle.model }
    var level: Level { simulation.oracle.configuration?.level ?? .first }
    /// The levels that a node may believe in. While the level rises, it may lag or be ahead of what is committed.
    var possibleLevels: [Level] { profile.raisesLevel ? [profile.firstLevel, .newest] : [level] }

    func run() {
        defer { for node in simulation.nodes { node.process?.gateway.take()?.shutDown() } }
        guard simulation.startCluster() != nil else { return simulation.fail("the cluster does not start") }
        simulation.run(for: 300_000)
        guard !profile.usesTokens else { return runWithTokens() }
        let writers = (0..<profile.writers).map { HTTPWriter(number: $0, self) }
        let watchers = (0..<profile.watchers).map { HTTPWatcher(number: $0, self) }
        let bulk = BulkWriter(self)
        let reader = HTTPReader(self)
        let holders = (0..<3).map { LeaseHolder(number: $0, self) }
        let counter = CounterClient(self)
        let etcdWatcher = EtcdWatcher(self)
        let historian = HistoryClient(self)
        let archiver = LogClient(self)
        let etcdClients = (0..<2).map { EtcdClient(number: $0, self) }
        let lockClients = (0..<3).map { _ in EtcdLockClient(self) }
        for start in writers.map({ $0.next }) + holders.map({ $0.acquire }) + [bulk.next, reader.next] { start() }
        for start in etcdClients.map({ $0.next }) + [counter.next, etcdWatcher.connect, historian.next] { start() }
        archiver.next()
        for client in lockClients { client.next() }
        // A fleet starts at once, here or when the keys have been loaded.
        simulation.schedule(after: pick(0, 1_000_000)) { for watcher in watchers { watcher.connect() } }
        if profile.isTimely { timeliness.start() }
        if profile.raisesLevel { simulation.schedule(after: draw(0...2_000_000)) { [unowned self] in raiseLevel() } }
        if profile.fullDiskChance > 0 {
            simulation.schedule(after: draw(0...4_000_000)) { [unowned self] in fillDisks() }
        }
        simulation.startFaults()
        simulation.run(for: simulation.profile.faultyTime)

        isIssuing = false
        isHostile = false
        simulation.endFaults(restarting: true)
        // Requests that outlasted their clients end within their timeouts.
        simulation.run(for: 6_000_000)
        simulation.proveLiveness()
        let committed = simulation.oracle.committedIndex
        if !simulation.run(
            within: 2 * Simulation.livenessBound, until: { watchers.allSatisfy { $0.position >= committed } })
        {
            simulation.fail("watchers do not reach entry \(committed): \(watchers.map(\.position))")
        }
        for writer in writers { writer.checkOutcomes() }
        etcdWatcher.finish()
        for watcher in watchers { watcher.stop() }
        proveEveryNodeServes()
        proveNothingIsLeft()
        extendLifetime(
            (writers, watchers, bulk, reader, holders, counter, etcdClients, etcdWatcher, historian, archiver))
        extendLifetime(lockClients)
    }

    private func runWithTokens() {
        guard let tokens = TokenWorkload(self) else { return simulation.fail("the first token cannot be created") }
        simulation.startFaults()
        simulation.run(for: simulation.profile.faultyTime)
        isIssuing = false
        isHostile = false
        simulation.endFaults(restarting: true)
        simulation.run(for: 6_000_000)
        guard simulation.run(within: Simulation.livenessBound, until: { simulation.isSettled }) else {
            return simulation.fail("the cluster does not settle")
        }
        simulation.checkStates()
        tokens.finish()
    }

    // MARK: Requests

    /// Sends a request, in pieces and possibly with trouble, and follows its redirects.
    ///
    /// - Parameter done: gets nil if the connection broke or the client gave up.
    func call(
        _ request: HTTPCall, at node: SimulatedNode, redirects: Int = 3, _ done: @escaping (SimulatedResponse?) -> Void
    ) {
        let process = node.process?.number ?? 0
        let trouble = request.mayBreak ? trouble(scale: 300) : .init()
        let kept = idle.removeValue(forKey: process).flatMap { $0.isReusable ? $0 : nil }
        guard let connection = kept ?? connect(to: node) else { return simulation.schedule(after: 1_000) { done(nil) } }
        var parser = ResponseParser()
        var body = [UInt8]()
        var isOver = false
        simulation.trace.note(20, UInt64(node.position), text: "\(node.nodeName) gets \(request.brief)")
        connection.send(request.encoded(for: node), isStream: false, trouble) {
            [unowned self, unowned connection] bytes in
            guard !isOver else { return }
            guard let bytes else {
                isOver = true
                return done(nil)
            }
            body += parser.parse(bytes)
            guard parser.isComplete, var response = parser.response else { return }
            isOver = true
            response.body = String(decoding: body, as: UTF8.self)
            response.bytes = body
            connection.finish()
            if connection.isReusable, response.header("Connection") == nil, trouble.breaksInResponse == nil,
                idle[process] == nil
            {
                idle[process] = connection
            } else {
                connection.close()
            }
            check(response, to: request, at: node)
            guard response.status == 307, redirects > 0, let location = response.header("Location"),
                let leader = simulation.nodes.first(where: { location.hasPrefix("http://\($0.nodeName):") })
            else { return done(response) }
            // A redirect may concern only the last attempt.
            guard response.string("outcome") != "unknown" else { return done(response) }
            simulation.coverage[.httpRedirects] += 1
            call(request, at: leader, redirects: redirects - 1, done)
        }
        simulation.schedule(after: request.timeout) {
            guard !isOver else { return }
            isOver = true
            connection.close()
            done(nil)
        }
    }

    /// Checks what holds for every response.
    private func check(_ response: SimulatedResponse, to request: HTTPCall, at node: SimulatedNode) {
        simulation.coverage[.httpResponses] += 1
        simulation.trace.note(
            21, UInt64(response.status), UInt64(response.body.utf8.count),
            text: "\(node.nodeName) answers \(request.brief): \(response.status) \(response.body.prefix(200))")
        if response.status == 507 { simulation.coverage[.httpDiskFull] += 1 }
        // The client of history judges the rejection of a time.
        if [0, 400, 405, 413, 500, 501].contains(response.status) && !response.body.contains(#""candidates""#)
            || !profile.usesTokens && [401, 403].contains(response.status)
        {
            fail(request, response)
        }
    }

    func fail(_ request: HTTPCall, _ response: SimulatedResponse?, _ expectation: String = "") {
        let got = response.map { "\($0.status) \($0.body.prefix(400))" } ?? "no response"
        simulation.fail("\(request.brief) gets \(got) \(expectation.prefix(400))")
    }

    /// Nil if the node does not listen.
    func connect(to node: SimulatedNode) -> SimulatedConnection? {
        callCount += 1
        guard let gateway = node.process?.gateway, !gateway.isStopping else { return nil }
        return SimulatedConnection(to: gateway, from: callCount)
    }

    /// - Parameter scale: the typical number of bytes in the response.
    func trouble(scale: Int, percent: Int = 6) -> SimulatedConnection.Trouble {
        var trouble = SimulatedConnection.Trouble()
        guard isHostile else { return trouble }
        if chance(2) { trouble.breaksInRequest = Int(draw(0...200)) }
        if chance(percent) { trouble.breaksInResponse = Int(draw(1...UInt64(scale))) }
        if chance(percent / 2) { trouble.stall = (Int(draw(0...UInt64(scale))), draw(10_000...3_000_000)) }
        return trouble
    }

    /// Runs `action` after a pause, unless the clients have stopped by then.
    func after(_ pause: ClosedRange<UInt64>, _ action: @escaping () -> Void) {
        simulation.schedule(after: draw(pause)) { [unowned self] in if isIssuing { action() } }
    }

    func anyNode() -> SimulatedNode { simulation.nodes.randomElement(using: &simulation.random)! }
    func chance(_ percent: Int) -> Bool { simulation.chance(percent) }
    func draw(_ range: ClosedRange<UInt64>) -> UInt64 { simulation.draw(range) }
    func pick<Value>(_ values: Value...) -> Value { values.randomElement(using: &simulation.random)! }

    /// What a committed entry changed, according to the model.
    func changes(at index: LogIndex) -> [Change] {
        if let known = changeCache[index] { return known }
        guard let entry = simulation.oracle.committedEntry(at: index) else { return [] }
        changeCache[index] = simulation.changes(of: entry)
        return changes(at: index)
    }

    // MARK: The operator

    /// Restarts one node after another without `-hold-level`.
    private func raiseLevel() {
        simulation.hostility.nodeOptions.heldLevel = .newest
        simulation.coverage[.levelsRaised] += 1
        for node in simulation.nodes {
            simulation.schedule(after: UInt64(node.position) * 500_000) { [unowned simulation] in
                simulation.crash(node, keep: .all, restartAfter: 50_000)
            }
        }
    }

    private func fillDisks() {
        let reserve = Int(simulation.profile.nodeOptions.minFreeBytes)
        for node in simulation.nodes where chance(profile.fullDiskChance) {
            node.disk.capacity = node.disk.usedBytes + reserve
        }
    }

    // MARK: The calm phase

    func callNow(_ request: HTTPCall, at node: SimulatedNode) -> SimulatedResponse? {
        var result: SimulatedResponse??
        call(request, at: node) { result = $0 }
        simulation.run(within: Simulation.livenessBound) { result != nil }
        return result ?? nil
    }

    private func proveEveryNodeServes() {
        if profile.raisesLevel, level < .newest { simulation.fail("the level stays at \(level)") }
        let requests = [
            HTTPCall("PUT", "/raw/calm", "1"), HTTPCall("PUT", "/raw/calm?ttl=1", "1"),
            HTTPCall("POST", "/lease", #"{"ttl":1}"#).withKey("calm"),
            HTTPCall("PUT", "/raw/once", "1").withKey("once"), HTTPCall("GET", "/raw/calm"), HTTPCall("GET", "/lease"),
            HTTPCall("POST", "/raw/count?increment=1"),
            HTTPCall("POST", "/v3/kv/put", #"{"key":"\#("calm".base64)"}"#),
            HTTPCall("GET", "/readyz"), HTTPCall("GET", "/health"), HTTPCall("GET", "/cluster/members"),
        ]
        for node in simulation.nodes {
            for request in requests where simulation.violation == nil {
                let response = callNow(request, at: node)
                if response?.status != 200 {
                    fail(request, response, "at \(node.nodeName) of a calm cluster at level \(level)")
                }
            }
        }
    }

    /// Deletes every key and lets everything else expire. Records, pins, buffers and disk use must then be gone.
    private func proveNothingIsLeft() {
        let deletion = HTTPCall("DELETE", "/kv/range?all=true&forward=true")
        for _ in 0..<50 where simulation.violation == nil && !model.newest.values.isEmpty {
            let response = callNow(deletion, at: anyNode())
            // Small memtables fill up faster than they are flushed.
            if response?.status == 429 {
                simulation.run(for: 100_000)
            } else if response?.status != 200 {
                fail(deletion, response)
            }
        }
        for connection in idle.sorted(by: { $0.key < $1.key }) { connection.value.close() }
        let processes = simulation.nodes.compactMap(\.process)
        func waitUntilEmpty(_ remains: (SimulatedProcess) -> String?) {
            for _ in 0..<60 where processes.contains(where: { remains($0) != nil }) { simulation.run(for: 500_000) }
            for process in processes {
                if let what = remains(process) { simulation.fail("\(process.node.nodeName) still has \(what)") }
            }
        }
        waitUntilEmpty(leftovers)
        guard simulation.violation == nil else { return }
        for process in processes {
            if process.engine.statistics.counters.staleRecords > 0 { simulation.coverage[.staleRecords] = 1 }
            simulation.ask(.mergeTables, at: process.node.position)
        }
        simulation.run(for: 500_000)
        waitUntilEmpty { process in
            // Effects stay as long as the log has their entries.
            let effects = (process.log.base.index..<simulation.oracle.committedIndex).reduce(0) { sum, index in
                sum + 64 + changes(at: index + 1).reduce(0) { $0 + ($1.value == nil ? $1.key.readableBytes + 2 : 25) }
            }
            let bytes = process.engine.statistics.tableBytes
            let allowed = 4_096 + 2 * effects + 64 * model.labels.labelCount
            if bytes > allowed { simulation.ask(.mergeTables, at: process.node.position) }
            return bytes > allowed ? "\(bytes) bytes of tables" : nil
        }
        simulation.run(within: Simulation.livenessBound) { simulation.isSettled }
        if simulation.violation == nil { simulation.checkStates() }
    }

    private func leftovers(in process: SimulatedProcess) -> String? {
        if let (connections, bytes, feed) = process.gateway?.loop.usage,
            connections + bytes + feed.watchers + feed.bytes + feed.items > 0
        {
            return "\(connections) connections, \(bytes) bytes and \(feed)"
        }
        if process.board.metrics.pinnedStates > 0 { return "pinned states" }
        // The configuration, the clock and the summary of idempotency keys remain.
        let records = (try? ClusterModel(of: process.engine))?.records ?? .max
        return records > 4 ? "\(records) records" : nil
    }
}

/// A request of a simulated client. A plain value.
struct HTTPCall {
    let method: String
    let target: String
    let body: String
    var headers: [String] = []
    /// When the client gives up, in microseconds.
    var timeout: UInt64 = 4_000_000
    var mayBreak = true

    init(_ method: String, _ target: String, _ body: String = "") {
        self.method = method
        self.target = target
        self.body = body
    }

    func withKey(_ key: String) -> HTTPCall {
        var call = self
        call.headers.append("Idempotency-Key: \(key)")
        return call
    }

    func withToken(_ token: String?) -> HTTPCall {
        var call = self
        if let token { call.headers.append("Authorization: Bearer \(token)") }
        return call
    }

    var brief: String { "\(method) \(target.prefix(120)) \(headers) \(body.prefix(120))" }

    func encoded(for node: SimulatedNode) -> ByteBuffer {
        let fields = headers + ["Host: \(node.nodeName):8080", "Content-Length: \(body.utf8.count)"]
        return ByteBuffer(string: "\(method) \(target) HTTP/1.1\r\n\(fields.joined(separator: "\r\n"))\r\n\r\n\(body)")
    }
}

extension Sequence<UInt8> {
    /// Encoded by Foundation, independently of the gateway.
    var base64: String { Data(self).base64EncodedString() }
}

extension String {
    var base64: String { utf8.base64 }
}
