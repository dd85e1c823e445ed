import VikPlatform
import VikStorage
import VikWire

/// Periodic log maintenance: compacts the log, saves the commit index and measures free space.
struct LogUpkeep {
    /// Two directories count as sharing a file system if their free space differs by less than this. They are measured
    /// one after the other, so the figures need not be equal.
    private static let sharedSpaceTolerance: UInt64 = 16 << 20

    private(set) var savedCommit: LogIndex
    /// The last entry that the log has been allowed to discard.
    private var discardable: LogIndex = 0
    /// Only one job runs at a time, because they would pile up behind a disk that hangs.
    private var isRunning = false
    /// Samples of the last log index, covering the period within which watchers may resume.
    var samples = IndexSamples()
    private var usedAddresses: String
    private let fileSystem: any FileSystem
    /// The directory of the log, then that of the tables.
    private let directories: [String]

    init(_ opened: OpenedNode) {
        savedCommit = opened.state.hardState.commit
        usedAddresses = opened.usedAddresses
        fileSystem = opened.fileSystem
        directories = opened.directories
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

    /// Saves ``AddressChanges/record``, if it has changed. The node can run without it.
    mutating func save(usedAddresses record: String, on lanes: NodeLanes) {
        guard record != usedAddresses else { return }
        usedAddresses = record
        lanes.run(.check) { [file = UsedAddressesFile(in: logDirectory, fileSystem)] in
            try? file.write(record)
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
            var bytes: [UInt64] = []
            var files: UInt64 = .max
            for directory in directories {
                bytes.append(try fileSystem.availableBytes(directory))
                files = min(files, try fileSystem.availableFiles(directory))
            }
            return .job(
                .freeSpace(
                    bytes: Self.free(log: bytes[0], tables: bytes[1], history: engine.historyBytes), files: files))
        }
    }

    /// History counts as free space, because it is dropped when space is needed. That helps the log too if both are on
    /// one file system, which is assumed as long as their free space is about the same.
    private static func free(log: UInt64, tables: UInt64, history: UInt64) -> UInt64 {
        let least = min(log, tables)
        let isShared = max(log, tables) - least < sharedSpaceTolerance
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
