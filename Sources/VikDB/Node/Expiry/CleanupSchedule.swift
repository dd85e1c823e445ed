import VikWire

/// Decides when a leader looks for stale records, and has them removed.
///
/// A pass visits every deadline and lease attachment, in steps. Only a client's write can make a record stale, so an
/// idle cluster does nothing, and the cost of a pass is spread over the writes before it.
struct CleanupSchedule {
    enum Step {
        case scan(from: [UInt8])
        case propose(CleanupEntry)
    }

    /// The pause after a step that found little, and the shortest one between passes.
    private static let stepPause: NodeDuration = .milliseconds(50)
    private static let passPause: NodeDuration = .seconds(1)

    /// Where the current pass continues; nil between passes. It outlasts a term, so that passes end even if leaders
    /// change often.
    private var position: [UInt8]?
    private var isScanning = false
    private var found: CleanupEntry?
    /// The entry that is removing the records of the last step; 0 if there is none.
    private(set) var pendingEntry: LogIndex = 0
    /// The tick before which nothing is scanned.
    private var scanAt: NodeInstant = .start

    /// The number of client writes when the last pass began; nil before the first, which finds what earlier processes
    /// and releases have left.
    private var writesAtStart: UInt64?
    /// The records that the last pass left in place, and the tick at which it ended.
    private var liveRecords: UInt64 = 0
    private var endedAt: NodeInstant = .start

    /// - Parameter writes: the engine's count of client writes.
    mutating func step(applied: LogIndex, writes: UInt64, isDiskFull: Bool, now: NodeInstant) -> Step? {
        guard applied >= pendingEntry, !isScanning else { return nil }
        pendingEntry = 0
        if let found { return .propose(found) }
        guard now >= scanAt else { return nil }
        if position == nil {
            guard isPassDue(writes: writes, isDiskFull: isDiskFull, now: now) else { return nil }
            (position, writesAtStart, liveRecords) = (StaleRecordScan.start, writes, 0)
        }
        isScanning = true
        return position.map { .scan(from: $0) }
    }

    /// A pass is due once a quarter of the records may be stale. A few writes wait a millisecond per record.
    private func isPassDue(writes: UInt64, isDiskFull: Bool, now: NodeInstant) -> Bool {
        guard let writesAtStart else { return true }
        let since = writes - writesAtStart
        return since > 0 && (isDiskFull || since >= liveRecords / 4 || now - endedAt >= .milliseconds(Int(liveRecords)))
    }

    mutating func finish(_ scan: StaleRecordScan, isDiskFull: Bool, now: NodeInstant) {
        (isScanning, position) = (false, scan.next)
        found = scan.ranges.isEmpty ? nil : CleanupEntry(scan.ranges)
        liveRecords += UInt64(scan.examined - scan.stale)
        let isUrgent = isDiskFull || scan.stale * 10 >= scan.examined
        scanAt = now + (position == nil ? Self.passPause : isUrgent ? .zero : Self.stepPause)
        endedAt = now
    }

    mutating func proposed(at index: LogIndex) {
        (found, pendingEntry) = (nil, index)
    }

    /// This node no longer leads. Its last entry may be lost, and a snapshot may bring records that no write here made
    /// stale, so another pass is due when it leads again.
    mutating func interrupt() {
        (found, pendingEntry, writesAtStart) = (nil, 0, nil)
    }
}
