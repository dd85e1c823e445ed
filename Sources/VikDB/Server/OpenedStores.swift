import Glibc
import Logging
import VikNode
import VikPlatform
import VikStorage
import VikWire

/// A node's two directories, locked and recovered, before the node knows its member id. Used by one thread at a time.
package struct OpenedStores {
    let identity: LockedStore
    let opened: OpenedNode

    /// Opens both directories, and creates them at the first start. Blocks until the log is recovered.
    package static func open(_ settings: NodeSettings, logger: Logger) throws(StartError) -> OpenedStores {
        let fileSystem = PosixFileSystem(
            shortage: DescriptorShortage { path, code in
                logger.error(
                    "a file cannot be opened: the node waits for a file descriptor",
                    metadata: ["file": "\(path)", "error": "\(errorText(code))"])
            })
        // With two names for one directory, the node would mistake its own lock for another node's.
        guard
            fileSystem.canonicalPath(settings.logDirectory) != fileSystem.canonicalPath(settings.tableDirectory)
        else {
            throw .flags(
                "-wal-path \(settings.logDirectory) and -sstable-dir \(settings.tableDirectory) are the same directory: "
                    + "they must be different")
        }
        for (flag, directory) in [("-wal-path", settings.logDirectory), ("-sstable-dir", settings.tableDirectory)]
        where isOpenToAll(directory) {
            throw .flags(
                "\(flag) \(directory): the directory is world-writable; use a subdirectory, or chmod o-w it")
        }
        do throws(StorageError) {
            // Not from the seed, because nodes with the same seed still have different stores.
            var system = SystemRandomNumberGenerator()
            let identity = try LockedStore.open(
                walDirectory: settings.logDirectory, tableDirectory: settings.tableDirectory,
                fileSystem: fileSystem, using: &system)
            let opened = try OpenedNode.open(
                logDirectory: settings.logDirectory, tableDirectory: settings.tableDirectory,
                fileSystem: fileSystem, logOptions: settings.log, engineOptions: settings.engine
            ) { damage in
                logger.warning(
                    "dropped a last record that is torn or damaged: expected after a power loss or a failed write",
                    metadata: ["file": "\(damage.location)", "error": "\(damage.reason)"])
            }
            return OpenedStores(identity: identity, opened: opened)
        } catch {
            guard case .full(let path) = error else { throw .storage(error) }
            // One directory may be inside the other.
            let directory = [settings.logDirectory, settings.tableDirectory].filter {
                (path + "/").hasBytePrefix($0 + "/")
            }
            .max { $0.utf8.count < $1.utf8.count }
            throw .full(
                path: path, free: try? fileSystem.availableBytes(directory ?? settings.tableDirectory),
                needed: settings.node.minFreeBytes)
        }
    }

    /// Whether other users can add files, which the node would mistake for its own. The sticky bit protects only
    /// existing files.
    private static func isOpenToAll(_ directory: String) -> Bool {
        var status = stat()
        return stat(directory, &status) == 0 && status.st_mode & S_IWOTH != 0
    }

    package var store: StoreID { identity.id }

    package func planner(_ settings: NodeSettings) -> StartPlanner {
        StartPlanner(settings.replication, store: store, opened)
    }
}
