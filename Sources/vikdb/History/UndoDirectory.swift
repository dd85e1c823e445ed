import FoundationEssentials
import Glibc
import VikDB

/// The private directory with a user's ``UndoRecord``s.
struct UndoDirectory {
    static let retentionDays: Int = 7
    private static let suffix: String = ".undo"

    let path: String
    /// False for the last resort, which a reboot may empty.
    private let isPermanent: Bool

    /// In order of preference. A service account or a container may have no home that it can write to.
    private static var candidates: [UndoDirectory] {
        func variable(_ name: String) -> String? {
            getenv(name).map { String(cString: $0) }.flatMap { $0.hasPrefix("/") ? $0 : nil }
        }
        let state = variable("XDG_STATE_HOME") ?? variable("HOME").map { $0 + "/.local/state" }
        let own = "/vikdb-undo-\(geteuid())"
        return [
            state.map { UndoDirectory(path: $0 + "/vikdb/undo", isPermanent: true) },
            UndoDirectory(path: "/var/tmp" + own, isPermanent: true),
            UndoDirectory(path: (variable("TMPDIR") ?? "/tmp") + own, isPermanent: false),
        ].compactMap(\.self)
    }

    /// Deletes the records that have expired, and returns the paths of the others.
    static func currentRecords() -> [String] {
        candidates.filter(\.isPrivate).flatMap { directory -> [String] in
            let names = (try? FileManager.default.contentsOfDirectory(atPath: directory.path)) ?? []
            let paths = names.filter { $0.hasSuffix(suffix) }.sorted().map { directory.path + "/" + $0 }
            return paths.filter { !removeIfExpired($0) }
        }
    }

    private static func removeIfExpired(_ path: String) -> Bool {
        var status = stat()
        guard stat(path, &status) == 0, status.st_mtim.tv_sec + retentionDays * 86_400 < time(nil) else { return false }
        unlink(path)
        return true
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
        let name = time + "-" + String(UInt32.random(in: 1 << 28 ... .max), radix: 16) + suffix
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
        return status.st_uid == geteuid() && status.st_mode & (S_IWGRP | S_IWOTH) == 0
    }

    /// - Returns: whether records can be stored here.
    private func create() -> Bool {
        var parent = "/"
        for name in path.split(separator: "/") {
            let child = parent + name + "/"
            if mkdir(child, 0o700) == 0 { Self.sync(parent) }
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
