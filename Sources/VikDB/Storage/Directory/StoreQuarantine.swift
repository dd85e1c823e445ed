import NIOCore
import VikPlatform

/// A file that keeps nodes from starting on a store in which a rollback was detected (invariant 32).
///
/// The evidence lasts only until the leader changes or compacts its log. A node that its service manager kept
/// restarting would then vote with an old copy, or let a snapshot overwrite the only copy of acknowledged writes.
package struct StoreQuarantine {
    private let directory: String
    private let fileSystem: any FileSystem

    package static let fileName: String = "quarantine"
    private static let maxReasonBytes: UInt64 = 4096

    package init(logDirectory: String, fileSystem: any FileSystem) {
        directory = logDirectory
        self.fileSystem = fileSystem
    }

    package var path: String { directory + "/" + Self.fileName }

    package func isActive() throws(StorageError) -> Bool { try fileSystem.exists(path) }

    /// Keeps the earlier reason, if there is one.
    package func impose(reason: String) throws(StorageError) {
        guard try !isActive() else { return }
        let file = try fileSystem.open(path, .create)
        // An empty file is enough, and may be all that a full disk has room for.
        try fileSystem.syncDirectory(directory)
        try file.write(ByteBuffer(string: reason + "\n"), at: 0)
        try file.sync()
    }

    package func lift() throws(StorageError) {
        guard try isActive() else { return }
        try fileSystem.remove(path)
        try fileSystem.syncDirectory(directory)
    }

    /// - Throws: `.rolledBack` with the recorded reason if the quarantine is active, or a file system error.
    func enforce() throws(StorageError) {
        guard try isActive() else { return }
        let file = try fileSystem.open(path, .read)
        let text = String(buffer: try file.bytes(at: 0, count: Int(min(file.size(), Self.maxReasonBytes))))
        let reason = text.split(whereSeparator: \.isNewline).first ?? "writes were lost; see docs/disaster-recovery.md"
        throw .rolledBack(path: path, reason: "this store is quarantined since an earlier run, which found: \(reason)")
    }
}
