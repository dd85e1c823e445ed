import VikPlatform
import VikWire

/// The result of a ``/VikWire/HistoryQuery``.
package enum HistoryResult: Error, Equatable, Sendable {
    /// - index: the state that was read.
    case found(QueryResult, index: LogIndex)
    case gone(HistoryExtent)
    /// A time may stand for any of several states, because a clock was wrong.
    case ambiguous(HistoryExtent, candidates: [CandidateState])
    /// This index is later than the view.
    case future(LogIndex)
    /// A time is later than the view's last write, and the view may lack newer ones.
    case needsLinearizableView
    /// A history table cannot be read right now.
    case unreadable(StorageError)
}

/// Finds the states that the points of a query stand for, in one view.
struct PointResolver {
    /// A cluster's first entry is its configuration, and a level that is raised takes another. So no write precedes a
    /// label up to this index.
    private static let lastFoundingLabel: LogIndex = 3

    let view: EngineView
    /// Earlier states are gone.
    let oldest: LogIndex
    /// Whether the view may lack acknowledged writes.
    let isStale: Bool
    /// If false, an index after the view stands for the view's own.
    let rejectsFuture: Bool
    /// This node's wall clock.
    let now: UnixTime?

    /// - Returns: the index of the state, or else the result of the query.
    func resolve(_ point: HistoryPoint) throws(StorageError) -> Result<LogIndex, HistoryResult> {
        switch point {
        case .index(let index) where index < oldest: .failure(.gone(try extent()))
        case .index(let index) where index > view.index && rejectsFuture: .failure(.future(index))
        case .index(let index): .success(min(index, view.index))
        case .time(let time): try resolve(time)
        case .withinSecond: preconditionFailure("the gateway replaces this point, since that may take many pages")
        }
    }

    func extent() throws(StorageError) -> HistoryExtent {
        var timeline = try HistoryTimeline(view)
        return try timeline.extent(oldest: oldest)
    }

    /// - Parameter states: what a time may stand for, oldest first.
    func ambiguity(between states: [LogIndex]) throws(StorageError) -> HistoryResult {
        var timeline = try HistoryTimeline(view)
        let candidates: [CandidateState] = try timeline.candidates(states.filter { $0 >= oldest })
        return candidates.isEmpty ? .gone(try extent()) : .ambiguous(try extent(), candidates: candidates)
    }

    private func resolve(_ time: UnixTime) throws(StorageError) -> Result<LogIndex, HistoryResult> {
        var timeline = try HistoryTimeline(view)
        let index: LogIndex
        switch try timeline.resolve(time, now: now) {
        case .state(let state): index = state
        case .afterLastLabel where isStale: return .failure(.needsLinearizableView)
        case .afterLastLabel: index = view.index
        case .beforeFirstLabel where try beginsAtFounding(&timeline): return .success(0)
        case .beforeFirstLabel: return .failure(.gone(try extent()))
        case .ambiguous(let states): return .failure(try ambiguity(between: states))
        }
        // A state from before a restore is gone too, since a backup includes no history.
        guard index >= oldest, try timeline.labelSinceRestore(of: index) != nil else {
            return .failure(.gone(try extent()))
        }
        return .success(index)
    }

    /// Whether history and its labels go back to the empty state of a new cluster.
    private func beginsAtFounding(_ timeline: inout HistoryTimeline) throws(StorageError) -> Bool {
        guard oldest == 0, timeline.numbers.contains(0), timeline.runStarts[0].number == 0 else { return false }
        return try timeline.label(0).index <= Self.lastFoundingLabel
    }
}
