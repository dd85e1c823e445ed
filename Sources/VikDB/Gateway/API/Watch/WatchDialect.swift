import NIOCore
import VikService
import VikWire

/// Renders a stream of changes for another API than the native one. Its ``Watcher`` keeps the position, and decides
/// when each of these is due. Such a stream has no initial state, and is never a long poll.
protocol WatchDialect: Sendable {
    /// Whether a quiet stream gets progress messages.
    var reportsProgress: Bool { get }
    /// Whether the stream fails to begin without a majority, and ends once its node has long been without one.
    var needsMajority: Bool { get }
    /// Whether any change must come with the previous version of its key, and for which keys.
    var wantsPrevious: Bool { get }
    var rangesWithPrevious: [KeyRange] { get }

    /// - Parameters:
    ///   - current: the node's position in the log.
    ///   - oldest: the oldest state in which the client may see some keys.
    mutating func start(at current: LogIndex, on node: ServingNode, oldest: (KeyRange) -> LogIndex) -> WatchPart

    /// Renders the changes at the positions `matches` of the writer's window, until the part is full.
    ///
    /// - Parameters:
    ///   - matches: they begin with the start of an entry, even if `line` continues in the middle of it.
    ///   - comparisons: incremented by an estimate of the work of matching.
    /// - Returns: nil if the next change cannot be rendered, so that the stream must end.
    func render(
        _ matches: [Int], continuing line: OpenLine?, with writer: PartWriter, on node: ServingNode,
        comparisons: inout Int
    ) -> WatchPart?

    func progress(at position: LogIndex, on node: ServingNode) -> ByteBuffer

    /// The last part of a stream.
    func end(_ reason: WatchEnd, at position: LogIndex, failure: HTTPFailure?, on node: ServingNode) -> ByteBuffer
}

/// A part of a stream, which may be empty, and where the stream continues after it.
struct WatchPart {
    let bytes: ByteBuffer
    let next: WatchCursor
}

/// What a stream's messages may say about the node that sends them.
struct ServingNode {
    private(set) var cluster: UInt64 = 0
    private(set) var member: UInt64 = 0
    private(set) var term: Term = 0
    private(set) var applied: LogIndex = 0
    private(set) var level: Level = .first

    init() {}

    init(_ status: NodeStatus, applied: LogIndex) {
        cluster = status.clusterFingerprint
        member = status.memberID.rawValue
        term = status.term
        level = status.level
        self.applied = applied
    }
}
