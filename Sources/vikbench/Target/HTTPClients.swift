import NIOCore
import NIOHTTP1
import NIOPosix
import VikClient
import VikDB
import VikWire

/// Clients of a running cluster's HTTP API. Each opens its own connection when it first needs it. Confined to their
/// event loop.
final class HTTPClients: SystemUnderTest {
    var completion: (_ client: Int, _ outcome: Outcome) -> Void = { _, _ in }
    private let targets: [APITarget]
    private let authorization: String?
    private let trust: APITrust?
    private let workload: Workload
    private let eventLoop: any EventLoop
    private var clients: [Client]
    /// Where puts go, always one of the targets. Updated by redirects, and by ``findLeader()`` after a failure.
    private var leader: APITarget
    /// The last node that failed an attempt while puts went to it.
    private var suspect: APITarget?
    private var hasAcknowledgement: Bool = false
    /// Whether followers are asked to forward puts, because the leader cannot be used directly.
    private var forwards: Bool = false
    private var silence = SilenceLimit()
    private var awaited: AwaitedAcknowledgement?

    private struct AwaitedAcknowledgement {
        let dead: APITarget
        let found: EventLoopPromise<NIODeadline>
    }

    private struct Client {
        var operation: Operation?
        var wasRerouted: Bool = false
        var started = NIODeadline.now()
        var connection: TargetConnection?
        var maxSilence: TimeAmount = .zero
    }

    private static let sweepInterval: TimeAmount = .milliseconds(100)
    private static let takeoverTimeout = TimeAmount.seconds(60)

    init(
        targets: [APITarget], _ trust: APITrust?, token: String?, clients: Int, _ workload: Workload,
        eventLoop: any EventLoop
    ) {
        self.targets = targets
        self.trust = trust
        authorization = token.map { "Bearer " + $0 }
        self.workload = workload
        self.eventLoop = eventLoop
        self.clients = Array(repeating: Client(), count: clients)
        leader = targets[0]
        scheduleSweep()
    }

    func perform(_ operation: Operation, client: Int) {
        clients[client].operation = operation
        clients[client].wasRerouted = false
        clients[client].started = .now()
        clients[client].maxSilence = targets.count == 1 ? SilenceLimit.longest : silence.time
        send(client)
    }

    /// Moves on to the next target. A late failure at an earlier one is no reason to leave a node that works.
    func findLeader() {
        guard suspect.take() == leader, let position = targets.firstIndex(of: leader) else { return }
        leader = (targets[position...] + targets[..<position]).first { $0 != leader } ?? leader
    }

    /// The time at which a node other than `dead` next acknowledges a put. Times out after a minute.
    func nextAcknowledgement(notFrom dead: APITarget) -> EventLoopFuture<NIODeadline> {
        let found = eventLoop.makePromise(of: NIODeadline.self)
        awaited = AwaitedAcknowledgement(dead: dead, found: found)
        let timeout = eventLoop.assumeIsolated().scheduleTask(in: Self.takeoverTimeout) { [self] in
            awaited = nil
            found.fail(BenchmarkError("no put was acknowledged within a minute of killing the leader"))
        }
        found.futureResult.whenComplete { _ in timeout.cancel() }
        return found.futureResult
    }

    private func noteAcknowledgement(by node: APITarget) {
        hasAcknowledgement = true
        guard let awaited, node != awaited.dead else { return }
        self.awaited = nil
        awaited.found.succeed(.now())
    }

    private func noteFailure(at node: APITarget) {
        if node == leader { suspect = node }
    }

    private func send(_ client: Int) {
        guard let operation = clients[client].operation else { return }
        let target =
            switch operation {
            case .put: leader
            case .get(_, let node): node.map { targets[$0] } ?? leader
            }
        if let connection = clients[client].connection {
            if connection.target == target, connection.isUsable {
                send(operation, on: connection)
                return
            }
            // Forget the connection first: if a client's own connection closes, its operation fails.
            clients[client].connection = nil
            connection.close()
        }
        connect(client, to: target)
    }

    private func send(_ operation: Operation, on connection: TargetConnection) {
        switch operation {
        case .put(let write):
            let path = workload.path(write.key)
            connection.send(.PUT, forwards ? path + "?forward=true" : path, body: workload.body(write))
        case .get(let key, _):
            connection.send(.GET, workload.path(key) + "?consistency=linearizable", body: nil)
        }
    }

    private func connect(_ client: Int, to target: APITarget) {
        let trust = target.isSecure ? trust : nil
        ClientBootstrap(group: eventLoop)
            .connectTimeout(clients[client].maxSilence)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(KernelTimeout.option, value: KernelTimeout.postponed)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    if let trust { try channel.pipeline.syncOperations.addHandlers(trust.dialling(target)) }
                    try channel.pipeline.syncOperations.addHTTPClientHandlers()
                }
            }
            .connect(host: target.host, port: target.port)
            .hop(to: eventLoop)
            .assumeIsolated()
            .whenComplete { [self] result in
                do {
                    let channel = try result.get()
                    let connection = TargetConnection(target: target, authorization: authorization) {
                        [weak self] connection, event in
                        self?.handle(event, of: client, from: connection)
                    }
                    try channel.pipeline.syncOperations.addHandler(connection)
                    clients[client].connection = connection
                    send(client)
                } catch {
                    fail(client, .transient, cause: TargetConnection.cause(of: error), at: target)
                }
            }
    }

    private func handle(_ event: TargetConnection.Event, of client: Int, from connection: TargetConnection) {
        guard clients[client].connection === connection else { return }
        switch event {
        case .closed(let cause):
            clients[client].connection = nil
            fail(client, .unknown, cause: cause, at: connection.target)
        case .response(let response):
            guard let operation = clients[client].operation else { return }
            if case .put = operation, response.status != .ok, !clients[client].wasRerouted, reroute(after: response) {
                clients[client].wasRerouted = true
                send(client)
            } else {
                let outcome = response.outcome(of: operation)
                switch outcome {
                case .acknowledged:
                    silence.noteAcknowledgement(after: connection.lastResponse - clients[client].started)
                    noteAcknowledgement(by: connection.target)
                case .value: break
                case .failed: noteFailure(at: connection.target)
                }
                complete(client, outcome)
            }
        }
    }

    /// Finds another way for puts if the response is a follower's, and returns whether it is.
    ///
    /// A redirect is followed only to a target. From here, any other address may belong to another cluster, as a remote
    /// node's localhost does.
    private func reroute(after response: TargetConnection.Response) -> Bool {
        if response.status == .temporaryRedirect, let target = response.location.flatMap(Self.target(of:)) {
            if targets.contains(target) {
                leader = target
            } else {
                forwardPuts(because: "the leader's address, \(target), is not in --target")
            }
            return true
        }
        guard response.isUnableToRedirect else { return false }
        forwardPuts(because: "it cannot redirect them: start each node with its own -advertise-addr")
        return true
    }

    private func forwardPuts(because reason: String) {
        guard !forwards else { return }
        forwards = true
        printNotice("puts go through a follower, because \(reason)")
    }

    /// Ends the client's attempt, if it has one, because its connection has failed.
    private func fail(_ client: Int, _ kind: AttemptFailure.Kind, cause: String, at target: APITarget) {
        guard clients[client].operation != nil else { return }
        noteFailure(at: target)
        let isTimeout = .now() >= clients[client].started + clients[client].maxSilence
        if isTimeout { silence.noteTimeout(after: clients[client].maxSilence) }
        let mayBeSlow = isTimeout && kind == .unknown
        let reason = "\(target): \(cause)"
        if clients[client].wasRerouted, !hasAcknowledgement, !mayBeSlow {
            forwardPuts(because: "the leader cannot be reached at \(reason)")
        }
        complete(client, .failed(AttemptFailure(kind, cause: cause, reason: reason)))
    }

    private func complete(_ client: Int, _ outcome: Outcome) {
        guard clients[client].operation != nil else { return }
        clients[client].operation = nil
        completion(client, outcome)
    }

    private func scheduleSweep() {
        eventLoop.assumeIsolated().scheduleTask(in: Self.sweepInterval) { [weak self] in
            self?.closeOverdueConnections()
            self?.scheduleSweep()
        }
    }

    /// Gives their operations an unknown outcome. A node that responds to others is only busy, and gets more time.
    private func closeOverdueConnections() {
        let now = NIODeadline.now()
        let late = clients.filter { $0.operation != nil && $0.started + $0.maxSilence < now }
        guard !late.isEmpty else { return }
        let recent = clients.compactMap(\.connection).filter { $0.lastResponse + SilenceLimit.shortest > now }
        let busy = targets.filter { target in recent.contains { $0.target == target } }
        for client in late {
            guard let connection = client.connection else { continue }
            let limit = busy.contains(connection.target) ? SilenceLimit.longest : client.maxSilence
            if client.started + limit < now { connection.timeOut(after: limit) }
        }
    }

    /// The node in `http://host:port/path`.
    private static func target(of location: String) -> APITarget? {
        let parts = location.split(separator: "/", maxSplits: 3, omittingEmptySubsequences: false)
        return parts.count == 4 ? try? APITarget(url: parts[..<3].joined(separator: "/")) : nil
    }
}

/// How long a node may respond to nobody before its clients try another. It has no clock.
///
/// Only an acknowledged put lowers it: redirects, errors and gets are quick even when every disk is slow.
package struct SilenceLimit {
    /// As long as the first attempt of a `VikClient`.
    package static let shortest: TimeAmount = .milliseconds(2_500)
    /// Well above the 5 seconds within which a node responds to any request.
    static let longest: TimeAmount = .seconds(15)

    package private(set) var time: TimeAmount = Self.shortest

    package init() {}

    /// - Parameter limit: what ``time`` was when that attempt began, so that simultaneous timeouts count once.
    package mutating func noteTimeout(after limit: TimeAmount) {
        time = min(max(time, limit * 2), Self.longest)
    }

    package mutating func noteAcknowledgement(after latency: TimeAmount) {
        time = min(max(Self.shortest, latency * 3), Self.longest)
    }
}
