import VikPlatform
import VikService
import VikWire

/// All that a node knows about checks: its own, those of its peers, and what follows from both.
struct CopyChecks {
    /// A member that has not reached a check's no-op after this time is not waited for.
    private static let catchUpTimeout: NodeDuration = .seconds(30)
    /// Long enough for everybody who polls to see a result.
    private static let maxRest: Duration = .seconds(5)

    var own: OwnChecks
    var suspects: SuspectFiles
    var peers = PeerChecks()
    /// The newest no-op that this node has proposed as the leader.
    var proposed: LogIndex = 0
    /// The same, if it was for an operator.
    var requested: LogIndex = 0
    private(set) var summary = CheckSummary()
    /// When the summary was first about its current index.
    private var summarySince: NodeInstant = .start
    private var lastRunning: NodeInstant?
    private let events: CheckEvents

    init(own: OwnChecks, suspects: SuspectFiles, events: CheckEvents) {
        self.own = own
        self.suspects = suspects
        self.events = events
    }

    /// Whether a scheduled check may replace the result of the last one.
    func hasRested(for interval: Duration, at now: NodeInstant) -> Bool {
        guard let lastRunning else { return true }
        return Duration.seconds((now - lastRunning).seconds) >= min(interval, Self.maxRest)
    }

    /// Derives the summary again.
    ///
    /// - Parameter last: the last entry that may be the check's.
    mutating func summarize(_ members: [MemberCopy], through last: LogIndex, now: NodeInstant) {
        let index = CheckSummary.newestIndex(among: members, through: last)
        if index != summary.index { summarySince = now }
        let earlier = summary.difference
        summary = CheckSummary(
            members, at: index, awaitsLaggards: now - summarySince < Self.catchUpTimeout, earlier: earlier)
        if summary.result == .running { lastRunning = now }
        if let difference = summary.difference, difference.index != earlier?.index { events.found(difference) }
    }
}
