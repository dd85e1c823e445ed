import Synchronization
import VikWire

/// A sign that a leader's clock was set, or differs from that of the leader before it.
package struct ClockStep: Equatable, Sendable {
    /// The first label with the new time.
    let index: LogIndex
    let from: UnixTime
    let to: UnixTime
}

/// Applies history commands. Runs on the apply lane.
extension Engine {
    /// More than one, so that a lower limit takes effect.
    private static let labelsPrunedAtOnce: UInt64 = 4

    func apply(_ command: HistoryCommand, at index: LogIndex, _ writer: inout Writer) throws(StorageError) {
        var evaluation = try evaluation(at: index, try clock(&writer), &writer)
        var new = HistoryCutoffs()
        new.forgotten = cutoffs.forgotten
        new.compacted = cutoffs.compacted
        switch command {
        case .label(let time, let limit):
            try addCapping(TimeLabel(index: index, time: time), limit: limit, &evaluation)
            write(evaluation, nil, &writer)
            return published.withLock { $0.history.noteLabel(at: index, step: nil) }
        case .runLabel(let time, let limit, let cause):
            let step = try append(TimeLabel(index: index, time: time), cause, limit: limit, &evaluation)
            write(evaluation, nil, &writer)
            return published.withLock { $0.history.noteLabel(at: index, step: step) }
        case .forget(let through): new.forgotten = max(new.forgotten, min(through, index))
        case .compact(let through): new.compacted = max(new.compacted, min(through, index))
        }
        evaluation.set(.historyCutoffs, new.bytes)
        write(evaluation, nil, &writer)
        cutoffs.replace(with: new)
        if case .forget = command {
            published.withLock { published in
                published.history.forgottenAt = index
                published.history.mayBeOverLimits = true
            }
        }
    }

    private func append(
        _ label: TimeLabel, _ cause: LabelCause, limit: UInt32, _ evaluation: inout TransactionEvaluation
    )
        throws(StorageError) -> ClockStep?
    {
        var timeline = try HistoryTimeline(view())
        let earlier = timeline.numbers
        let (stored, previousRun) = try timeline.append(label, cause)
        store(stored, after: earlier, limit: limit, &evaluation)
        guard let previousRun else { return nil }
        try timeline.limitRuns()
        evaluation.set(.labelRuns, RunStart.record(timeline.runStarts))
        // A new leader with a later time is normal, since an idle cluster logs none.
        let isStep = cause == .clockStep || label.time < previousRun
        return isStep ? ClockStep(index: label.index, from: previousRun, to: label.time) : nil
    }

    /// The rule of levels 9 and 10: a time that is not later than all others caps those that are not earlier, which
    /// then become one label. The records of the rest are overwritten by the labels to come.
    private func addCapping(_ label: TimeLabel, limit: UInt32, _ evaluation: inout TransactionEvaluation)
        throws(StorageError)
    {
        var timeline = try HistoryTimeline(view())
        let number = try timeline.firstNumber(in: timeline.numbers) { $0.time >= label.time }
        var label = label
        if number < timeline.numbers.upperBound { label.index = try timeline.label(number).index }
        store(label, after: timeline.numbers.lowerBound..<number, limit: limit, &evaluation)
    }

    private func store(
        _ label: TimeLabel, after earlier: Range<UInt64>, limit: UInt32, _ evaluation: inout TransactionEvaluation
    ) {
        evaluation.set(.timeLabel(earlier.upperBound), label.bytes)
        let end = earlier.upperBound + 1
        let excess = max(end - earlier.lowerBound, UInt64(limit)) - UInt64(limit)
        let firstKept = earlier.lowerBound + min(excess, Self.labelsPrunedAtOnce)
        for pruned in earlier.lowerBound..<firstKept { evaluation.set(.timeLabel(pruned), nil) }
        evaluation.set(.labelRange, [UInt8](bigEndian: firstKept, end))
    }
}
