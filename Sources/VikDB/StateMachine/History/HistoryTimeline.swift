import VikWire

/// Converts between indexes and times, by binary search in the time labels of one view.
struct HistoryTimeline {
    let numbers: Range<UInt64>
    private let view: EngineView
    /// The labels read so far. The searches for the items of a page mostly visit the same ones.
    private var known: [UInt64: TimeLabel] = [:]

    init(_ view: EngineView) throws(StorageError) {
        self.view = view
        numbers = try view.labelRange()
    }

    mutating func label(_ number: UInt64) throws(StorageError) -> TimeLabel {
        if let label = known[number] { return label }
        guard let stored = try view.get(.system, ClusterRecord.timeLabel(number).key),
            let label = TimeLabel(stored.bytes)
        else { throw .damagedRecord("time label \(number)") }
        known[number] = label
        return label
    }

    /// The number of the first label that satisfies `isLater`, or the one after the last.
    mutating func firstNumber(where isLater: (TimeLabel) -> Bool) throws(StorageError) -> UInt64 {
        var (low, high) = (numbers.lowerBound, numbers.upperBound)
        // The present is the most common answer.
        if low < high, !isLater(try label(high - 1)) { return high }
        while low < high {
            let middle = low + (high - low) / 2
            if isLater(try label(middle)) { high = middle } else { low = middle + 1 }
        }
        return low
    }

    /// The last entry before the second `time`; nil if that may be an entry without a label.
    mutating func index(at time: UnixTime) throws(StorageError) -> LogIndex? {
        let number = try firstNumber { $0.time >= time }
        guard number > numbers.lowerBound else { return nil }
        return number == numbers.upperBound ? view.index : try label(number).index - 1
    }

    /// When the entry was written; nil if it has no label.
    mutating func time(of index: LogIndex) throws(StorageError) -> UnixTime? {
        let number = try firstNumber { $0.index > index }
        return number == numbers.lowerBound ? nil : try label(number - 1).time
    }

    mutating func extent(oldest: LogIndex) throws(StorageError) -> HistoryExtent {
        guard !numbers.isEmpty else { return HistoryExtent(oldest: oldest) }
        let time = if let time = try time(of: oldest) { time } else { try label(numbers.lowerBound).time }
        return HistoryExtent(oldest: oldest, time: time.adding(seconds: 1))
    }
}
