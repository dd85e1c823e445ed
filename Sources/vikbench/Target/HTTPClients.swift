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
    /// Where puts go. Updated by redirects, and by ``findLeader()`` after a failure.
    private var leader: APITarget
    private var nextGuess = 0
    private var hasFailed = false
    private var hasAcknowledgement: Bool = false
    /// Whether followers are asked to forward puts, because the leader cannot be reached from here.
    private var forwards: Bool = false
    private var awaited: AwaitedAcknowledgement?

    private struct AwaitedAcknowledgement {
        let dead: APITarget
        let found: EventLoopPromise<NIODeadline>
    }

    private struct Client {
        var operation: Operation?
        var wasRedirected = false
        var started = NIODeadline.now()
        var connection: TargetConnection?
    }

    /// Well above the 5 seconds within which a node responds to any request.
    private static let answerTimeout = TimeAmount.seconds(15)
    private static let connectTimeout = TimeAmount.seconds(5)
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
        clients[client].wasRedirected = false
        clients[client].started = .now()
        send(client)
    }

    func findLeader() {
        guard hasFailed else { return }
        hasFailed = false
        leader = targets[nextGuess % targets.count]
        nextGuess += 1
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
            .connectTimeout(Self.connectTimeout)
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
                    let connection = TargetConnection(
                        target: target, authorization: targets.contains(target) ? authorization : nil
                    ) { [weak self] connection, event in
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
            if response.status == .temporaryRedirect, case .put = operation, !clients[client].wasRedirected,
                let target = response.location.flatMap(Self.target(of:)), trust != nil || !target.isSecure
            {
                clients[client].wasRedirected = true
                leader = target
                send(client)
            } else {
                let outcome = response.outcome(of: operation)
                switch outcome {
                case .acknowledged: noteAcknowledgement(by: connection.target)
                case .value: break
                case .failed: hasFailed = true
                }
                complete(client, outcome)
            }
        }
    }

    /// Ends the client's attempt, if it has one, because its connection has failed.
    private func fail(_ client: Int, _ kind: AttemptFailure.Kind, cause: String, at target: APITarget) {
        guard clients[client].operation != nil else { return }
        hasFailed = true
        let reason = "\(target): \(cause)"
        if clients[client].wasRedirected, !hasAcknowledgement, !forwards {
            forwards = true
            printNotice("puts go through a follower, because the leader cannot be reached at \(reason)")
        }
        complete(client, .failed(AttemptFailure(kind, cause: cause, reason: reason)))
    }

    private func complete(_ client: Int, _ outcome: Outcome) {
        guard clients[client].operation != nil else { return }
        clients[client].operation = nil
        completion(client, outcome)
    }

    /// Closes connections whose response is overdue, which gives their operations an unknown outcome.
    private func scheduleSweep() {
        eventLoop.assumeIsolated().scheduleTask(in: .seconds(1)) { [weak self] in
            guard let self else { return }
            let oldest = NIODeadline.now() - Self.answerTimeout
            for client in clients where client.operation != nil && client.started < oldest {
                client.connection?.timeOut()
            }
            scheduleSweep()
        }
    }

    /// The node in `http://host:port/path`.
    private static func target(of location: String) -> APITarget? {
        let parts = location.split(separator: "/", maxSplits: 3, omittingEmptySubsequences: false)
        return parts.count == 4 ? try? APITarget(url: parts[..<3].joined(separator: "/")) : nil
    }
}
