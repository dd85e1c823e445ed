import VikPlatform
import VikWire

/// Converts between indexes and times, by binary search in the time labels of one view or of an archive.
package struct HistoryTimeline {
    /// The numbers of the labels that are kept. Labels are numbered consecutively, in the order of the log.
    private(set) var numbers: Range<UInt64>
    /// Where each run of labels with ascending times begins. There is always one run, even without labels.
    var runStarts: [RunStart]
    /// The last entry that the labels cover.
    let lastIndex: LogIndex
    private let view: EngineView?
    /// The labels read so far. The searches for the items of a page mostly visit the same ones.
    private var known: [UInt64: TimeLabel] = [:]

    package init(_ view: EngineView) throws(StorageError) {
        let numbers = try view.labelRange()
        // Below level 11 all labels form one run.
        let stored = try view.labelRuns() ?? [RunStart(number: 0, kind: .newLeader)]
        let partlyPruned = stored.last { $0.number <= numbers.lowerBound }
        runStarts = stored.filter { $0.number > numbers.lowerBound }
        if let partlyPruned { runStarts.insert(RunStart(number: numbers.lowerBound, kind: partlyPruned.kind), at: 0) }
        guard runStarts.dropFirst().allSatisfy({ numbers.contains($0.number) }) else {
            throw .damagedRecord("the runs of time labels")
        }
        self.numbers = numbers
        self.view = view
        lastIndex = view.index
    }

    /// A timeline in memory, without labels yet.
    package init(endingAt lastIndex: LogIndex) {
        numbers = 0..<0
        runStarts = [RunStart(number: 0, kind: .newLeader)]
        view = nil
        self.lastIndex = lastIndex
    }

    /// Adds a label to the last run, in memory only.
    mutating func store(_ label: TimeLabel) {
        known[numbers.upperBound] = label
        numbers = numbers.lowerBound..<numbers.upperBound + 1
    }

    package mutating func beginRun(_ kind: RunStart.Kind, with label: TimeLabel) {
        if !numbers.isEmpty { runStarts.append(RunStart(number: numbers.upperBound, kind: kind)) }
        store(label)
    }

    mutating func label(_ number: UInt64) throws(StorageError) -> TimeLabel {
        if let label = known[number] { return label }
        guard let stored = try view?.get(.system, ClusterRecord.timeLabel(number).key),
            let label = TimeLabel(stored.bytes)
        else { throw .damagedRecord("time label \(number)") }
        known[number] = label
        return label
    }

    package mutating func lastLabel() throws(StorageError) -> TimeLabel? {
        numbers.isEmpty ? nil : try label(numbers.upperBound - 1)
    }

    /// The number of the first label in `range` that satisfies `isLater`, or the one after the last.
    mutating func firstNumber(in range: Range<UInt64>, where isLater: (TimeLabel) -> Bool) throws(StorageError)
        -> UInt64
    {
        var low = range.lowerBound
        var high = range.upperBound
        // The present is the most common result.
        if low < high, !isLater(try label(high - 1)) { return high }
        while low < high {
            let middle = low + (high - low) / 2
            if isLater(try label(middle)) { high = middle } else { low = middle + 1 }
        }
        return low
    }

    /// The label of an entry; nil if it has none.
    package mutating func label(of index: LogIndex) throws(StorageError) -> TimeLabel? {
        let number = try firstNumber(in: numbers) { $0.index > index }
        return number == numbers.lowerBound ? nil : try label(number - 1)
    }

    package mutating func firstLabel(after index: LogIndex) throws(StorageError) -> TimeLabel? {
        let number = try firstNumber(in: numbers) { $0.index > index }
        return number == numbers.upperBound ? nil : try label(number)
    }

    /// An entry that was logged more than `age` before the last label; 0 if none is known. The reader's clock plays no
    /// part, so it may be wrong.
    package mutating func index(olderThanLastLabelBy age: Duration) throws(StorageError) -> LogIndex {
        guard let last = try lastLabel() else { return 0 }
        // Labels are rounded down to a second.
        let number: UInt64 = try firstNumber(in: numbers) { $0.time.adding(age + .seconds(1)) >= last.time }
        return number == numbers.lowerBound ? 0 : try label(number - 1).index
    }

    /// The same as ``label(of:)``, unless that label is from before a restore. Nothing is known about the time between
    /// a backup and its restore.
    mutating func labelSinceRestore(of index: LogIndex) throws(StorageError) -> TimeLabel? {
        guard let label = try label(of: index) else { return nil }
        let installed = view?.state.version.metadata.installed ?? 0
        let mayBeRestored = label.index + WireLimits.minRestoreLeap <= installed
        return mayBeRestored ? nil : label
    }

    /// How far history reaches back. Its time is the second after the oldest label, because a time stands for the
    /// state at the start of its second.
    mutating func extent(oldest: LogIndex) throws(StorageError) -> HistoryExtent {
        var label = try labelSinceRestore(of: oldest)
        if label == nil { label = try firstLabel(after: oldest) }
        return HistoryExtent(oldest: oldest, time: label?.time.adding(.seconds(1)))
    }
}
