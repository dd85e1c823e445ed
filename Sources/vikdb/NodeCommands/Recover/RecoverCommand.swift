import ArgumentParser
import Glibc
import VikClientCommands
import VikCommandLine
import VikPlatform
import VikStoreTools
import VikWire

/// `vikdb recover`: lets a member continue alone after its cluster has permanently lost its majority.
struct RecoverCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "recover",
        abstract: "Creates a new cluster from the newest copy after the majority is permanently lost.",
        discussion: """
            Stop one surviving node, or any node if none has data, and leave the others running. Then run there:

              vikdb recover -archive ARCHIVE -lost node2,node3

            It uses the node in /etc/vikdb, unless you give -config or a directory. It compares that node's store, the \
            other members and the archives, and shows them in a table. It changes nothing in these cases: a majority \
            could still elect a leader, another surviving node has newer data, the store and an archive contradict \
            each other, or a member is unreachable or empty but not named in -lost.

            Otherwise it asks for confirmation, compares again, and makes this node the only member of a new cluster \
            with the newest data. If it replaces the node's store with newer data from an archive, it keeps the old \
            store in a directory beside the new one. Start the node with its previous settings, start the others empty \
            with -join, and add them. The command can be interrupted and repeated.

            The old members shut down when they find the new cluster at a member's address. So never practise on a \
            copy of production; docs/backups.md describes a safe drill.

            docs/disaster-recovery.md has the steps.
            """)

    @Argument(
        help: ArgumentHelp("A stopped member's data directory.", valueName: "directory"),
        completion: .directory, transform: FlagValues.directory)
    var directories: [String] = []

    @OptionGroup var recovery: RecoveryFlags

    @OptionGroup var named: StoreFlags

    @OptionGroup var succession: SuccessionFlags

    @Flag(name: .both("yes-i-lose-what-others-have"), help: "Skip the confirmation prompt, for use in scripts.")
    var isConfirmed = false

    private static let phrase = "lose what others have"

    func validate() throws {
        guard recovery.isGiven else {
            throw ValidationError(
                "name the lost members and the archive, as in: vikdb recover DIRECTORY -lost node2,node3 -no-archive")
        }
        let nodeCount = directories.count + (named.store == nil ? 0 : 1) + (recovery.config == nil ? 0 : 1)
        guard nodeCount > 1 else { return }
        throw ValidationError("name one node, by its directory or by -config; the others are asked over the network")
    }

    func execute() -> Int32 {
        CommandFailure.report(as: "recover") { () throws(CommandFailure) in
            let confirm = { () throws(CommandFailure) in try self.confirm() }
            try run(ClusterRecovery(target(), recovery, above: succession.floor, confirm: isConfirmed ? nil : confirm))
        }
    }

    private func target() throws(CommandFailure) -> RecoveryTarget {
        if let store = named.store { return try RecoveryTarget(store) }
        guard let directory = directories.first else {
            return try RecoveryTarget(config: recovery.config ?? NodeLayout.system.settings)
        }
        // During an interrupted swap, one of the two may be missing.
        let usual = StoreDirectories(log: directory + "/wal", tables: directory + "/sstables")
        let replacement = StoreReplacement(logDirectory: directory + "/wal", tableDirectory: directory + "/sstables")
        let isSwapInterrupted: Bool
        do throws(StorageError) {
            isSwapInterrupted = try replacement.isSwapInterrupted()
        } catch {
            throw CommandFailure("\(error)", status: 2)
        }
        return try RecoveryTarget(isSwapInterrupted ? usual : Self.store(in: directory))
    }

    private func run(_ recovery: ClusterRecovery) throws(CommandFailure) {
        do {
            try recovery.run()
        } catch let failure as CommandFailure {
            throw failure
        } catch let error as StorageError where error.isDamage {
            throw CommandFailure(
                "\(error). If another member has its data, run this command there. Otherwise move this store "
                    + "aside, and name this node in -lost", status: 2)
        } catch StorageError.locked(let path) {
            throw CommandFailure("\(StorageError.locked(path: path)): stop this node first", status: 2)
        } catch {
            throw CommandFailure("\(error). Correct that, and run this command again")
        }
    }

    private static func store(in directory: String) throws(CommandFailure) -> StoreDirectories {
        var store = StoreDirectories()
        do throws(StoreDirectoriesError) {
            try store.add(directory, PosixFileSystem())
        } catch {
            throw CommandFailure("\(error)", status: 2)
        }
        return store
    }

    private func confirm() throws(CommandFailure) {
        guard isatty(STDIN_FILENO) == 1 else {
            throw CommandFailure(
                "this cannot be undone: run it in a terminal, or with -yes-i-lose-what-others-have", status: 2)
        }
        print("\nIf the other members are lost for good, type \"\(Self.phrase)\": ", terminator: "")
        fflush(nil)
        guard readLine() == Self.phrase else { throw CommandFailure("nothing was changed", status: 2) }
    }
}

/// The flags with which `vikdb recover` compares all copies, and retires the old members.
struct RecoveryFlags: ParsableArguments {
    @Option(
        name: .both("lost"), help: .value("name,…", "The members whose data is gone for good, including emptied ones."))
    private var lostLists: [String] = []

    @Option(
        name: .both("archive"), help: .value("path", "An archive or a backup file to compare. May be repeated."),
        completion: .file(), transform: FlagValues.file)
    var archives: [String] = []

    @Flag(name: .both("no-archive"), help: "There is no archive or backup.")
    var hasNoArchive: Bool = false

    @Option(
        name: .both("from"),
        help: .value("id", "The cluster to recover, if the copies belong to several. The start of its id is enough."))
    var origin: String?

    @Option(
        name: .both("config"),
        help: .value("path", "The node's configuration file.", default: NodeLayout.system.settings),
        completion: .file(), transform: FlagValues.file)
    var config: String?

    var lost: [String] { lostLists.flatMap { $0.split(separator: ",") }.map { String($0.trimmed) } }
    var isGiven: Bool { !lostLists.isEmpty || !archives.isEmpty || hasNoArchive || config != nil }

    func validate() throws {
        if hasNoArchive, !archives.isEmpty { throw ValidationError("-archive and -no-archive contradict each other") }
        if archives.contains("-") { throw ValidationError("-archive is read several times: save it in a file first") }
    }
}
