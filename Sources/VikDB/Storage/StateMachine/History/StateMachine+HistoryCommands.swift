import VikPlatform
import VikWire

/// Applies history commands.
extension StateMachine {
    /// The most labels that are removed for a new one. It exceeds one, so that a lowered limit is reached in time.
    private static let labelsPrunedAtOnce: UInt64 = 4

    func changeHistory(_ command: HistoryCommand, in view: EngineView, _ state: inout ApplyState) throws(StorageError)
        -> EntryUpdate
    {
        var evaluation = try beginEvaluation(in: view, &state)
        let index = evaluation.index
        var event: EntryUpdate.HistoryEvent?
        switch command {
        case .label(let time, let limit):
            try addCapping(TimeLabel(index: index, time: time), limit: limit, view, &evaluation)
            event = .label(nil)
        case .runLabel(let time, let limit, let cause):
            event = .label(try append(TimeLabel(index: index, time: time), cause, limit: limit, view, &evaluation))
        case .forget(let through):
            raiseCutoff(\.forgotten, to: min(through, index), &evaluation)
            event = .forgetting
        case .compact(let through): raiseCutoff(\.compacted, to: min(through, index), &evaluation)
        }
        var update = EntryUpdate(evaluation, result: .applied(operations: 0))
        update.historyEvent = event
        return update
    }

    private func raiseCutoff(
        _ cutoff: WritableKeyPath<HistoryCutoffs, LogIndex>, to index: LogIndex,
        _ evaluation: inout TransactionEvaluation
    ) {
        var new = HistoryCutoffs()
        new.forgotten = cutoffs.forgotten
        new.compacted = cutoffs.compacted
        new[keyPath: cutoff] = max(new[keyPath: cutoff], index)
        evaluation.set(.historyCutoffs, new.bytes)
        cutoffs.replace(with: new)
    }

    /// Stores a label, and begins a new run of labels if its time does not continue the last run.
    ///
    /// - Returns: the clock step that the label reveals, if any.
    private func append(
        _ label: TimeLabel, _ cause: LabelCause, limit: UInt32, _ view: EngineView,
        _ evaluation: inout TransactionEvaluation
    )
        throws(StorageError) -> ClockStep?
    {
        var timeline = try HistoryTimeline(view)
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
    private func addCapping(
        _ label: TimeLabel, limit: UInt32, _ view: EngineView, _ evaluation: inout TransactionEvaluation
    )
        throws(StorageError)
    {
        var timeline = try HistoryTimeline(view)
        let number = try timeline.firstNumber(in: timeline.numbers) { $0.time >= label.time }
        var label = label
        if number < timeline.numbers.upperBound { label.index = try timeline.label(number).index }
        store(label, after: timeline.numbers.lowerBound..<number, limit: limit, &evaluation)
    }

    /// Writes `label` after the labels with the numbers `earlier`, and removes some of the oldest beyond `limit`.
    private func store(
        _ label: TimeLabel, after earlier: Range<UInt64>, limit: UInt32, _ evaluation: inout TransactionEvaluation
    ) {
        evaluation.set(.timeLabel(earlier.upperBound), label.bytes)
        let end = earlier.upperBound + 1
        let count = end - earlier.lowerBound
        let excess = count - min(count, UInt64(limit))
        let firstKept = earlier.lowerBound + min(excess, Self.labelsPrunedAtOnce)
        for pruned in earlier.lowerBound..<firstKept { evaluation.set(.timeLabel(pruned), nil) }
        evaluation.set(.labelRange, [UInt8](bigEndian: firstKept, end))
    }
}
