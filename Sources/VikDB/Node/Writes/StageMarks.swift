import DequeModule
import VikPlatform
import VikWire

/// When the entries of this node's clients became durable locally and when they were committed, with one mark per
/// batch.
struct StageMarks {
    private struct Mark {
        let index: LogIndex
        let time: MonotonicInstant
    }

    /// In the order of their indexes, from the first one that is not applied yet.
    private var durable: Deque<Mark> = []
    private var committed: Deque<Mark> = []

    mutating func noteDurable(through index: LogIndex) {
        Self.note(index, &durable)
    }

    mutating func noteCommitted(through index: LogIndex) {
        Self.note(index, &committed)
    }

    private static func note(_ index: LogIndex, _ marks: inout Deque<Mark>) {
        let lastMarked: LogIndex = marks.last?.index ?? 0
        guard index > lastMarked else { return }
        marks.append(Mark(index: index, time: MonotonicClock.now))
    }

    /// When the entry at `index` became durable locally and when it was committed, given that it was proposed at
    /// `start` and answered at `end`.
    func times(of index: LogIndex, from start: MonotonicInstant, to end: MonotonicInstant) -> (
        durable: MonotonicInstant, committed: MonotonicInstant
    ) {
        let committed = max(Self.time(of: index, in: committed) ?? end, start)
        let durable = max(Self.time(of: index, in: durable) ?? committed, start)
        return (min(durable, committed), committed)
    }

    /// The time of the first mark that covers `index`, if there is one.
    private static func time(of index: LogIndex, in marks: Deque<Mark>) -> MonotonicInstant? {
        let position = marks.partitioningIndex { $0.index >= index }
        return position < marks.count ? marks[position].time : nil
    }

    /// Discards the marks up to `index`, which are no longer needed.
    mutating func forget(through index: LogIndex) {
        while let first = durable.first, first.index <= index { durable.removeFirst() }
        while let first = committed.first, first.index <= index { committed.removeFirst() }
    }

    /// Called when this node loses leadership, because its entries may be replaced.
    mutating func removeAll() {
        durable.removeAll()
        committed.removeAll()
    }
}
