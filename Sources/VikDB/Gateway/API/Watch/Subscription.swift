import NIOCore
import VikPlatform
import VikWire

/// A ``Watcher`` with its connection, and what it is waiting for. Bound to the connection's loop.
final class Subscription {
    enum Wait {
        /// For a reply from the node, or for its turn to be served.
        case service
        /// For the kernel to take a part of this many bytes.
        case socket(Int)
        /// For a new entry that matches its filter.
        case changes
        case over
    }

    var watcher: Watcher
    let connection: any WatcherConnection
    /// The connection's slot.
    let slot: Int
    let seat: Seat
    var wait = Wait.service
    /// Set once the node has caught up for this watch. Until then it may not know the watch's token.
    var hasStarted = false
    /// Its id in the ``FilterIndex``, once it is there.
    var indexID: UInt64?
    /// The tick of its last part, or of its start.
    var activeAt: GatewayInstant

    init(
        _ request: WatchRequest, _ connection: any WatcherConnection, slot: Int, seat: Seat,
        now: GatewayInstant
    ) {
        watcher = Watcher(request)
        self.connection = connection
        self.slot = slot
        self.seat = seat
        activeAt = now
    }

    var isIdle: Bool { if case .changes = wait { true } else { false } }
    /// Identifies its own windows in the cache, if it can have any.
    var cacheOwner: UInt64? { watcher.request.wantsPrevious ? indexID : nil }
    var isOver: Bool { if case .over = wait { true } else { false } }

    /// The query for the next page of its initial state, if it needs one.
    func nextPage(partBytes: Int) -> ListingQuery? {
        if !isOver, case .page(let query) = watcher.need(partBytes: partBytes) { query } else { nil }
    }
}

/// A watcher's connection.
protocol WatcherConnection: AnyObject {
    /// Sends a part of a stream. ``ChangeFeed/partWasSent(_:)`` follows once the kernel has taken it.
    func send(_ part: ByteBuffer, isLast: Bool)
    /// Ends a long poll, or a stream that has not begun.
    func end(_ outcome: Result<WatchResult, HTTPFailure>)
    func close()
    /// Postpones the timeout for the node's next reply.
    func markAsLongPoll()
    /// Why the client may no longer see what it watches; nil if it may.
    func accessFailure() -> HTTPFailure?
    /// The oldest state in which the client may see these keys.
    func oldestState(of keys: KeyRange) -> LogIndex
    /// Whether the client has stopped waiting.
    var hasLeftBeforeStart: Bool { get }
}

/// Divides `-max-answer-memory` among the watchers of one loop: a quarter for cached changes, and half for parts that
/// clients have not read yet. No watcher ever waits for memory, so one that hangs holds up no other.
struct WatchMemory {
    /// Parts stay below the size from which responses count against the limit and can be evicted.
    private static let largeParts = GatewayOptions.countedAnswerBytes - partOvershoot
    /// A part may exceed its nominal size by one key in Base64 and the fields around it.
    private static let partOvershoot: Int = 8 << 10
    private static let maxWindowBytes: Int = 256 << 10
    private static let minPartBytes = 256

    private let quarter: Int
    private let smallParts: Int
    var unsentBytes = 0

    init(limit: Int, maxWatchers: Int) {
        quarter = limit / 4
        smallParts = min(max(quarter / maxWatchers, Self.minPartBytes), Self.largeParts)
    }

    var cacheBytes: Int { quarter }
    /// The size of one read of the log.
    var windowBytes: Int { min(Self.maxWindowBytes, quarter / 8) }

    /// The size of the next part. Parts are large until they have used one quarter of the memory. A second quarter
    /// suffices for a small part for every watcher.
    var partBytes: Int { unsentBytes + Self.largeParts <= quarter ? Self.largeParts : smallParts }
}

/// What a ``ChangeFeed`` holds and has done.
package struct FeedUsage: Sendable {
    package var watchers = 0
    /// Cached changes and unsent parts.
    package var bytes = 0
    /// Keys and prefixes in the index, and queued work.
    package var items = 0
    /// The most work done without yielding to the loop, in estimated nanoseconds.
    package var longestTurn = 0
}
