import Glibc
import Logging
import VikNode
import VikPlatform
import VikWire

/// A node's two directories, locked and recovered, before the node knows its member id. Used by one thread at a time.
package struct OpenedStores {
    let identity: StoreIdentity
    let recovered: RecoveredNode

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
            let identity = try StoreIdentity.open(
                walDirectory: settings.logDirectory, tableDirectory: settings.tableDirectory,
                fileSystem: fileSystem, using: &system)
            let recovered = try RecoveredNode.open(
                logDirectory: settings.logDirectory, tableDirectory: settings.tableDirectory,
                fileSystem: fileSystem, logOptions: settings.log, engineOptions: settings.engine
            ) { damage in
                logger.warning(
                    "dropped a last record that is torn or damaged: expected after a power loss or a failed write",
                    metadata: ["file": "\(damage.location)", "error": "\(damage.reason)"])
            }
            return OpenedStores(identity: identity, recovered: recovered)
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

    /// The newest configuration in the stores, committed or not.
    package var configuration: Configuration? { recovered.state.configurations.last?.configuration }

    /// `settings`, with the `-node-id` that the cluster knows. If the log shows that the node was removed, the node
    /// asks the remaining members for its identity, because it may have been re-added under a new member id.
    package func settingsToStart(_ settings: NodeSettings) -> NodeSettings {
        guard let configuration, let nodeName = settings.replication?.nodeName else { return settings }
        var settings = settings
        settings.replication!.nodeName = recordedName(insteadOf: nodeName, in: configuration)
        guard let replication = settings.replication, case .bootstrap = replication.start else { return settings }
        let mayBeListed = configuration.members.contains { member in
            // The name of a founder that the bootstrap skipped is not known yet.
            member.store == identity.id || ["", replication.nodeName].contains(member.nodeName)
                || member.address == Member.loneAddress
        }
        if !mayBeListed { settings.requireIdentityCheck(OwnMember.peers(configuration.members).map(\.address)) }
        return settings
    }

    /// The name that `configuration` records for this store, if that is `nodeName` plus quotes or a comment. Earlier
    /// versions parsed those as part of the name in a flags file.
    private func recordedName(insteadOf nodeName: String, in configuration: Configuration) -> String {
        guard let known = configuration.members.first(where: { $0.store == identity.id })?.nodeName else {
            return nodeName
        }
        let words = known.prefix(while: { $0 != "#" }).split(separator: " ")
        let isMeant = words.count == 1 && [nodeName, "\"\(nodeName)\"", "'\(nodeName)'"].contains(String(words[0]))
        return isMeant ? known : nodeName
    }

    /// The request to send to the cluster before the node can start; nil if its stores or flags identify it.
    ///
    /// A node must ask again if it stopped before its log reached the entry that added it.
    package func joinRequest(_ settings: NodeSettings) throws(StartError) -> JoinRequest? {
        guard let replication = settings.replication, case .joining(let join) = replication.start else { return nil }
        if !join.asksAlways, let configuration,
            try StoredIdentity.member(of: identity.id, replication.nodeName, isReplicated: true, in: configuration)
                != nil
        {
            return nil
        }
        return JoinRequest(store: identity.id, nodeName: replication.nodeName)
    }
}
