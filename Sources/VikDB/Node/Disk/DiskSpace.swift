import VikWire

/// Free space on the disks of the log and the tables.
///
/// A disk is full if it has run out of bytes, inodes or quota. The node then refuses writes, but still votes and
/// answers reads, and it recovers without a restart.
struct DiskSpace {
    /// As last measured, on whichever file system has less.
    private(set) var freeBytes = UInt64.max
    private(set) var freeFiles = UInt64.max
    /// The log segment and the table that the disk refused, until a later attempt succeeds. The file system's own
    /// figures do not reveal every limit, such as a quota.
    private(set) var refusedSegment: String?
    private(set) var refusedTable: String?
    /// The state reported to the other members. It is cleared only once free space is 25% above the minimum. Otherwise
    /// the node would attract leadership and immediately fill up again.
    private(set) var isReportedFull = false

    private let minFreeBytes: UInt64
    private let minFreeFiles: UInt64
    /// Minimum ticks between two requests for space, and between two leadership transfers.
    private let pause: UInt64
    private var askForSpaceAt: UInt64 = 0
    private var transferAt: UInt64 = 0
    /// The tick since which this node has led with a full disk.
    private var leaderSince: UInt64?

    init(_ options: NodeOptions) {
        minFreeBytes = options.minFreeBytes
        minFreeFiles = options.minFreeFiles
        pause = options.spaceTicks
    }

    var isFull: Bool { freeBytes < minFreeBytes || freeFiles < minFreeFiles || refusedFile != nil }

    /// A file that the disk refused, if any.
    var refusedFile: String? { refusedSegment ?? refusedTable }

    /// Deletes eventually free space, so part of the minimum is reserved for them.
    func hasRoomForDeletes(isEngineStalled: Bool) -> Bool {
        refusedSegment == nil && freeBytes >= minFreeBytes / NodeOptions.reservePart
            && !(refusedTable != nil && isEngineStalled)
    }

    /// Whether `bytes` fit without touching the minimum that writes need.
    func hasRoom(for bytes: UInt64) -> Bool {
        freeBytes >= minFreeBytes + min(bytes, .max - minFreeBytes)
    }

    /// Whether the free space is at least `times` the minimum that writes need.
    func hasPlenty(times: UInt64) -> Bool { freeBytes / times >= minFreeBytes }

    mutating func measured(bytes: UInt64, files: UInt64) {
        freeBytes = bytes
        freeFiles = files
        report()
    }

    /// The disk refused the log segment at `path`; nil once it accepts segments again.
    mutating func setRefusedSegment(_ path: String?) {
        refusedSegment = path
        report()
    }

    /// The same for a table.
    mutating func setRefusedTable(_ path: String?) {
        refusedTable = path
        report()
    }

    private mutating func report() {
        if isFull {
            isReportedFull = true
        } else if hasRoom(for: minFreeBytes / 4) {
            isReportedFull = false
        }
    }

    /// Whether to ask the engine to reclaim space now.
    mutating func takeRequestForSpace(at now: UInt64) -> Bool {
        guard isFull, now >= askForSpaceAt else { return false }
        askForSpaceAt = now + pause
        return true
    }

    /// Whether this leader should transfer leadership to a member with more space: once its disk has been full for
    /// `patience` ticks.
    mutating func wantsTransfer(isLeader: Bool, patience: UInt64, at now: UInt64) -> Bool {
        guard isFull, isLeader else {
            leaderSince = nil
            return false
        }
        let since = leaderSince ?? now
        leaderSince = since
        return now - since >= patience && now >= transferAt
    }

    mutating func transferred(at now: UInt64) {
        transferAt = now + pause
    }
}
