import FoundationEssentials
import Glibc
import VikPlatform

/// The private directory with a user's ``UndoRecord``s.
struct UndoDirectory {
    static let retentionDays: Int = 7
    private static let suffix: String = ".undo"

    let path: String
    /// False for the last resort, which a reboot may empty.
    private let isPermanent: Bool

    /// In order of preference. A service account or a container may have no home that it can write to.
    private static var candidates: [UndoDirectory] {
        var candidates: [UndoDirectory] = []
        if let state = absolutePath(inVariable: "XDG_STATE_HOME") {
            candidates.append(UndoDirectory(path: "\(state)/vikdb/undo", isPermanent: true))
        } else if let home = absolutePath(inVariable: "HOME") {
            candidates.append(UndoDirectory(path: "\(home)/.local/state/vikdb/undo", isPermanent: true))
        }
        let name = "vikdb-undo-\(geteuid())"
        let temporary = absolutePath(inVariable: "TMPDIR") ?? "/tmp"
        candidates.append(UndoDirectory(path: "/var/tmp/\(name)", isPermanent: true))
        candidates.append(UndoDirectory(path: "\(temporary)/\(name)", isPermanent: false))
        return candidates
    }

    private static func absolutePath(inVariable name: String) -> String? {
        guard let pointer = getenv(name) else { return nil }
        let path = String(cString: pointer)
        return path.hasPrefix("/") ? path : nil
    }

    /// Deletes the records that have expired, and returns the paths of the others.
    static func currentRecords() -> [String] {
        var current: [String] = []
        for directory in candidates where directory.isPrivate {
            let names = (try? FileManager.default.contentsOfDirectory(atPath: directory.path)) ?? []
            for name in names.sorted() where name.hasSuffix(suffix) {
                let path = directory.path + "/" + name
                if isExpired(path) { unlink(path) } else { current.append(path) }
            }
        }
        return current
    }

    private static func isExpired(_ path: String) -> Bool {
        var status = stat()
        guard stat(path, &status) == 0 else { return false }
        let secondsPerDay = 86_400
        let expiry = status.st_mtim.tv_sec + retentionDays * secondsPerDay
        return expiry < time(nil)
    }

    /// Stores a plan under a new name.
    static func createRecord(_ plan: UndoPlan, cluster: String?) throws(CommandFailure) -> UndoRecord {
        let advice = "; nothing was changed. Set XDG_STATE_HOME to a directory with room for the undo's record"
        guard let directory = candidates.first(where: { $0.create() }) else {
            throw CommandFailure("cannot write to \(candidates[0].path)" + advice, status: EX_IOERR)
        }
        if !directory.isPermanent {
            StandardError.warn("undo", "the record in \(directory.path) may not survive a reboot; set XDG_STATE_HOME")
        }
        let time = WallClock.text(of: WallClock.now).filter { $0 != "-" && $0 != ":" }
        // The lower bound makes it eight hexadecimal digits.
        let random = String(UInt32.random(in: 0x1000_0000 ... .max), radix: 16)
        let name = "\(time)-\(random)\(suffix)"
        do throws(CommandFailure) {
            let record = try UndoRecord.create(at: directory.path + "/" + name, plan, cluster: cluster)
            sync(directory.path)
            return record
        } catch {
            throw CommandFailure(error.sentence + advice, status: error.status)
        }
    }

    /// Whether the directory exists, and nobody else can have put a record there.
    private var isPrivate: Bool {
        var status = stat()
        guard lstat(path, &status) == 0, status.st_mode & S_IFMT == S_IFDIR else { return false }
        let othersMayWrite = status.st_mode & (S_IWGRP | S_IWOTH) != 0
        return status.st_uid == geteuid() && !othersMayWrite
    }

    /// Creates the directory and any missing parents.
    ///
    /// - Returns: whether records can be stored here.
    private func create() -> Bool {
        var parent = "/"
        for name in path.fields(separatedBy: "/") where !name.isEmpty {
            let child = parent + name + "/"
            let isNew = mkdir(child, 0o700) == 0
            if isNew { Self.sync(parent) }
            parent = child
        }
        return isPrivate && access(path, W_OK) == 0
    }

    /// Some file systems cannot sync a directory, which is no reason to do without the undo.
    private static func sync(_ directory: String) {
        let descriptor = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { return }
        fsync(descriptor)
        close(descriptor)
    }
}
