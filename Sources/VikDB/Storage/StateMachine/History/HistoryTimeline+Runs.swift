import VikPlatform
import VikWire

/// The times that a run covers.
private struct Run {
    let numbers: Range<UInt64>
    let kind: RunStart.Kind
    let firstTime: UnixTime
    var lastTime: UnixTime

    func covers(_ time: UnixTime) -> Bool { firstTime < time && time <= lastTime }
}

/// The state that a time stands for.
package enum TimeResolution: Equatable {
    case state(LogIndex)
    /// The last state, provided that no later write is missing.
    case afterLastLabel
    case beforeFirstLabel
    /// A clock was wrong, so it may be any of these states, oldest first.
    case ambiguous([LogIndex])
}

/// The rule for clocks that are set or differ between leaders, which nodes and archives share (invariant 51).
extension HistoryTimeline {
    /// Clocks that differ by no more than this count as one.
    package static let tolerance: Duration = .seconds(2)

    /// Adds a label, which begins a run unless it agrees with the last one.
    ///
    /// - Returns: the label as it is stored, and the time of the label before it if it begins a run.
    @discardableResult
    package mutating func append(_ label: TimeLabel, _ cause: LabelCause) throws(StorageError) -> (
        label: TimeLabel, previousRun: UnixTime?
    ) {
        guard let last = try lastLabel() else {
            store(label)
            return (label, nil)
        }
        let isBehind = label.time.adding(Self.tolerance) < last.time
        let isAhead = label.time > last.time.adding(Self.tolerance)
        // A later time from the same leader only means that the cluster was idle.
        let isNewLeaderAhead = cause == .newLeader && isAhead
        let beginsRun = isBehind || isNewLeaderAhead || cause == .clockStep
        guard beginsRun else {
            let absorbed = TimeLabel(index: label.index, time: max(label.time, last.time))
            store(absorbed)
            return (absorbed, nil)
        }
        // If the clock of a new leader is set forward, it was probably behind from the start. Its writes then belong
        // after the gap that the step leaves, so ``limitRuns()`` must keep that gap.
        let followsNewLeader = runStarts.count > 1 && runStarts.last?.kind == .newLeader
        let stepKind: RunStart.Kind = followsNewLeader ? .unknownGap : .clockStep
        beginRun(cause == .newLeader ? .newLeader : stepKind, with: label)
        return (label, last.time)
    }

    /// If there are too many runs, joins the two closest neighbours whose times ascend. That changes no result, except
    /// that the joined run also covers the time between them. Without such a pair, the oldest run is dropped.
    mutating func limitRuns() throws(StorageError) {
        guard runStarts.count > RunStart.maxCount else { return }
        let runs = try runs()
        func gap(before position: Int) -> UInt64 {
            runs[position].firstTime.seconds - runs[position - 1].lastTime.seconds
        }
        let joinable = runs.indices.dropFirst().filter { position in
            runs[position].kind != .unknownGap && runs[position - 1].lastTime <= runs[position].firstTime
        }
        let closest = joinable.min { gap(before: $0) < gap(before: $1) }
        runStarts.remove(at: closest ?? 0)
    }

    /// The state at the start of the second `time`.
    ///
    /// - Parameter now: the last run has lasted until then, although nothing was written.
    package mutating func resolve(_ time: UnixTime, now: UnixTime? = nil) throws(StorageError) -> TimeResolution {
        var runs = try runs()
        guard let first = runs.first, let last = runs.last else { return .beforeFirstLabel }
        // Labels that are no longer known may have covered any time before those that are.
        if first.numbers.lowerBound > 0, time <= first.firstTime { return .beforeFirstLabel }
        if let now { runs[runs.count - 1].lastTime = max(last.lastTime, now.adding(Self.tolerance)) }

        var covering: [UInt64] = []
        for run in runs where run.covers(time) {
            covering.append(try firstNumber(in: run.numbers) { $0.time >= time })
        }
        guard covering.isEmpty else { return try resolution(beforeLabels: covering) }

        let (earlier, later) = Self.runsAroundGap(at: time, in: runs)
        let afterEarlier = earlier?.numbers.upperBound ?? first.numbers.lowerBound
        let beforeLater = later?.numbers.lowerBound ?? last.numbers.upperBound
        guard afterEarlier == beforeLater else {
            // The runs on either side of the gap are not neighbours in the log, so the time may belong to either.
            return try resolution(beforeLabels: [afterEarlier, beforeLater].sorted())
        }
        guard let earlier else { return .beforeFirstLabel }
        guard let later, let shown = Self.timeOnSlowClock(time, between: earlier, and: later) else {
            return try resolution(beforeLabels: [beforeLater])
        }
        // Nothing says since when the clock was behind, so the writes from `shown` on may be later than the time.
        let doubtful = try firstNumber(in: earlier.numbers) { $0.time >= shown }
        // A leader logs the old time once more directly before the step. No write has that label.
        let isDirectlyBeforeStep = try label(doubtful).index + 1 == label(beforeLater).index
        let isCertain = isDirectlyBeforeStep && doubtful == beforeLater - 1 && shown > earlier.firstTime
        return try resolution(beforeLabels: isCertain ? [beforeLater] : [doubtful, beforeLater])
    }

    /// The times whose labels decide what ``resolve(_:now:)`` returns. Of any others, only their side matters.
    package mutating func decisiveTimes(for time: UnixTime) throws(StorageError) -> ClosedRange<UnixTime> {
        let runs = try runs()
        guard !runs.contains(where: { $0.covers(time) }) else { return time...time }
        let (earlier, later) = Self.runsAroundGap(at: time, in: runs)
        guard let earlier, let later else { return (earlier?.lastTime ?? time)...(later?.firstTime ?? time) }
        return (Self.timeOnSlowClock(time, between: earlier, and: later) ?? earlier.lastTime)...later.firstTime
    }

    /// The runs that come closest to a time which none covers. Ties are broken towards the neighbours in the log.
    private static func runsAroundGap(at time: UnixTime, in runs: [Run]) -> (earlier: Run?, later: Run?) {
        let earlier = runs.reversed().filter { $0.lastTime < time }.max { $0.lastTime < $1.lastTime }
        let later = runs.filter { $0.firstTime >= time }.min { $0.firstTime < $1.firstTime }
        return (earlier, later)
    }

    /// What the earlier run's clock showed at `time`, if it was already behind by the whole step to the later run. Nil
    /// if the gap is no step, but only a change of leaders.
    private static func timeOnSlowClock(_ time: UnixTime, between earlier: Run, and later: Run) -> UnixTime? {
        guard later.kind != .newLeader else { return nil }
        let step = later.firstTime.seconds - earlier.lastTime.seconds
        return UnixTime(seconds: time.seconds - min(step, time.seconds))
    }

    package mutating func candidates(_ states: [LogIndex]) throws(StorageError) -> [CandidateState] {
        var candidates: [CandidateState] = []
        for index in states { candidates.append(CandidateState(index: index, time: try label(of: index)?.time)) }
        return candidates
    }

    /// The states directly before some labels.
    ///
    /// - Parameter candidates: the numbers of labels, or the number after the last.
    private mutating func resolution(beforeLabels candidates: [UInt64]) throws(StorageError) -> TimeResolution {
        if candidates == [numbers.upperBound] { return .afterLastLabel }
        var states: [LogIndex] = []
        for number in candidates {
            if number == numbers.upperBound {
                states.append(lastIndex)
            } else {
                states.append(try label(number).index - 1)
            }
        }
        return states.count == 1 ? .state(states[0]) : .ambiguous(states)
    }

    private mutating func runs() throws(StorageError) -> [Run] {
        guard !numbers.isEmpty else { return [] }
        let ends = runStarts.dropFirst().map(\.number) + [numbers.upperBound]
        var runs: [Run] = []
        for (start, end) in zip(runStarts, ends) {
            let firstTime = try label(start.number).time
            let lastTime = try label(end - 1).time
            runs.append(Run(numbers: start.number..<end, kind: start.kind, firstTime: firstTime, lastTime: lastTime))
        }
        return runs
    }
}
