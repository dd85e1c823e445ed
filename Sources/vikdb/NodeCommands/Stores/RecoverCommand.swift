import ArgumentParser
import Glibc
import NIOCore
import NIOPosix
import VikClientCommands
import VikCommandLine
import VikPlatform
import VikRecovery
import VikWire

/// `vikdb recover`: lets a member continue alone after its cluster has permanently lost its majority.
struct RecoverCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "recover",
        abstract: "Creates a new cluster from a surviving member after the majority is permanently lost.",
        discussion: """
            Stop the surviving members and pass one directory for each, containing its log and tables. The command \
            shows what each member holds and which is the most up to date.

            Then run it with only that member's directory. After asking for confirmation, it makes the member the only \
            member of a new cluster with the same data. Start the node with its previous flags, and add new members.

            Writes that the lost members acknowledged but this member never received are gone. The lost members can \
            never rejoin, because the new cluster rejects them. But if a majority of them ever runs again, they form a \
            separate cluster with different data, so keep them shut down or empty their directories.
            """)

    @Argument(
        help: ArgumentHelp("One directory per surviving member.", valueName: "directory"),
        completion: .directory, transform: FlagValues.directory)
    var directories: [String] = []

    @OptionGroup var named: StoreFlags

    @OptionGroup var succession: SuccessionFlags

    @Flag(name: .both("yes-i-lose-what-others-have"), help: "Skip the confirmation prompt, for use in scripts.")
    var isConfirmed = false

    private static let phrase = "lose what others have"
    private static let connectTimeout = TimeAmount.seconds(2)

    func execute() -> Int32 {
        CommandFailure.report(as: "recover") { () throws(CommandFailure) in
            let isGiven = named.store != nil || !directories.isEmpty
            let stores = try (isGiven ? directories : ["./data"]).map(Self.store) + [named.store].compactMap { $0 }
            let survivors = try stores.map(Self.open)
            for survivor in survivors { Self.describe(survivor) }
            // A recovery raises indexes far above the old ones, so they cannot be compared across clusters.
            guard Set(survivors.map(\.configuration.clusterID)).count == 1 else {
                throw CommandFailure(
                    "these are members of different clusters: one of them may have been recovered before. Name only those "
                        + "of one cluster", status: 2)
            }
            guard !Self.isMajority(survivors) else {
                print(
                    "\n\(survivors.count == 1 ? "This is" : "These are") a majority: nothing is lost. Start as usual.")
                return
            }
            let best = survivors.max { $0.last < $1.last }!
            guard survivors.count == 1 else {
                print("\n\(best.member.label) is the most up to date: run vikdb recover with only its directory.")
                return
            }
            try Self.rejectIfAlive(best)
            try confirm(best)
            var system = SystemRandomNumberGenerator()
            do throws(StorageError) {
                let index = try best.forceNewCluster(at: WallClock.now, above: succession.floor, using: &system)
                print(
                    "\(best.member.label) is the only member of a new cluster, which continues after index "
                        + "\(index). Start it with its previous flags.")
            } catch {
                throw CommandFailure("\(error)")
            }
        }
    }

    /// Whether the survivors are a majority of the voters in their newest configuration. A sole member needs no
    /// recovery either, unless its recovery was interrupted.
    private static func isMajority(_ survivors: [StoreRecovery]) -> Bool {
        guard let newest = survivors.max(by: { $0.last < $1.last }) else { return false }
        let voters = newest.configuration.voters
        return voters.count { voter in survivors.contains { $0.member.id == voter.id && !$0.isInterrupted } } > voters
            .count / 2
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

    private static func open(_ store: StoreDirectories) throws(CommandFailure) -> StoreRecovery {
        guard let log = store.log, let tables = store.tables else {
            throw CommandFailure(
                "\(store.log ?? store.tables ?? "") is only half of a store: name the log with -wal-path and the tables "
                    + "with -sstable-dir", status: 2)
        }
        do throws(StorageError) {
            return try StoreRecovery.open(logDirectory: log, tableDirectory: tables, fileSystem: PosixFileSystem())
        } catch {
            throw CommandFailure("\(error)", status: 2)
        }
    }

    private static func describe(_ survivor: StoreRecovery) {
        let members = survivor.configuration.members.map { member in
            member.nameAndAddress + (member.role == .voter ? "" : " (does not vote)")
        }
        print(
            """
            \(survivor.logDirectory): \(survivor.member.label) of cluster \(survivor.configuration.clusterID)
              members:   \(members.joined(separator: ", "))
              log:       ends with entry \(survivor.last.index) of term \(survivor.last.term), \(survivor.committed) \
            known to be committed
              missing:   whatever the others have acknowledged after entry \(survivor.last.index)
            """)
        if survivor.isInterrupted { print("  a recovery was interrupted here, and will be finished") }
    }

    /// Fails if a majority is reachable: it needs no recovery, and would continue without this member.
    private static func rejectIfAlive(_ survivor: StoreRecovery) throws(CommandFailure) {
        let voters = survivor.configuration.voters
        let others = voters.filter { $0.id != survivor.member.id }
        let answering = others.filter { answers($0.address) }
        let own = voters.count - others.count
        guard !answering.isEmpty, answering.count + own > voters.count / 2 else { return }
        throw CommandFailure(
            "\(answering.map(\.nameAndAddress).joined(separator: ", ")) answer\(answering.count == 1 ? "s" : ""): "
                + "with this member that is a majority of \(voters.count). Start this one as usual. If the others have "
                + "also lost their data and are running with empty stores, stop them first")
    }

    private static func answers(_ address: String) -> Bool {
        guard let address = try? HostPort.parse(address) else { return false }
        let connection = try? ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connectTimeout(connectTimeout).connect(host: address.host, port: address.port).wait()
        connection?.close(promise: nil)
        return connection != nil
    }

    private func confirm(_ survivor: StoreRecovery) throws(CommandFailure) {
        guard !isConfirmed else { return }
        guard isatty(STDIN_FILENO) == 1 else {
            throw CommandFailure(
                "this cannot be undone: run it in a terminal, or with -yes-i-lose-what-others-have", status: 2)
        }
        print("\nIf the other members are lost for good, type \"\(Self.phrase)\": ", terminator: "")
        fflush(nil)
        guard readLine() == Self.phrase else { throw CommandFailure("nothing was changed", status: 2) }
    }
}

/// A restored member has no name until its cluster has had a leader.
extension Member {
    fileprivate var label: String { nodeName.isEmpty ? address : nodeName }
    fileprivate var nameAndAddress: String { [nodeName, address].filter { !$0.isEmpty }.joined(separator: " at ") }
}
