import Logging
import NIOCore
import NIOPosix
import Synchronization
import VikGateway
import VikNetwork
import VikNode
import VikPlatform
import VikService
import VikStorage
import VikWire

/// A running node: stores, threads, loop, transport and gateway.
///
/// Usable from any thread; ``start(_:logger:)`` and ``stop()`` block, so call them on a program's main thread.
package final class Node: KeyValueService {
    package let identity: NodeIdentity
    package let tokens: any TokenDirectory
    package let cutoffs: any HistoryCutoffSource
    package let gatewayMetrics = GatewayMetrics()
    let inbox: LoopInbox
    private let board: StatusBoard
    let executor: ThreadExecutor
    package let api: ClientAPI
    private let certificates: CertificatesInUse
    let nodeGroup: MultiThreadedEventLoopGroup
    /// What keeps files open. ``stop()`` releases it, because the gateway never releases the node itself.
    let resources: Mutex<(stores: LockedStore, loop: NIOLoopBound<NodeLoop>)?>
    let ended: EventLoopFuture<StorageError?>

    /// How long a stop waits for requests in flight before it closes their connections.
    static let stopLimit = TimeAmount.seconds(3)
    /// How long a stop waits before it fails pending requests, so that the responses go out before connections close.
    static let waitLimit = TimeAmount.milliseconds(2_500)
    /// The maximum duration of a stop, even if something hangs.
    static let endLimit = TimeAmount.seconds(9)
    /// How long a stop waits for a new leader, and the polling interval.
    static let transferLimit = TimeAmount.seconds(1)
    static let transferPollInterval: TimeAmount = .milliseconds(2)
    /// A stop waits only for voters that were heard from within this time.
    static let transferContactLimit: NodeDuration = .seconds(1)

    init(
        identity: NodeIdentity, tokens: any TokenDirectory, cutoffs: any HistoryCutoffSource, stores: LockedStore,
        inbox: LoopInbox, board: StatusBoard, executor: ThreadExecutor,
        api: ClientAPI, certificates: CertificatesInUse, nodeGroup: MultiThreadedEventLoopGroup,
        loop: NIOLoopBound<NodeLoop>,
        ended: EventLoopFuture<StorageError?>
    ) {
        self.identity = identity
        self.tokens = tokens
        self.cutoffs = cutoffs
        self.inbox = inbox
        self.board = board
        self.executor = executor
        self.api = api
        self.certificates = certificates
        self.nodeGroup = nodeGroup
        resources = Mutex((stores, loop))
        self.ended = ended
    }

    // MARK: KeyValueService

    package func write(_ proposal: Proposal, for caller: Caller<WriteOutcome>) {
        let offer = inbox.offer(.request(.write(proposal, caller)), bytes: proposal.payload.readableBytes)
        if let rejection = offer.rejection { caller.deliver(.notApplied(rejection)) }
    }

    package func read(_ query: Query, _ options: ReadOptions, for caller: Caller<ReadOutcome>) {
        let offer = inbox.offer(.request(.read(query, options, caller)), bytes: 0)
        if let rejection = offer.rejection { caller.deliver(.notServed(rejection)) }
    }

    package func administer(
        _ request: AdminRequest, forwards: Bool, stamp: AuthorizationStamp, for caller: Caller<AdminOutcome>
    ) {
        let offer = inbox.offer(.request(.administer(request, forwards: forwards, stamp: stamp, caller)), bytes: 0)
        if let rejection = offer.adminRejection { caller.deliver(.notChanged(rejection)) }
    }

    package func report(_ subject: PeerRequest.Subject, of nodeName: String, for caller: Caller<ReportOutcome>) {
        let offer = inbox.offer(.request(.report(subject, of: nodeName, caller)), bytes: 0)
        if let rejection = offer.adminRejection { caller.deliver(.noReport(rejection)) }
    }

    package func backUp(_ step: BackupStep, for caller: Caller<BackupOutcome>) {
        let offer = inbox.offer(.request(.backUp(step, caller)), bytes: 0)
        if let rejection = offer.rejection { caller.deliver(.notServed(rejection)) }
    }

    /// If the inbox is full, the backup times out instead.
    package func abandonBackup(_ id: UInt64) { _ = inbox.offer(.request(.abandonBackup(id)), bytes: 0) }

    package func flush() { inbox.flush() }

    package var status: NodeStatus { board.status }
    package var isLeading: Bool { board.isLeading }
    package var metrics: NodeMetrics {
        var metrics = board.metrics
        gatewayMetrics.copy(into: &metrics)
        let api = certificates.api?.current.validities
        let peers = certificates.peers?.current.validities
        metrics.apiCertificateExpiry = api?.own?.upperBound
        metrics.peerCertificateExpiry = peers?.own?.upperBound
        metrics.apiAuthorityExpiry = api?.firstAuthorityEnd
        metrics.peerAuthorityExpiry = peers?.firstAuthorityEnd
        return metrics
    }
    package var counters: NodeCounters { board.counters }
    /// Bytes sent on replication connections since the start.
    package var wireBytes: UInt64 { counters.wireBytes }

    /// Calls `callback` once, with nil when the node has closed, or with the error that stopped it.
    package func onEnd(_ callback: @escaping @Sendable (StorageError?) -> Void) {
        ended.whenSuccess(callback)
    }
}

extension LoopInbox.Offer {
    fileprivate var rejection: Rejection? {
        switch self {
        case .taken: nil
        case .closed: .stopping
        case .full: .overloaded
        }
    }

    fileprivate var adminRejection: AdminRejection? {
        switch self {
        case .taken: nil
        case .closed: .notReady(Rejection.stoppingReason)
        case .full: .notReady("it has too many pending requests")
        }
    }
}

extension Node {
    /// Whether it serves only clients on its own machine at the moment (invariant 58).
    package var isLocal: Bool { api.mayBeLocal && tokens.policy.mode != .enforce && !status.hasRemoteMembers }

    /// Whether clients need no token at the moment, and are not about to.
    package var isOpen: Bool { tokens.policy.mode != .enforce && !identity.member.hasRootToken }

    /// The probe results, and a short description of the node's state.
    package var health: (isLive: Bool, isReady: Bool, status: String) {
        let status = status.reportable
        let words =
            status.complaint ?? (status.isReplicated ? "\(status.role.rawValue) in term \(status.term)" : "alone")
        return (ProbeText.live(self.status).isPassed, ProbeText.ready(status).isPassed, words)
    }

    /// This node's report for clients of other members, exactly as its own clients see it. Nil for the shell's.
    func text(about subject: PeerRequest.Subject) -> ByteBuffer? {
        switch subject {
        case .status: Response.clusterStatus(status.reportable).body
        case .metrics:
            ByteBuffer(
                string: MetricsText(status.reportable, counters, metrics, droppedAuditLines: api.auditLog?.droppedLines)
                    .text)
        case .tokenUse(let ids): tokens.usage.report(on: ids).text
        case .change, .checkReport: nil
        }
    }
}
