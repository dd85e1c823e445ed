import Logging
import NIOCore
import Synchronization
import VikClientCommands
import VikCommandLine
import VikPlatform
import VikStoreTools
import VikWire

/// Writes an archiver's events to standard error. It is quiet while all is well, and repeats a failure only rarely.
final class ArchiverLog: Sendable {
    private struct State {
        var cluster: ClusterID?
        /// When each failing activity was last logged.
        var warnedAt: [Archiver.Activity: MonotonicInstant] = [:]
        var retention: Duration?
        var hasWarnedOfRetention: Bool = false
        var isExiting: Bool = false
    }

    private static let reminderInterval: TimeAmount = .minutes(5)
    private let state: Mutex<State> = Mutex(State())

    static func write(_ level: Logger.Level, _ text: String) {
        StandardError.write(line: "\(WallClock.timestamp) \(level.rawValue) \(LogText.escaped(text))", level: level)
    }

    /// Call it before ending the rclone processes in order to exit. Their steps then fail, which is no news.
    func ignoreFailures() { state.withLock { $0.isExiting = true } }

    @Sendable func note(_ event: Archiver.Event) {
        switch event {
        case .following(let cluster):
            let previous = state.withLock { exchange(&$0.cluster, with: cluster) }
            guard previous != cluster else { return }
            Self.write(.info, "following cluster \(cluster)")
        case .gap(let index):
            Self.write(
                .warning,
                "no node has the entries after \(index) any more, so the archive will have a gap; taking a full backup")
        case .filesMissing:
            Self.write(.warning, "files have disappeared from the archive; storing them again, or a new full backup")
        case .damaged(let error): Self.write(.warning, "\(error); continuing without it")
        case .backedUp(let file, let keys, let bytes):
            Self.write(.info, "stored a full backup of version \(file.last.index): \(keys) keys, \(bytes) bytes")
        case .keeping(let retention, let isChosen):
            guard state.withLock({ exchange(&$0.retention, with: retention) }) != retention else { return }
            let time: String = FlagValues.text(ofTime: retention)
            Self.write(
                .info,
                isChosen
                    ? "the archive had no record of -keep; recorded \(time), which covers all its backups. To change "
                        + "that, pass -keep" : "keeping \(time), as the archive has recorded")
        case .cannotRecordRetention(let error):
            guard !state.withLock(\.isExiting) else { return }
            Self.write(.warning, "cannot record -keep in the archive, will retry: \(error)")
        case .deleted(let count):
            state.withLock { $0.hasWarnedOfRetention = false }
            Self.write(.info, "deleted \(count) files that -keep no longer needs")
        case .cannotDelete(let error):
            let mustWarn = state.withLock { state in
                let hasWarned = exchange(&state.hasWarnedOfRetention, with: true)
                return !hasWarned && !state.isExiting
            }
            guard mustWarn else { return }
            Self.write(
                .warning,
                "cannot delete expired files, so the archive will grow beyond -keep; "
                    + "this is expected with keys that may not delete: \(error)")
        case .failed(let activity, let error):
            let now = MonotonicClock.now
            state.withLock { state in
                guard !state.isExiting else { return }
                if let last = state.warnedAt[activity], now - last < Self.reminderInterval { return }
                state.warnedAt[activity] = now
                Self.write(.warning, "cannot \(Self.text(of: activity)), will retry: \(error)")
            }
        case .succeeded(let activity):
            let lastWarning = state.withLock { $0.warnedAt.removeValue(forKey: activity) }
            guard lastWarning != nil else { return }
            Self.write(.info, "can \(Self.text(of: activity)) again")
        }
    }

    private static func text(of activity: Archiver.Activity) -> String {
        switch activity {
        case .fetching: "read the cluster's log"
        case .listing: "list the archive"
        case .storing: "store entries"
        case .reporting: "check the newest files and report them to the cluster"
        case .backingUp: "take a full backup"
        case .verifying: "read the newest full backup"
        case .reviewing: "check the archive for lost and expired files"
        }
    }
}
