@preconcurrency import Glibc
import Synchronization
import VikDB
import VikWire

/// `vikdb backup -follow`: runs an ``Archiver`` on two threads until a signal stops it.
enum ArchiverProgram {
    /// How long a thread sleeps when nothing is due.
    private static let idleMicroseconds: UInt32 = 50_000
    /// How long the last entries may take to be stored.
    private static let stopSeconds: UInt32 = 20
    private static let isStopping: Atomic<Bool> = Atomic(false)

    static func run(from source: any ArchiveSource, to location: ArchiveLocation, options: ArchiveOptions)
        throws(CommandFailure)
    {
        // A wrong path or password is reported at once, while its author is still looking.
        do {
            if let directory = location.directory { try PosixFileSystem().createDirectory(directory) }
            _ = try location.storage.list(.zero)
        } catch {
            throw CommandFailure("\(error)", status: 2)
        }
        if options.retention < options.backupInterval {
            ArchiverLog.write("warning", "-keep is shorter than -full-every; note that the unit m means minutes")
        }
        let log = ArchiverLog()
        let archiver = Archiver(
            from: source, to: location.storage, options: options, seed: .random(in: .min ... .max),
            clock: { (.nanoseconds(MonotonicClock.nanoseconds), WallClock.now) }, notify: log.note)
        try Signals.handle([SIGINT, SIGTERM, SIGHUP]) { _ in stop(archiver) }
        guard DetachedThread.run({ while true { if !archiver.keepUp() { usleep(idleMicroseconds) } } }) else {
            throw CommandFailure("cannot start a thread", status: EX_OSERR)
        }
        defer { RcloneProcess.killAll() }
        do throws(ArchiveError) {
            while !archiver.hasStopped {
                if try !archiver.followLog() { usleep(idleMicroseconds) }
            }
        } catch {
            throw CommandFailure("\(error)")
        }
        guard archiver.isComplete, let index = archiver.restorable else {
            throw CommandFailure(shortfall(of: archiver))
        }
        ArchiverLog.write("info", "stopped; the archive reaches version \(index)")
    }

    private static func shortfall(of archiver: Archiver) -> String {
        "stopped while the archive may lack the newest writes"
            + (archiver.restorable.map { "; it reaches version \($0)" } ?? "")
    }

    private static func stop(_ archiver: Archiver) {
        @Sendable func giveUp() {
            RcloneProcess.killAll()
            StandardError.end("vikdb backup: \(shortfall(of: archiver))", status: 1)
        }
        guard !isStopping.exchange(true, ordering: .relaxed) else { return giveUp() }
        archiver.stop()
        _ = DetachedThread.run {
            sleep(stopSeconds)
            giveUp()
        }
    }
}

/// Writes an archiver's events to standard error. It is quiet while all is well, and repeats a failure only rarely.
private final class ArchiverLog: Sendable {
    private struct State {
        var cluster: ClusterID?
        /// When each failing activity was last logged.
        var warnedAt: [Archiver.Activity: UInt64] = [:]
    }

    private static let reminderNanoseconds: UInt64 = 300_000_000_000
    private let state: Mutex<State> = Mutex(State())

    static func write(_ level: String, _ text: String) {
        StandardError.write(line: "\(WallClock.timestamp) \(level) \(LogText.escaped(text))")
    }

    @Sendable func note(_ event: Archiver.Event) {
        switch event {
        case .following(let cluster):
            guard state.withLock({ exchange(&$0.cluster, with: cluster) }) != cluster else { return }
            Self.write("info", "following cluster \(cluster)")
        case .gap(let index):
            Self.write(
                "warning",
                "no node has the entries after \(index) any more, so the archive will have a gap; taking a full backup")
        case .filesMissing: Self.write("warning", "files have disappeared from the archive; taking a full backup")
        case .damaged(let error): Self.write("warning", "\(error); continuing without it")
        case .backedUp(let file, let keys, let bytes):
            Self.write("info", "stored a full backup of version \(file.last.index): \(keys) keys, \(bytes) bytes")
        case .deleted(let count): Self.write("info", "deleted \(count) files that -keep no longer needs")
        case .failed(let activity, let error):
            let now = MonotonicClock.nanoseconds
            state.withLock { state in
                guard state.warnedAt[activity].map({ now - $0 >= Self.reminderNanoseconds }) ?? true else { return }
                state.warnedAt[activity] = now
                Self.write("warning", "cannot \(Self.text(of: activity)), will retry: \(error)")
            }
        case .succeeded(let activity):
            guard state.withLock({ $0.warnedAt.removeValue(forKey: activity) }) != nil else { return }
            Self.write("info", "can \(Self.text(of: activity)) again")
        }
    }

    private static func text(of activity: Archiver.Activity) -> String {
        switch activity {
        case .fetching: "read the cluster's log"
        case .listing: "list the archive"
        case .storing: "store entries"
        case .reporting: "report to the cluster"
        case .backingUp: "take a full backup"
        case .reviewing: "check the archive and delete old files"
        }
    }
}
