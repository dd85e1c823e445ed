import VikWire

/// Periodic log maintenance: compacts the log, saves the commit index and measures free space.
struct LogUpkeep {
    private(set) var savedCommit: LogIndex
    /// The last entry that the log has been allowed to discard.
    private var discardable: LogIndex = 0
    /// Only one job runs at a time, because they would pile up behind a disk that hangs.
    private var isRunning = false
    /// Samples of the last log index, covering the period within which watchers may resume.
    var samples = IndexSamples()
    private let fileSystem: any FileSystem
    private let directories: [String]

    init(_ recovered: RecoveredNode) {
        savedCommit = recovered.state.hardState.commit
        fileSystem = recovered.fileSystem
        directories = recovered.directories
    }

    var logDirectory: String { directories[0] }

    mutating func discard(_ retention: LogRetention, on lanes: NodeLanes) {
        guard retention.discardable > discardable else { return }
        discardable = retention.discardable
        lanes.run(.log) { [log = lanes.log, discardable] in
            log.allowDiscard(through: discardable)
            return nil
        }
    }

    /// Saves the commit index, if it has grown, and measures the space.
    ///
    /// - Parameter segmentLimit: nil unless the disk is full; see ``LogStore/limitSegments(to:)``.
    mutating func run(saving state: HardState, segmentLimit: Int?, on lanes: NodeLanes) {
        guard !isRunning else { return }
        isRunning = true
        let needsSave = state.commit > savedCommit
        savedCommit = state.commit
        lanes.run(.log) { [log = lanes.log, engine = lanes.engine, fileSystem, directories] () throws(StorageError) in
            log.limitSegments(to: segmentLimit)
            if segmentLimit != nil { try log.discardEarly() }
            if needsSave { try log.saveIfThereIsRoom(state) }
            var (bytes, files): ([UInt64], UInt64) = ([], .max)
            for directory in directories {
                bytes.append(try fileSystem.availableBytes(directory))
                files = min(files, try fileSystem.availableFiles(directory))
            }
            return .freeSpace(
                bytes: Self.free(log: bytes[0], tables: bytes[1], history: engine.historyBytes), files: files)
        }
    }

    /// History counts as free space, because it gives way. It does so for the log too if both are on one file system,
    /// which is assumed as long as their free space is about the same.
    private static func free(log: UInt64, tables: UInt64, history: UInt64) -> UInt64 {
        let (least, isShared) = (min(log, tables), max(log, tables) - min(log, tables) < 16 << 20)
        let reclaimable = least + min(history, .max - least)
        return isShared ? reclaimable : min(log, reclaimable)
    }

    mutating func ended() {
        isRunning = false
    }

    /// A snapshot has replaced the log, which now begins after `index`.
    mutating func begin(after index: LogIndex) {
        savedCommit = min(savedCommit, index)
    }
}

/// Decides how much of the log may be discarded.
///
/// Recovery does not need entries that the tables hold. But a follower that lags a little is served from the log, and a
/// snapshot costs far more. So the newest entries are kept, and so are those that a responsive follower needs next,
/// until the log reaches its size limit. A follower that has just installed a snapshot must find the entry after it, or
/// it would need another snapshot at once.
package struct LogRetention {
    private let flushed: LogIndex
    private let last: LogIndex
    private let tailEntries: UInt64
    private let tailStart: LogIndex
    private let needed: LogIndex?
    private let snapshotRetryLimit: LogIndex?
    private let resumable: LogIndex?
    private let archived: LogIndex?

    /// - Parameters:
    ///   - flushed: the last entry that the tables hold.
    ///   - tailStart: the first entry of the tail, as limited by its size in bytes.
    ///   - neededByPeers: the last entry that no responsive follower needs; nil if none needs any.
    ///   - snapshotRetryLimit: the same for followers whose last snapshot the log outran. It applies whatever the size
    ///     of the log.
    ///   - resumable: the last entry that no resuming watcher can need.
    ///   - archived: the last entry that no responsive archiver needs.
    ///   - logBytes: the size of the log. From `maxLogBytes` on, `neededByPeers` is ignored.
    package init(
        flushed: LogIndex, last: LogIndex, tailEntries: UInt64, tailStart: LogIndex, neededByPeers: LogIndex?,
        snapshotRetryLimit: LogIndex? = nil, resumable: LogIndex? = nil, archived: LogIndex? = nil, logBytes: UInt64,
        maxLogBytes: UInt64
    ) {
        self.flushed = flushed
        self.last = last
        self.tailEntries = tailEntries
        self.tailStart = tailStart
        self.needed = logBytes < maxLogBytes ? neededByPeers : nil
        self.snapshotRetryLimit = snapshotRetryLimit
        self.resumable = resumable
        self.archived = archived
    }

    /// The last entry that may be discarded.
    package var discardable: LogIndex {
        let tail = max(last.rewound(by: Int(clamping: tailEntries)), tailStart.rewound(by: 1))
        return min(flushed, tail, needed ?? .max, snapshotRetryLimit ?? .max, resumable ?? .max, archived ?? .max)
    }
}
