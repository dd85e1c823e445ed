import Logging
import NIOCore
import NIOPosix
import VikPlatform
import VikService
import VikStorage
import VikTransport
import VikWire

/// Asks the members at `-join` for this node's member id until one of them knows it. Has its own thread; usable from
/// any thread.
package final class Joining: Sendable {
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private let rounds: NIOLoopBound<JoinRounds>

    /// At most one of the two closures is called, once, on that thread.
    package init(
        _ join: JoinQuestion, _ request: JoinRequest, options: TransportOptions, logger: Logger,
        whenJoined: @escaping @Sendable (JoinedMember) -> Void, whenTimedOut: @escaping @Sendable () -> Void = {}
    ) {
        let eventLoop = group.next()
        rounds = try! eventLoop.submit {
            let rounds = JoinRounds(
                join, request, eventLoop: eventLoop, options: options, logger: logger, whenJoined: whenJoined)
            rounds.start()
            if let timeout = join.timeout { rounds.giveUpWithoutReply(after: timeout, then: whenTimedOut) }
            return NIOLoopBound(rounds, eventLoop: eventLoop)
        }.wait()
    }

    /// Stops asking, and blocks until the thread has ended.
    package func stop() {
        try? group.next().submit { [rounds] in rounds.value.stop() }.wait()
        try? group.syncShutdownGracefully()
    }
}

/// Asks each address independently, with backoff, until one member knows this node. Bound to its loop.
final class JoinRounds {
    private let join: JoinQuestion
    private let request: JoinRequest
    private let eventLoop: any EventLoop
    private let options: TransportOptions
    private let logger: Logger
    private let whenJoined: (JoinedMember) -> Void
    private let resolver: NameResolver
    private let members: [AskedMember]
    private var hasToldOperator = false
    private var hasToldOfReplacement = false
    private var hasReply: Bool = false
    /// Stopped, joined or timed out.
    private var isOver = false

    private final class AskedMember {
        let address: PeerAddress
        var backoff: ExponentialBackoff
        /// The last logged reason why it did not answer. Each is logged once.
        var trouble: String?

        init(_ address: PeerAddress, _ backoff: ExponentialBackoff) {
            self.address = address
            self.backoff = backoff
        }
    }

    init(
        _ join: JoinQuestion, _ request: JoinRequest, eventLoop: any EventLoop, options: TransportOptions,
        logger: Logger, whenJoined: @escaping (JoinedMember) -> Void
    ) {
        self.join = join
        self.request = request
        self.eventLoop = eventLoop
        self.options = options
        self.logger = logger
        self.whenJoined = whenJoined
        let resolver = NameResolver(eventLoop: eventLoop, lookUp: options.lookUp)
        self.resolver = resolver
        members = join.members.enumerated().map { place, address in
            AskedMember(
                PeerAddress(address, resolver: resolver, eventLoop: eventLoop, options: options, logger: logger),
                options.redialBackoff(seed: options.seed &+ UInt64(place)))
        }
    }

    func start() {
        for member in members { ask(member) }
    }

    func giveUpWithoutReply(after timeout: TimeAmount, then whenTimedOut: @escaping () -> Void) {
        eventLoop.assumeIsolated().scheduleTask(in: timeout) {
            guard !self.isOver, !self.hasReply else { return }
            self.isOver = true
            whenTimedOut()
        }
    }

    func stop() {
        isOver = true
        for member in members { member.address.stop() }
        resolver.close()
    }

    private func ask(_ member: AskedMember) {
        guard !isOver else { return }
        JoinClient.ask(member.address, request, on: eventLoop, options: options).assumeIsolated().whenComplete {
            guard !self.isOver else { return }
            guard let joined = self.judge($0, from: member) else { return self.askLater(member) }
            self.checkAddressIsLocal(joined) { isHere in
                guard !self.isOver else { return }
                guard isHere else { return self.askLater(member) }
                self.isOver = true
                self.whenJoined(joined)
            }
        }
    }

    private func askLater(_ member: AskedMember) {
        eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(member.backoff.nextPause())) { self.ask(member) }
    }

    /// Checks whether the member's recorded address belongs to this machine. It does not if this machine was replaced
    /// and has come back, in which case the node could not even listen on that address.
    private func checkAddressIsLocal(_ joined: JoinedMember, _ found: @escaping (Bool) -> Void) {
        guard join.keepsAddress, join.advertised == nil, let member = joined.configuration.member(joined.id),
            let address = try? HostPort.parse(member.address)
        else { return found(true) }
        let place = PeerAddress(address, resolver: resolver, eventLoop: eventLoop, options: options, logger: logger)
        place.find { [self] result in
            let addresses = (try? result.get()) ?? []
            let isHere = addresses.isEmpty || addresses.contains { SystemHosts.isBindable($0.ipAddress ?? "") != false }
            if !isHere, !hasToldOfReplacement {
                hasToldOfReplacement = true
                logger.warning(
                    "another machine has this node's place in the cluster: stop this one, or give it another -node-id",
                    metadata: ["there": "\(address)"])
            }
            withExtendedLifetime(place) { found(isHere) }
        }
    }

    private func judge(_ result: Result<JoinClient.Answer, any Error>, from member: AskedMember) -> JoinedMember? {
        switch result {
        case .success(let answer):
            hasReply = true
            member.trouble = nil
            if case .member(let id, let configuration) = answer.reply {
                return JoinedMember(id: id, configuration: configuration)
            }
            tellOperator(ownHost: answer.ownHost)
        case .failure(let error):
            let cause = (error as? JoinClient.Failure)?.cause ?? "\(error)"
            if member.trouble != cause {
                member.trouble = cause
                logger.warning(
                    "cannot ask a member to join: \(error)", metadata: ["member": "\(member.address.address)"])
            }
        }
        return nil
    }

    /// Logs, once, the command with which an operator adds this node.
    private func tellOperator(ownHost: String?) {
        guard !hasToldOperator else { return }
        hasToldOperator = true
        let found = ownHost.flatMap { try? HostPort(host: $0, port: join.port) }
        let address = (join.advertised ?? found)?.description ?? "host:\(join.port)"
        logger.notice(
            """
            the cluster does not know this node yet; it waits until somebody adds it, on the machine of any member: \
            vikdb add \(request.nodeName.shellQuoted) \(address.shellQuoted)
            """)
    }
}

/// Stands in for a node that waits to join its cluster. It is live but not ready, and rejects every request with the
/// reason.
package final class WaitingNode: KeyValueService {
    private static let reason = "it is not a member of its cluster yet; its log says what it is waiting for"

    private let nodeName: String
    package let tokens: any TokenDirectory = TokenRegistry()
    package let cutoffs: any HistoryCutoffSource = HistoryCutoffRegistry()
    package let gatewayMetrics = GatewayMetrics()

    /// - Parameter nodeName: `-node-id`.
    package init(nodeName: String) {
        self.nodeName = nodeName
    }

    package func write(_ proposal: Proposal, for caller: Caller<WriteOutcome>) {
        caller.deliver(.notApplied(.notReady(Self.reason)))
    }

    package func read(_ query: Query, _ options: ReadOptions, for caller: Caller<ReadOutcome>) {
        caller.deliver(.notServed(.notReady(Self.reason)))
    }

    package func administer(
        _ request: AdminRequest, forwards: Bool, stamp: AuthorizationStamp, for caller: Caller<AdminOutcome>
    ) {
        caller.deliver(.notChanged(.notReady(Self.reason)))
    }

    package func report(_ subject: PeerRequest.Subject, of nodeName: String, for caller: Caller<ReportOutcome>) {
        caller.deliver(.noReport(.notReady(Self.reason)))
    }

    package func backUp(_ step: BackupStep, for caller: Caller<BackupOutcome>) {
        caller.deliver(.notServed(.notReady(Self.reason)))
    }

    package func abandonBackup(_ id: UInt64) {}

    package var status: NodeStatus {
        var status = NodeStatus(isReplicated: true, nodeID: nodeName)
        status.role = .unknown
        status.trouble = Self.reason
        status.endsWatches = true
        return status
    }
    package var counters: NodeCounters { NodeCounters() }
    package var metrics: NodeMetrics { NodeMetrics() }
}
