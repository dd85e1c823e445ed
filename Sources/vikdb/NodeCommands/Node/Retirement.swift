import Glibc
import VikPlatform
import VikWire

/// The end of a node whose cluster has been replaced by a recovered one.
enum Retirement {
    /// The service has it in `RestartPreventExitStatus`.
    static let exitStatus: Int32 = EX_CONFIG

    /// Marks the store, so that no node starts on it even while the successor is down.
    ///
    /// - Returns: the node's last message.
    static func retire(_ directories: DataDirectories, because cause: StorageError) -> String {
        let store = StoreReplacement(logDirectory: directories.walPath, tableDirectory: directories.sstableDir)
        let advice =
            "The data stays, and vikdb dump reads its files. To rejoin, move it aside and start the node again: "
            + store.command(movingInto: "retired-\(WallClock.now.seconds)")
        do {
            try StoreIdentity.retire([directories.walPath, directories.sstableDir], PosixFileSystem())
            return "\(cause). \(advice)"
        } catch {
            return "\(cause). It could not be marked as retired (\(error)), so do not start it. \(advice)"
        }
    }
}
