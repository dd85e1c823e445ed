import VikWire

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
            let isRenewal = Proposal(entry.kind, entry.payload).renewsLeases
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
