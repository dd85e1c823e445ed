import VikPlatform
import VikService
import VikStorage
import VikWire

/// What a node cannot read, when it tries again, and all that follows for its clients and peers (invariant 33).
///
/// Lasting damage is no state of its own: it is a read that fails again.
package struct NodeCondition {
    /// What the flushes and merges that are not done yet mean for writes.
    package enum Backlog {
        case tolerable
        /// Even small writes wait for them.
        case blocksWrites
        /// The engine applies nothing.
        case stalled
    }

    /// Work that needs a table.
    package enum Work: CaseIterable {
        case applying
        /// Flushes count too, because each reads back its table.
        case merging
    }

    private var applying = FailingWork()
    private var merging = FailingWork()
    private var failedDutyAt: NodeInstant?
    private var backlog: Backlog = .tolerable
    private var haltedTime: NodeDuration = .zero
    private var now: NodeInstant = .start
    /// How long a node must be free of failures before they count as over.
    private let calmTime: NodeDuration
    /// How long watches outlast a halt. Some of etcd's clients never resume one that has ended.
    private let watchPatience: NodeDuration

    /// Merges that keep failing read no more than this per second, on average.
    private static let maxWastedBytesPerSecond: UInt64 = 64 << 20
    private static let remedy: String =
        "It keeps trying; if that goes on, see \"Damaged stores\" in \(StoreTexts.guide)"

    package init(_ options: NodeOptions) {
        calmTime = options.stallCalmTime
        watchPatience = options.laneStallTime
    }

    // MARK: Inputs

    /// Call once per tick.
    ///
    /// - Returns: the work whose failures are over, if any.
    package mutating func tick(_ backlog: Backlog, now: NodeInstant) -> Work? {
        self.backlog = backlog
        self.now = now
        haltedTime = isHalted ? haltedTime + .tick : .zero
        if applying.endEpisode(calmTime: calmTime, now: now) { return .applying }
        return merging.endEpisode(calmTime: calmTime, now: now) ? .merging : nil
    }

    /// - Returns: whether this failure begins an episode, and so is worth a line in the log.
    package mutating func noteFailedEntry(_ error: StorageError) -> Bool {
        applying.fail(error, minPause: .zero, now: now)
    }

    /// A disk that fails now and then should not make each entry wait longer than the last.
    package mutating func noteAppliedEntry() { applying.succeed(resetsPause: true, now: now) }

    /// - Returns: whether this failure begins an episode.
    package mutating func noteFailedMerge(_ failure: MergeFailure) -> Bool {
        let milliseconds = Int(failure.wastedBytes / (Self.maxWastedBytesPerSecond / 1_000))
        return merging.fail(failure.error, minPause: .milliseconds(milliseconds), now: now)
    }

    /// The tables have been read again, but their merge may still fail, so the pause keeps its length.
    package mutating func noteReadableTables() { merging.succeed(resetsPause: false, now: now) }

    /// A read has failed that only a leader needs: for a write's cost, for expiry or for a snapshot.
    package mutating func noteFailedDuty() { failedDutyAt = now }

    // MARK: Retries

    /// Whether the next entry may be attempted.
    package var mayApply: Bool { applying.error == nil || applying.isRetryDue(at: now) }

    /// Returns true once for each pause of the merges, when it is over.
    package mutating func takeMergeRetry() -> Bool { merging.takeRetry(at: now) }

    // MARK: Consequences

    package var cannotApply: Bool { applying.error != nil }
    package var cannotMerge: Bool { merging.error != nil }

    /// Whether the node applies no entries until a read succeeds.
    package var isHalted: Bool { cannotApply || (cannotMerge && backlog == .stalled) }

    /// If not, the node hands over leadership, declines it, campaigns last, and tells its leader that it is unhealthy.
    package var mayLead: Bool {
        !cannotApply && !cannotMerge && failedDutyAt.map { now - $0 >= calmTime } ?? true
    }

    package var endsWatches: Bool { isHalted && haltedTime >= watchPatience }

    /// The response to all writes, backups and linearizable reads; nil if they may proceed.
    package func rejection(applied: LogIndex) -> Rejection? {
        cannotApply ? notice(about: .applying, applied: applied).map(Rejection.notReady) : nil
    }

    /// Names the cause if a write has waited in vain for a merge that cannot run.
    package func explain(_ rejection: Rejection, applied: LogIndex) -> Rejection {
        guard rejection == .engineBehind, let notice = notice(about: .merging, applied: applied) else {
            return rejection
        }
        return .notReady(notice)
    }

    /// Why probes fail; nil if they need not.
    package func complaint(applied: LogIndex) -> String? {
        if cannotApply { return notice(about: .applying, applied: applied) }
        return backlog == .tolerable ? nil : notice(about: .merging, applied: applied)
    }

    /// Nil unless that work is failing.
    package func notice(about work: Work, applied: LogIndex) -> String? {
        switch work {
        case .applying:
            applying.error.map {
                "it cannot apply its log (\($0)), so it serves only stale reads, which lack every write after version "
                    + "\(applied). \(Self.remedy)"
            }
        case .merging:
            merging.error.map { "it cannot merge its tables (\($0)), which new writes need. \(Self.remedy)" }
        }
    }
}

/// The failures of one kind of work, and the pauses between its attempts. An *episode* lasts from the first failure
/// until the work has succeeded for a while, so that a disk which fails now and then does not fill the log.
private struct FailingWork {
    private static let pauses: ClosedRange<NodeDuration> = .milliseconds(100) ... .seconds(10)

    /// Nil unless the last attempt has failed.
    private(set) var error: StorageError?
    private var pause: NodeDuration = .zero
    private var retryAt: NodeInstant?
    private var isRetrying: Bool = false
    /// When the work last succeeded after a failure; nil outside an episode, and while it fails.
    private var recoveredAt: NodeInstant?

    /// - Returns: whether this begins an episode.
    mutating func fail(_ error: StorageError, minPause: NodeDuration, now: NodeInstant) -> Bool {
        let beginsEpisode = self.error == nil && recoveredAt == nil
        self.error = error
        recoveredAt = nil
        // Several merges may fail within one pause, which counts as one attempt.
        let pendingRetry: NodeInstant? = retryAt.flatMap { $0 > now && !isRetrying ? $0 : nil }
        isRetrying = false
        if pendingRetry == nil { pause = min(max(2 * pause, Self.pauses.lowerBound), Self.pauses.upperBound) }
        retryAt = max(pendingRetry ?? now + pause, now + minPause)
        return beginsEpisode
    }

    mutating func succeed(resetsPause: Bool, now: NodeInstant) {
        guard error != nil else { return }
        error = nil
        retryAt = nil
        recoveredAt = now
        if resetsPause { pause = .zero }
    }

    func isRetryDue(at now: NodeInstant) -> Bool { retryAt.map { now >= $0 } ?? false }

    mutating func takeRetry(at now: NodeInstant) -> Bool {
        guard isRetryDue(at: now) else { return false }
        // A retry may end without a result, as on a full disk, and must then be followed by another.
        retryAt = now + Self.pauses.upperBound
        isRetrying = true
        return true
    }

    /// - Returns: whether an episode has just ended.
    mutating func endEpisode(calmTime: NodeDuration, now: NodeInstant) -> Bool {
        guard let recoveredAt, now - recoveredAt >= calmTime else { return false }
        self = FailingWork()
        return true
    }
}
