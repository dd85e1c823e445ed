import Glibc
import VikPlatform
import VikWire

/// The end of a node whose store has failed, retired or been found to be rolled back.
enum StoreFailure {
    /// The service has it in `RestartPreventExitStatus`.
    private static let retirementStatus: Int32 = EX_CONFIG

    /// Marks the store if no node may start on it again.
    ///
    /// - Returns: the node's last message, and its exit status.
    static func record(_ failure: StorageError, in directories: DataDirectories) -> (message: String, status: Int32) {
        var message = failure.withRemedy
        do {
            try StoreIdentity.preventRestart(
                after: failure, walDirectory: directories.walPath, tableDirectory: directories.sstableDir,
                fileSystem: PosixFileSystem())
        } catch {
            message += ". The store could not be marked (\(error)), so do not start a node on it"
        }
        guard case .retired = failure else { return (message, EXIT_FAILURE) }
        let store = StoreReplacement(logDirectory: directories.walPath, tableDirectory: directories.sstableDir)
        let advice =
            "The data stays, and vikdb dump reads its files. To rejoin, start the node again, with the recovered "
            + "node in -join and without -cluster, after moving the data aside: "
            + store.command(movingInto: "retired-\(WallClock.now.seconds)")
        return ("\(message). \(advice)", retirementStatus)
    }
}
