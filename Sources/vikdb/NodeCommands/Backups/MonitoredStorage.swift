import Dispatch
import Glibc
import Logging
import NIOCore
import Synchronization
import VikClientCommands
import VikPlatform
import VikStoreTools
import VikWire

/// Passes calls on to an archive's storage, and says on standard error what a long wait is for.
final class MonitoredStorage: ArchiveStorage {
    private struct Wait {
        var since: ContinuousClock.Instant = .now
        var nextNotice: Duration = .seconds(10)
        /// Nil between two attempts.
        var activity: String?
        var lastError: String?
    }

    private static let reminderInterval: Duration = .seconds(60)

    let base: any ArchiveStorage
    private let includesRetries: Bool
    /// Each of an archiver's threads waits on its own.
    private let waits: Mutex<[pthread_t: Wait]> = Mutex([:])

    /// - Parameter includesRetries: whether a wait lasts until an attempt succeeds. An archiver logs failures itself.
    init(_ base: any ArchiveStorage, includesRetries: Bool) {
        self.base = base
        self.includesRetries = includesRetries
        scheduleCheck()
    }

    func clusters() throws(ArchiveError) -> [ClusterID] {
        try wait(to: "list its folders") { () throws(ArchiveError) in try base.clusters() }
    }

    func list(_ cluster: ClusterID, visit: (String, Int?) -> Void) throws(ArchiveError) {
        try wait(to: "list \(cluster)") { () throws(ArchiveError) in
            try base.list(cluster) { path, size in
                waits.withLock { $0[pthread_self()]?.since = .now }
                visit(path, size)
            }
        }
    }

    func sizes(of paths: [String]) throws(ArchiveError) -> [String: Int] {
        try wait(to: "look up \(paths.first ?? "files")", isProgress: { _ in false }) { () throws(ArchiveError) in
            try base.sizes(of: paths)
        }
    }

    func create(_ path: String, from next: Bytes) throws(ArchiveError) {
        // A full backup takes long when all is well.
        guard ArchiveFile(path: path)?.backupTime == nil else { return try base.create(path, from: next) }
        try wait(to: "store \(path)") { () throws(ArchiveError) in try base.create(path, from: next) }
    }

    func remove(_ paths: [String]) throws(ArchiveError) {
        try wait(to: "delete \(paths.count) files") { () throws(ArchiveError) in try base.remove(paths) }
    }

    func prefetch(_ paths: [String]) { base.prefetch(paths) }

    func open(_ path: String) throws(ArchiveError) -> Bytes {
        try read(path) { () throws(ArchiveError) in try base.open(path) }
    }

    func open(_ path: String, from offset: Int) throws(ArchiveError) -> Bytes {
        try read(path) { () throws(ArchiveError) in try base.open(path, from: offset) }
    }

    func pause(afterFailures count: Int) {
        try? wait(to: "recover", isProgress: { _ in false }) { base.pause(afterFailures: count) }
    }

    private func read(_ path: String, _ open: () throws(ArchiveError) -> Bytes) throws(ArchiveError) -> Bytes {
        let next = try wait(to: "send \(path)", isProgress: { _ in false }, open)
        var hasBytes = false
        return { [self] () throws(ArchiveError) in
            // rclone 1.60 prints nothing, and succeeds, if a server rejects its first request.
            let piece = try wait(to: "send \(path)", isProgress: { hasBytes || $0.readableBytes > 0 }, next)
            hasBytes = true
            return piece
        }
    }

    /// - Parameter isProgress: whether a result ends the wait, rather than preparing another attempt.
    func wait<Value>(
        to activity: String, isProgress: (Value) -> Bool = { _ in true }, _ call: () throws(ArchiveError) -> Value
    ) throws(ArchiveError) -> Value {
        let thread = pthread_self()
        waits.withLock { $0[thread, default: Wait()].activity = activity }
        var isOver = !includesRetries
        defer {
            waits.withLock { waits in
                if isOver { waits[thread] = nil } else { waits[thread]?.activity = nil }
            }
        }
        do throws(ArchiveError) {
            let value = try call()
            if isProgress(value) { isOver = true }
            return value
        } catch {
            waits.withLock { $0[thread]?.lastError = "\(error)" }
            throw error
        }
    }

    private func scheduleCheck() {
        DispatchQueue.global().asyncAfter(deadline: .now() + .seconds(1)) { [weak self] in
            self?.reportLongWaits()
            self?.scheduleCheck()
        }
    }

    private func reportLongWaits() {
        waits.withLock { waits in
            for (thread, wait) in waits {
                let elapsed = ContinuousClock.now - wait.since
                guard let activity = wait.activity, elapsed >= wait.nextNotice else { continue }
                waits[thread]?.nextNotice = elapsed + Self.reminderInterval
                let cause = wait.lastError.map { ": \($0)" } ?? ""
                let text = "waiting for the archive to \(activity), for \(elapsed.components.seconds) s so far\(cause)"
                StandardError.write(line: "vikdb: \(LogText.escaped(text))", level: .warning)
            }
        }
    }
}
