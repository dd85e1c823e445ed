import VikPlatform
import VikWire

/// Tracks the linearizable reads by which a ``ChangeFeed`` confirms that its node is not behind. Without them, a node
/// that is cut off could not be told from an idle cluster.
///
/// One read is pending at most: each ``beginRead(nextInterval:)`` must be followed by ``confirm(through:at:)`` or
/// ``fail()``.
struct FeedConfirmation {
    /// How long reads may keep failing before the watches that need a majority end.
    private static let timeout: GatewayDuration = .seconds(30)

    /// The index of the last confirmation.
    private(set) var index: LogIndex = 0
    /// When that was, or when the timeout was restarted.
    private var confirmedAt: GatewayInstant = .start
    /// The shortest interval that any watcher needs, or did need when the last read began.
    private var interval: GatewayDuration = ProgressInterval.maxConfirmationInterval
    private var isPending: Bool = false
    /// Whether quiet watchers are still due a progress line for the last confirmation.
    private var isUnreported: Bool = false

    func hasTimedOut(at now: GatewayInstant) -> Bool { now >= confirmedAt + Self.timeout }
    func isDue(at now: GatewayInstant) -> Bool { !isPending && now >= confirmedAt + interval }

    mutating func restartTimeout(at now: GatewayInstant) { confirmedAt = now }
    mutating func shortenInterval(to needed: GatewayDuration) { interval = min(interval, needed) }

    mutating func beginRead(nextInterval: GatewayDuration) {
        isPending = true
        interval = nextInterval
    }

    mutating func confirm(through index: LogIndex, at now: GatewayInstant) {
        self.index = index
        confirmedAt = now
        isPending = false
        isUnreported = true
    }

    mutating func fail() { isPending = false }

    /// Returns true once for each confirmation, when the watchers have been woken for all entries up to its index.
    mutating func takeReport(matchedThrough matched: LogIndex) -> Bool {
        guard isUnreported, matched >= index else { return false }
        isUnreported = false
        return true
    }
}
