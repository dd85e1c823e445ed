import NIOCore
import VikPlatform
import VikStorage
import VikWire

/// Free space on the disks of the log and the tables.
///
/// A disk is full if it has run out of bytes, inodes or quota. The node then rejects writes, but still votes and
/// answers reads, and it recovers without a restart.
struct DiskSpace {
    /// As last measured, on whichever file system has less.
    private(set) var freeBytes = UInt64.max
    private(set) var freeFiles = UInt64.max
    /// The log segment and the table that the disk rejected, until a later attempt succeeds. The file system's own
    /// figures do not reveal every limit, such as a quota.
    private(set) var rejectedSegment: String?
    private(set) var rejectedTable: String?
    /// The state reported to the other members. It is cleared only once free space is 25% above the minimum. Otherwise
    /// the node would attract leadership and immediately fill up again.
    private(set) var isReportedFull = false
    /// At a leader, the ``reservePercent`` of the fullest follower that a majority needs; nil if it needs no full one.
    var followersReservePercent: UInt8?

    let budget: SpaceBudget
    private let minFreeFiles: UInt64
    /// The minimum time between two requests for space.
    private let pause: NodeDuration
    private var askForSpaceAt: NodeInstant = .start
    /// The cost of clients' writes: in all, before the last sweep that was requested, and before the last one that has
    /// finished. All three are equal while the disk is not full.
    private var written: (total: UInt64, requested: UInt64, swept: UInt64) = (0, 0, 0)
    /// The bytes written to the log when the last flush was requested for space.
    private var logBytesAtFlush: UInt64 = 0

    init(_ options: NodeOptions) {
        budget = SpaceBudget(reserve: options.minFreeBytes)
        minFreeFiles = options.minFreeFiles
        pause = options.sweepInterval
    }

    var isFull: Bool { freeBytes < budget.reserve || freeFiles < minFreeFiles || rejectedFile != nil }

    /// A file that the disk rejected, if any.
    var rejectedFile: String? { rejectedSegment ?? rejectedTable }

    /// As in ``/VikWire/HealthReport/reservePercent``.
    var reservePercent: UInt8? {
        guard isFull else { return nil }
        guard rejectedSegment == nil else { return 0 }
        let percent = 100 * Double(freeBytes) / Double(max(budget.reserve, 1))
        return UInt8(min(percent, Double(HealthReport.maxReservePercent)))
    }

    /// Every write needs room on this node and on a majority.
    var limitsWrites: Bool { isFull || followersReservePercent != nil }

    /// Whether a write is accepted while ``limitsWrites`` holds. Reserved writes are accepted, because otherwise leases
    /// would expire and tokens could not be revoked. So are deletes, which eventually free space.
    func accepts(_ proposal: Proposal, isReserved: Bool, isEngineStalled: Bool) -> Bool {
        // Nothing is accepted that could not be logged, or not be applied.
        if rejectedSegment != nil { return false }
        if rejectedTable != nil, isEngineStalled { return false }
        if isReserved { return true }
        let followersPercent = followersReservePercent ?? .max
        let followersHaveRoom = followersPercent >= SpaceBudget.deleteFloorPercent
        return freeBytes >= budget.deleteFloor && followersHaveRoom && proposal.onlyDeletes
    }

    /// The size of new log segments; nil unless the disk is full.
    var segmentLimit: Int? { isFull ? Int(budget.segmentBytes) : nil }

    /// Whether `bytes` fit without touching the minimum that writes need.
    func hasRoom(for bytes: UInt64) -> Bool {
        // The sum is capped, so that it cannot overflow.
        let needed = budget.reserve + min(bytes, .max - budget.reserve)
        return freeBytes >= needed
    }

    /// Whether the free space is at least `times` the minimum that writes need.
    func hasPlenty(times: UInt64) -> Bool { freeBytes / times >= budget.reserve }

    /// The free space beyond this many disk reserves; 0 if the disk is full.
    func spareBytes(leavingReserves count: UInt64) -> UInt64 {
        guard !isFull else { return 0 }
        let leftFree = count * budget.reserve
        return freeBytes > leftFree ? freeBytes - leftFree : 0
    }

    mutating func measured(bytes: UInt64, files: UInt64) {
        freeBytes = bytes
        freeFiles = files
        report()
    }

    /// The disk rejected the log segment at `path`; nil once it accepts segments again.
    mutating func setRejectedSegment(_ path: String?) {
        rejectedSegment = path
        report()
    }

    /// The disk rejected the table at `path`; nil once it accepts tables again.
    mutating func setRejectedTable(_ path: String?) {
        rejectedTable = path
        report()
    }

    private mutating func report() {
        if isFull {
            isReportedFull = true
        } else if hasRoom(for: budget.reserve / 4) {
            isReportedFull = false
        }
    }

    /// Follows the writes to a full disk, which take space until a sweep has covered them.
    ///
    /// - Parameter cost: the total cost of clients' writes so far.
    /// - Returns: how much more may be written before one must have finished; nil unless the disk is full.
    mutating func follow(cost: UInt64, _ isSweeping: Bool) -> Headroom? {
        written.total = cost
        if !isFull { written.requested = cost }
        if !isFull || !isSweeping { written.swept = written.requested }
        guard isFull else { return nil }
        let capacity = budget.unsweptBytes(free: freeBytes)
        let remaining = capacity - min(capacity, unswept)
        return Headroom(bytes: Int(remaining), capacity: Int(capacity), generation: written.swept)
    }

    /// The cost of the writes that no finished sweep has covered.
    private var unswept: UInt64 { written.total - min(written.total, written.swept) }

    /// Whether to ask the engine to reclaim space now: periodically, and sooner if clients have written much.
    mutating func takeRequestForSpace(at now: NodeInstant) -> Bool {
        let hasWrittenMuch = unswept > budget.unsweptBytes(free: freeBytes) / 4
        guard now >= askForSpaceAt || hasWrittenMuch else { return false }
        askForSpaceAt = now + pause
        return true
    }

    /// Whether the log has grown so much that only a flush, which lets it shrink, keeps it from filling the disk.
    func needsFlush(logBytes: UInt64) -> Bool { logBytes - logBytesAtFlush > budget.segmentBytes }

    mutating func noteFlush(logBytes: UInt64) { logBytesAtFlush = logBytes }

    /// A sweep was requested that covers everything written so far.
    mutating func noteSweep() { written.requested = written.total }
}

extension Proposal {
    /// Whether this may delete keys, and changes nothing else.
    fileprivate var onlyDeletes: Bool {
        switch outline {
        case .command:
            var hasPut = false
            Command.forEachOperation(inValid: payload) { _, value in
                if value != nil { hasPut = true }
            }
            return !hasPut
        case .transaction(let transaction):
            let operations = transaction.then + transaction.otherwise
            return !operations.isEmpty && operations.allSatisfy(\.traits.isDelete)
        case .lease, .token, .record, .upkeep: return false
        }
    }
}
