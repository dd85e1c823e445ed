import ArgumentParser
import VikCommandLine

/// The command line of a node. Flags may have one dash or two.
struct Flags: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "run",
        abstract: "Runs a node, as vikdb does without a command.",
        discussion: """
            Without -node-id the node runs standalone. With -node-id and -cluster it founds a cluster with other \
            nodes, which are all started with the same -cluster. With -node-id and -join it joins a running cluster.

            SIGTERM or SIGINT stops the node; a second signal terminates it immediately, as do SIGQUIT, SIGUSR1 and \
            SIGUSR2. As process 1 of a container, it exits with 143 after a second SIGTERM, or 130 after a second \
            SIGINT. SIGHUP reloads secrets and certificates and reopens the audit log.

            Times take the units ms, s, m, h and d. Sizes take KiB, MiB, GiB and TiB, or kB, MB, GB and TB; a bare \
            number is in bytes. Configuration, secret and PEM files may be UTF-8, or UTF-16 with a byte order mark. \
            Windows line endings and byte order marks are accepted.
            """)

    // The help lists the groups in this order, and docs/flags.md has a heading for each.
    @OptionGroup(title: "Main flags") var main: MainFlags
    @OptionGroup(title: "Security") var security: SecurityFlags
    @OptionGroup(title: "Replication") var replication: ReplicationFlags
    @OptionGroup(title: "Timing") var timing: TimingFlags
    @OptionGroup(title: "HTTP API") var api: APIFlags
    @OptionGroup(title: "Limits") var limits: LimitFlags
    @OptionGroup(title: "History") var retention: RetentionFlags
    @OptionGroup(title: "Storage") var storage: StorageFlags
    @OptionGroup(title: "Logging") var logging: LoggingFlags

    @Flag(name: .both("version"), help: "Print the version.")
    var version: Bool = false

    var directories: DataDirectories {
        DataDirectories(parent: main.dataDir, log: storage.walPath, tables: storage.sstableDir)
    }
}
