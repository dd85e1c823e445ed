import ArgumentParser
import VikClientCommands
import VikCommandLine
import VikStoreTools
import VikWire

/// The directories of a stopped node's store, when they are given by the node's own flags.
struct StoreFlags: ParsableArguments {
    @Option(
        name: .both("data-dir"), help: .value("directory", "Directory that holds wal and sstables."),
        completion: .directory, transform: FlagValues.directory)
    var dataDir: String?

    @Option(
        name: .both("wal-path"), help: .value("directory", "Directory of the replicated log."),
        completion: .directory, transform: FlagValues.directory)
    var walPath: String?

    @Option(
        name: .both("sstable-dir"), help: .value("directory", "Directory of the tables."),
        completion: .directory, transform: FlagValues.directory)
    var sstableDir: String?

    func validate() throws {
        if dataDir != nil, walPath != nil, sstableDir != nil {
            StandardError.write(line: "vikdb: -data-dir has no effect beside -wal-path and -sstable-dir")
        }
    }

    /// Nil if no flag is given.
    var store: StoreDirectories? {
        let log = walPath ?? dataDir.map { $0 + "/wal" }
        let tables = sstableDir ?? dataDir.map { $0 + "/sstables" }
        return log == nil && tables == nil ? nil : StoreDirectories(log: log, tables: tables)
    }
}

/// The directories that `-data-dir`, `-wal-path` and `-sstable-dir` choose together.
struct DataDirectories {
    static let defaultParent: String = "./data"

    let walPath: String
    let sstableDir: String

    /// A directory that is not given is a subdirectory of `parent`.
    init(parent: String, log: String?, tables: String?) {
        let prefix = parent.hasSuffix("/") ? parent : parent + "/"
        walPath = log ?? prefix + "wal"
        sstableDir = tables ?? prefix + "sstables"
    }
}

/// The directories of a store that a command creates.
struct DataDirectoryFlags: ParsableArguments {
    @Option(
        name: .both("data-dir"),
        help: .value("directory", "Directory for both the log and the tables.", default: DataDirectories.defaultParent),
        completion: .directory, transform: FlagValues.directory)
    private var parent: String = DataDirectories.defaultParent

    @Option(
        name: .both("wal-path"), help: .value("directory", "Log directory.", default: "DATA-DIR/wal"),
        completion: .directory, transform: FlagValues.directory)
    private var log: String?

    @Option(
        name: .both("sstable-dir"), help: .value("directory", "Table directory.", default: "DATA-DIR/sstables"),
        completion: .directory, transform: FlagValues.directory)
    private var tables: String?

    var walPath: String { chosen.walPath }
    var sstableDir: String { chosen.sstableDir }

    private var chosen: DataDirectories { DataDirectories(parent: parent, log: log, tables: tables) }
}

/// Where the log of a new cluster begins.
struct SuccessionFlags: ParsableArguments {
    @Option(
        name: .both("above-version"),
        help: .value(
            "version",
            "Start the new cluster's versions above this one. Pass the highest version a client may have seen if this "
                + "machine's clock may be behind, or if another cluster was created from the same data seconds ago."),
        transform: FlagValues.number(0...Int(Succession.maxFloor.rawValue)))
    var aboveVersion = 0

    var floor: LogIndex { LogIndex(rawValue: UInt64(aboveVersion)) }
}
