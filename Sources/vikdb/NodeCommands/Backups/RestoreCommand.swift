import ArgumentParser
import VikClientCommands
import VikCommandLine
import VikPlatform
import VikStorage
import VikStoreTools
import VikWire

/// `vikdb restore`: creates the stores of a new cluster from a backup.
struct RestoreCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Creates a new cluster's directories from a backup or an archive.",
        discussion: """
            Without -cluster, the command creates the directories of one node. Start that node standalone, or with \
            only its own address in -cluster and then add the other members.

            With -cluster, it creates the directories of every node. Each "%" in -wal-path and -sstable-dir is \
            replaced by the node's position in -cluster, starting at 1. Move the directories to their machines, and \
            start the nodes with -node-id, and -cluster or -join.

            The result is a new cluster, which never mixes with the original. The directories must be empty or not \
            exist. The backup is verified before anything is written, and an interrupted restore can be run again.

            An archive is first replayed in TMPDIR (default: /var/tmp), which needs room for twice the data. If a file \
            is missing or damaged, the command restores nothing, and names the last state that it could reach. \
            Access tokens keep only the secrets and rights that they still have at the end of the archive.
            """)

    @Argument(
        help: ArgumentHelp("The backup file, or an archive.", valueName: "file"), completion: .file(),
        transform: FlagValues.file)
    var file: String

    @OptionGroup var point: PointFlags

    @OptionGroup var directories: DataDirectoryFlags

    @Option(
        name: .both("cluster"),
        help: .value("host:port,…", "Replication addresses of all nodes of the new cluster."),
        transform: FlagValues.cluster)
    var cluster: [HostPort]?

    @OptionGroup var succession: SuccessionFlags

    func validate() throws {
        if cluster == nil, (directories.walPath + directories.sstableDir).contains("%") {
            throw ValidationError("a \"%\" stands for the node's position in -cluster, which is missing")
        }
        guard let cluster, cluster.count > 1 else { return }
        guard directories.walPath.contains("%"), directories.sstableDir.contains("%") else {
            throw ValidationError(
                "-wal-path and -sstable-dir need a \"%\", which stands for the node's position in -cluster; or put one "
                    + "in -data-dir")
        }
    }

    func execute() -> Int32 {
        CommandFailure.report(as: "restore") { () throws(CommandFailure) in
            guard file != "-" else {
                throw CommandFailure("the backup is read several times: save it in a file first", status: 2)
            }
            let restoration = BackupRestoration(places, fileSystem: PosixFileSystem()) { pass, bytes in
                let activity = pass == 0 ? "verifying" : "writing node \(pass)"
                StandardError.writeProgress("vikdb restore: \(activity), \(bytes >> 20) MiB")
            }
            do throws(StorageError) {
                // Replaying an archive takes long, so unusable directories are reported first.
                if ArchiveLocation.isArchive(file) { try restoration.checkDirectories() }
            } catch {
                throw CommandFailure("\(error)")
            }
            let replayed = try point.state(in: file, for: "restore")
            let state = replayed?.state
            let lastIndex = replayed?.lastIndex ?? 0
            let version: String = state.map { " as of version \($0.last.index)" } ?? ""
            var revoked: (lines: [String], isComplete: Bool) = ([], false)
            if let replayed { revoked = try revokeTokens(in: replayed.state, replayed.reader, replayed.successors) }
            var system = SystemRandomNumberGenerator()
            do throws(BackupError) {
                let outcome = try restoration.run(
                    at: WallClock.now, above: succession.floor, after: lastIndex, wasArchived: state != nil,
                    using: &system
                ) {
                    () throws(BackupError) in
                    if let state { return try state.backupReader() }
                    return try BackupReader(file: file)
                }
                StandardError.clearProgress()
                print(
                    "restored \(outcome.keys) keys\(version); the new cluster \(outcome.clusterID) "
                        + "continues after index \(outcome.index)")
                for place in places where cluster != nil {
                    print(LogText.escaped("\(place.address) gets \(place.logDirectory) and \(place.tableDirectory)"))
                }
                for line in revoked.lines { print(line) }
                if !revoked.isComplete, !outcome.tokens.isEmpty {
                    print(
                        "restored \(outcome.tokens.count) tokens as they were then; revoke again any that were revoked "
                            + "since: " + outcome.tokens.joined(separator: ", "))
                }
            } catch {
                throw CommandFailure("\(error)")
            }
        }
    }

    /// Repeats in `state` what was revoked later.
    private func revokeTokens(in state: ReplayedState, _ own: ArchiveReader, _ successors: [ArchiveReader])
        throws(CommandFailure) -> (lines: [String], isComplete: Bool)
    {
        do throws(ArchiveError) {
            var later = LaterTokens(state.tokens, at: state.last.index)
            try own.readNewestTokens(into: &later)
            var revocations = LaterRevocations(of: state.tokens, in: later.tokens)
            try state.apply(revocations.commands)
            var lines: [String] = revocations.lines
            var isComplete: Bool = later.isComplete
            for successor in successors {
                guard let first = try successor.oldestTokens() else {
                    isComplete = false
                    continue
                }
                later = first
                try successor.readNewestTokens(into: &later)
                isComplete = isComplete && later.isComplete
                let changes = later.changes(to: state.tokens, since: first.tokens, after: own.catalog.lastIndex)
                revocations = LaterRevocations(of: state.tokens, in: changes.tokens)
                try state.apply(revocations.commands)
                lines += revocations.lines
                guard !changes.unknown.isEmpty else { continue }
                lines.append(
                    "kept tokens that the archive of cluster \(successor.catalog.cluster) never had; delete any that "
                        + "were revoked there before its first backup: " + changes.unknown.joined(separator: ", "))
            }
            if revocations.locksOutAdmins {
                lines.append(
                    "no admin token is left: start a node with -root-token-file, and create one with that token")
            }
            if !isComplete, !state.tokens.all.isEmpty { lines.append("the archive lacks some later writes") }
            return (lines, isComplete)
        } catch {
            throw CommandFailure("\(error)")
        }
    }

    /// The directories of each node of the new cluster.
    private var places: [BackupRestoration.Place] {
        guard let cluster else {
            return [BackupRestoration.Place(logDirectory: directories.walPath, tableDirectory: directories.sstableDir)]
        }
        return zip(1..., cluster).map { number, address in place(number: number, address: address.description) }
    }

    private func place(number: Int, address: String) -> BackupRestoration.Place {
        func directory(_ pattern: String) -> String {
            pattern.replacingASCII("%", with: "\(number)")
        }
        return BackupRestoration.Place(
            logDirectory: directory(directories.walPath), tableDirectory: directory(directories.sstableDir),
            address: address)
    }
}

extension LaterRevocations {
    fileprivate var lines: [String] {
        commands.map { command in
            switch command {
            case .delete(let name): "dropped the token \(name), which was deleted or rotated later"
            case .update(let name, let rights):
                "reduced the token \(name) to the rights that it has kept: "
                    + RightWords.text(of: rights.all.map(\.description))
            case .setMode: "access tokens are enforced, as they were later"
            default: "dropped a secret of the token \(command.name ?? ""), which was withdrawn later"
            }
        }
    }
}

extension BackupReader {
    init(file: String) throws(BackupError) {
        let input: InputStream
        do throws(CommandFailure) {
            input = try InputStream(file)
        } catch {
            throw .storage(.incompatible(path: file, reason: error.sentence))
        }
        try self.init { () throws(BackupError) in try input.nextOfBackup() }
    }
}
