import VikPlatform
import VikStorage
import VikWire

/// Finds the state that a time stands for in an archive, by the same rule as a node. Calls block.
///
/// It reads only the files whose labels decide the result, and their neighbours. Of any other file it is enough to know
/// how close its labels come, and its name says that. Which times decide is known only from the files that were read,
/// so the search repeats with a wider window until it includes them.
struct ArchiveTimeline {
    /// Where the labels of a file lie, relative to the ``window``.
    private enum Side {
        case before, after, both
    }

    private let time: UnixTime
    /// The times whose labels are read.
    private let window: ClosedRange<UnixTime>
    private let catalog: ArchiveCatalog
    private let storage: any ArchiveStorage
    private var timeline: HistoryTimeline
    /// The term of the last label, if that was read from a file.
    private var lastTerm: Term?

    /// The last entry before the second `time`. It may be lower than a node's result, but has the same keys.
    ///
    /// - Parameter hasFraction: whether a later moment of that second is meant.
    /// - Throws: ``ArchiveError/unreachable(_:)`` unless the archive has exactly one such state.
    static func index(
        at time: UnixTime, hasFraction: Bool = false, in catalog: ArchiveCatalog, _ storage: any ArchiveStorage
    ) throws(ArchiveError) -> LogIndex {
        var window = time...time
        while true {
            var search = ArchiveTimeline(
                time: time, window: window, catalog: catalog, storage: storage,
                timeline: HistoryTimeline(endingAt: catalog.lastIndex))
            for period in catalog.periods { try search.add(period) }
            let decisive = (try? search.timeline.decisiveTimes(for: time)) ?? window
            let wider = min(window.lowerBound, decisive.lowerBound)...max(window.upperBound, decisive.upperBound)
            if wider == window || search.isInHole { return try search.resolve(hasFraction: hasFraction) }
            window = wider
        }
    }

    private mutating func resolve(hasFraction: Bool) throws(ArchiveError) -> LogIndex {
        // The labels are in memory, so this cannot fail.
        switch try? timeline.resolve(time) {
        case .state(let index):
            // The clock was set back, and may have passed the time again since the last write.
            if let last = try? timeline.lastLabel(), last.time < time { throw ambiguity([index, catalog.lastIndex]) }
            if hasFraction { try requireQuietSecond(after: index) }
            return try withoutLaterClockEntries(before: index)
        case .ambiguous(let states) where !isInHole: throw ambiguity(states)
        // Without a later write, nothing shows that the archiver was still running at that time.
        case .ambiguous, .afterLastLabel, .beforeFirstLabel, nil:
            throw catalog.unreachable(WallClock.text(of: time), after: catalog.periods.last { $0.firstTime <= time })
        }
    }

    /// - Throws: if anything was written in the second ``time``, which begins after the entry `start`.
    private mutating func requireQuietSecond(after start: LogIndex) throws(ArchiveError) {
        var next: TimeLabel? = try? timeline.label(of: start + 1)
        guard next?.time == time else { return }
        while let label = next, label.time == time { next = try? timeline.firstLabel(after: label.index) }
        let end: LogIndex = next.map { $0.index - 1 } ?? catalog.lastIndex
        throw .unreachable(
            "an archive knows times only to the second, and there were writes within \(WallClock.text(of: time)); use "
                + "-at \(start) for the start of that second, or a later version up to \(end)")
    }

    private mutating func ambiguity(_ states: [LogIndex]) -> ArchiveError {
        let text = WallClock.text(of: time)
        let restorable = states.filter { (try? catalog.period(containing: $0)) != nil }
        guard let candidates = try? timeline.candidates(restorable), !candidates.isEmpty else {
            return catalog.unreachable(text, after: nil)
        }
        return .unreachable(
            "the state at \(text) is uncertain, because a leader's clock was wrong: it may be "
                + "\(candidates.listed(after: "-at", timeText: WallClock.text)), or lie between them")
    }

    /// Entries that only advance the cluster's clock, or renew leases, get no label. So `index`, the entry before the
    /// next write, may be from long after ``time``, and keys would have too little time left.
    ///
    /// - Returns: the entry at which the cluster's clock was behind that next write by as much as ``time`` is.
    private mutating func withoutLaterClockEntries(before index: LogIndex) throws(ArchiveError) -> LogIndex {
        guard let next = try? timeline.firstLabel(after: index), next.time > time,
            let period = try? catalog.period(containing: index)
        else { return index }
        // That write may be from the very end of its second.
        let secondsUntilWrite = next.time.seconds + 1 - time.seconds
        var rewind = ClockRewind(from: index, by: .seconds(secondsUntilWrite))
        let files = Array(period.runs.prefix { $0.previous < index }.reversed())
        // The walk usually ends in the first file.
        storage.prefetch(files.dropFirst().map(\.path))
        for file in files {
            let entries = try storage.run(in: file).entries.filter { $0.index > period.first }
            let hasEnded = rewind.passBack(over: entries)
            if hasEnded { break }
        }
        return rewind.index
    }

    /// Whether ``time`` lies in the gap between two periods.
    private var isInHole: Bool {
        zip(catalog.periods, catalog.periods.dropFirst()).contains { earlier, later in
            earlier.lastTime < time && time < later.firstTime
        }
    }

    /// Adds a period's labels to the timeline. A file is read only if the ``window`` may fall in it or next to it.
    private mutating func add(_ period: ArchiveCatalog.Period) throws(ArchiveError) {
        // If a clock was ahead, the next label begins a new run.
        let backupTime = period.backups[0].backupTime!
        timeline.beginRun(.unknownGap, with: TimeLabel(index: period.first + 1, time: backupTime))
        lastTerm = nil
        let files = period.runs.filter { $0.labels != nil }
        let sides = [side(of: backupTime...backupTime)] + files.compactMap(\.labels).map(side)
        let needsReading: [Bool] = files.indices.map { position in
            // `sides` begins with the backup, so these are the sides of the previous file, this one and the next.
            let neighbours = Set(sides[position...].prefix(3))
            return neighbours != [.before] && neighbours != [.after]
        }
        storage.prefetch(files.indices.filter { needsReading[$0] }.map { files[$0].path })
        for (file, isNeeded) in zip(files, needsReading) {
            if isNeeded { try addLabels(of: file) } else { addName(of: file) }
        }
    }

    private func side(of labels: ClosedRange<UnixTime>) -> Side {
        // A label that is behind by no more than the tolerance takes the time of the one before it.
        if labels.upperBound.adding(HistoryTimeline.tolerance) < window.lowerBound { return .before }
        return labels.lowerBound > window.upperBound.adding(HistoryTimeline.tolerance) ? .after : .both
    }

    /// Adds the lowest and the highest label of a file, which its name shows, without reading it.
    private mutating func addName(of file: ArchiveFile) {
        guard let labels = file.labels else { return }
        append(labels.lowerBound, at: file.previous + 1, .sameClock)
        append(labels.upperBound, at: file.last.index, .sameClock)
        lastTerm = nil
    }

    private mutating func addLabels(of file: ArchiveFile) throws(ArchiveError) {
        for entry in try storage.run(in: file).entries where entry.kind == .history {
            switch try? HistoryCommand(from: entry.payload) {
            case .runLabel(let time, _, let cause): append(time, at: entry.index, cause)
            case .label(let time, _):
                let hasNewLeader = lastTerm != nil && lastTerm != entry.term
                append(time, at: entry.index, hasNewLeader ? .newLeader : .sameClock)
            case .forget, .compact, nil: continue
            }
            lastTerm = entry.term
        }
    }

    private mutating func append(_ time: UnixTime, at index: LogIndex, _ cause: LabelCause) {
        // Files overlap each other, and the backup before them.
        guard let last = try? timeline.lastLabel(), index >= last.index else { return }
        _ = try? timeline.append(TimeLabel(index: index, time: time), cause)
    }
}

/// Walks back through a log until the cluster's clock has gone back by some time, but never past a write that has a
/// time label. It does no I/O.
struct ClockRewind {
    /// The last entry of the state that was reached. It stays where it began unless a clock entry is passed.
    private(set) var index: LogIndex
    private var remaining: ClusterDuration
    /// The last entry that was not looked at yet.
    private var position: LogIndex
    /// The clock entry that was passed last.
    private var later: (term: Term, served: ClusterDuration)?

    init(from index: LogIndex, by duration: ClusterDuration) {
        self.index = index
        position = index
        remaining = duration
    }

    /// - Parameter entries: in the order of the log. They may overlap those of the previous call.
    /// - Returns: whether the walk has ended.
    mutating func passBack(over entries: [Entry]) -> Bool {
        for entry in entries.reversed() where entry.index <= position {
            position = entry.index - 1
            let isRenewal =
                entry.kind == .lease && (try? Proposal(decoding: entry.payload, as: .lease))?.renewsLeases == true
            let isWrite = entry.needsBackup && !isRenewal
            if isWrite || entry.timeLabel != nil { return true }
            guard entry.kind == .clock, let clock = try? ClockEntry(from: entry.payload) else { continue }
            // Time between two leaders is not counted, which leaves keys with more time rather than less.
            if let later, later.term == entry.term {
                let elapsed = later.served - clock.served
                remaining = remaining - elapsed
            }
            guard remaining > .zero else { return true }
            later = (entry.term, clock.served)
            index = position
        }
        return false
    }
}
