import VikWire

/// The node as its clients see it: the facade between the gateway (or a benchmark) and the node's loop.
///
/// Calls may come from any thread and return at once. Each gets one reply. Replies come in batches, so that a busy node
/// wakes a sink once for many.
package protocol KeyValueService: AnyObject, Sendable {
    /// Proposes an encoded `Command` or `Transaction`. The node never retries it.
    func write(_ proposal: Proposal, for caller: Caller<WriteOutcome>)
    /// Runs a query.
    func read(_ query: Query, _ options: ReadOptions, for caller: Caller<ReadOutcome>)
    /// Changes the membership or the leader for an operator. If `forwards`, a follower forwards the request.
    func administer(
        _ request: AdminRequest, forwards: Bool, stamp: AuthorizationStamp, for caller: Caller<AdminOutcome>)
    /// Requests the status or metrics of another member, identified by its `-node-id`.
    func report(_ subject: PeerRequest.Subject, of nodeName: String, for caller: Caller<ReportOutcome>)
    /// Requests one part of a backup.
    func backUp(_ step: BackupStep, for caller: Caller<BackupOutcome>)
    /// Releases the state of a backup that nobody reads any more. There is no reply.
    func abandonBackup(_ id: UInt64)
    /// Submits this thread's requests immediately. Otherwise an event loop's requests wait until the end of its turn.
    func flush()
    /// The bytes of a new token's secret.
    func randomSecret() -> [UInt8]
    var tokens: any TokenDirectory { get }
    var cutoffs: any HistoryCutoffSource { get }
    /// What the node last published about itself; a copy, taken under a short lock.
    var status: NodeStatus { get }
    /// Whether that status is current and says that this node leads. Cheaper than a copy.
    var isLeading: Bool { get }
    var counters: NodeCounters { get }
    var metrics: NodeMetrics { get }
    /// Where the gateway records its own part of ``metrics``.
    var gatewayMetrics: GatewayMetrics { get }
}

extension KeyValueService {
    package var isLeading: Bool { status.reportable.role == .leader }
    package func flush() {}

    package func randomSecret() -> [UInt8] {
        // Cryptographically secure on every platform.
        var generator = SystemRandomNumberGenerator()
        return (0..<32).map { _ in generator.next() }
    }
}

/// How fresh the state must be to serve a read, and who reads.
package struct ReadOptions: Equatable, Sendable {
    package var consistency: ReadConsistency
    /// The node waits until it has applied this index.
    package var minIndex: LogIndex
    /// Whose share of the disk and of the pinned views the read uses; 0 without a valid token.
    package var token: TokenID = 0

    package init(_ consistency: ReadConsistency, minIndex: LogIndex = 0) {
        self.consistency = consistency
        self.minIndex = minIndex
    }

    package static let linearizable = ReadOptions(.linearizable)
    package static let stale = ReadOptions(.stale)
}

package enum ReadConsistency: String, Sendable, CaseIterable {
    case linearizable
    case stale
}

/// A client requests the parts of a backup in order.
package enum BackupStep: Equatable, Sendable {
    /// The first part, of a state that is as fresh as a read with these options would see.
    case begin(ReadOptions)
    /// The next part of the backup with this ``BackupPart/id``.
    case next(UInt64)
}
