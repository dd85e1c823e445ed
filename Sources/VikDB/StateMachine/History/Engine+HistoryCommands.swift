import Synchronization
import VikWire

/// Applies history commands. Runs on the apply lane.
extension Engine {
    /// More than one, so that a lower limit takes effect.
    private static let labelsPrunedAtOnce: UInt64 = 4

    func apply(_ command: HistoryCommand, at index: LogIndex, _ writer: inout Writer) throws(StorageError) {
        var evaluation = try evaluation(at: index, try clock(&writer), &writer)
        var new = HistoryCutoffs()
        (new.forgotten, new.compacted) = (cutoffs.forgotten, cutoffs.compacted)
        switch command {
        case .label(let time, let limit):
            try add(TimeLabel(index: index, time: time), limit: limit, &evaluation)
            write(evaluation, nil, &writer)
            return published.withLock { $0.history.hasLabels = true }
        case .forget(let through): new.forgotten = max(new.forgotten, min(through, index))
        case .compact(let through): new.compacted = max(new.compacted, min(through, index))
        }
        evaluation.set(.historyCutoffs, new.bytes)
        write(evaluation, nil, &writer)
        cutoffs.replace(with: new)
        if case .forget = command {
            published.withLock { ($0.history.forgottenAt, $0.history.mayNeedTrim) = (index, true) }
        }
    }

    private func add(_ label: TimeLabel, limit: UInt32, _ evaluation: inout TransactionEvaluation) throws(StorageError)
    {
        var timeline = try HistoryTimeline(view())
        // A time that is not later than all others caps those that are not earlier, which then become one label. The
        // records of the rest are overwritten by the labels to come.
        let number = try timeline.firstNumber { $0.time >= label.time }
        var label = label
        if number < timeline.numbers.upperBound { label.index = try timeline.label(number).index }
        evaluation.set(.timeLabel(number), label.bytes)
        let first = timeline.numbers.lowerBound
        let excess = max(number + 1 - first, UInt64(limit)) - UInt64(limit)
        let kept = first + min(excess, Self.labelsPrunedAtOnce)
        for pruned in first..<kept { evaluation.set(.timeLabel(pruned), nil) }
        evaluation.set(.labelRange, [UInt8](bigEndian: kept, number + 1))
    }
}
