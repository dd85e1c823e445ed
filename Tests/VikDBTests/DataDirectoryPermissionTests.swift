import Glibc
import Testing
import VikDB
import VikTestSupport

/// Directories that are rejected at startup, before they are touched.
@Suite struct DataDirectoryPermissionTests {
    /// Opens a store in `directory`, with this mode on its subdirectory `name`.
    private static func open(_ directory: String, _ name: String, mode: mode_t) throws(StartError) {
        let settings = NodeSettings(logDirectory: directory + "/wal", tableDirectory: directory + "/tables")
        #expect(mkdir("\(directory)/\(name)", 0o700) == 0)
        // Not set with `mkdir`, which applies the umask.
        #expect(chmod("\(directory)/\(name)", mode) == 0)
        _ = try OpenedStores.open(settings, logger: LogRecorder().logger)
    }

    @Test(arguments: [0o777, 0o1777, 0o702] as [mode_t], [("wal", "-wal-path"), ("tables", "-sstable-dir")])
    func worldWritableDirectoryIsRejected(mode: mode_t, directory: (name: String, flag: String)) throws {
        try withTemporaryDirectory { root in
            do throws(StartError) {
                try Self.open(root, directory.name, mode: mode)
                Issue.record("opened")
            } catch {
                #expect(
                    "\(error)".hasPrefix("\(directory.flag) \(root)/\(directory.name): the directory is world-writable")
                )
            }
            #expect(access("\(root)/\(directory.name)/lock", F_OK) != 0, "nothing is created")
        }
    }

    @Test(.needsReleaseBuild, arguments: [0o700, 0o775, 0o2770] as [mode_t])
    func privateOrGroupWritableDirectoryIsAccepted(mode: mode_t)
        throws
    {
        try withTemporaryDirectory { try Self.open($0, "wal", mode: mode) }
    }
}
