import ArgumentParser
import Logging
import VikDB
import VikWire

/// The command line of `vikdb`. Flags may have one dash or two.
struct Flags: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "run",
        abstract: "Runs a node, as vikdb does without a command.",
        discussion: """
            Without -node-id the node runs standalone. With -node-id and -cluster it founds a cluster with other \
            nodes, which are all started with the same -cluster. With -node-id and -join it joins a running cluster.

            SIGTERM or SIGINT stops the node; a second signal terminates it immediately, as do SIGQUIT, SIGUSR1 and \
            SIGUSR2. SIGHUP reloads secrets and certificates and reopens the audit log.

            Times take the units ms, s, m, h and d. Sizes take KiB, MiB, GiB and TiB, or kB, MB, GB and TB; a bare \
            number is in bytes.
            """)

    @Option(
        name: .both("addr"),
        help: .value(
            "host:port", "Address of the HTTP API. Without a host, the node listens on all interfaces.",
            default: ":8080"),
        transform: FlagValues.listenAddress)
    var addr = try! HostPort(host: "", port: 8080, forListening: true)

    @OptionGroup var replication: ReplicationFlags
    @OptionGroup var storage: StorageFlags
    @OptionGroup var timing: TimingFlags
    @OptionGroup var api: APIFlags

    @Option(
        name: .both("log-level"),
        help: .value(
            "level",
            "Minimum severity logged. One of trace, debug, info, notice, warning, error or critical. Messages "
                + "go to standard error.", default: "info"),
        transform: FlagValues.logLevel)
    var logLevel = Logger.Level.info

    @Option(
        name: .both("log-format"),
        help: .value(
            "text|json",
            "Message format: text or json. JSON has one object per line, with time, level, message and the "
                + "event's own fields.", default: "text"),
        transform: FlagValues.logFormat)
    var logFormat = LogFormat.text

    @Option(
        name: .both("slow-request"),
        help: .value(
            "time",
            "Slow request threshold. A bare number is in ms. Requests that take at least this long after their last "
                + "byte are logged, at most ten per second per HTTP thread, with the stages of a write and the "
                + "client's traceparent."),
        transform: FlagValues.duration(1...600_000, bareUnit: "ms"))
    var slowRequest: UInt64?

    @Option(
        name: .both(SettingSources.configFlag),
        help: .value(
            "path",
            "Configuration file. It has one flag per line: name = value, with true or false for switches. The "
                + "command line overrides VIKDB_FLAG_<NAME> in the environment, which overrides the file. In the "
                + "file and the environment, unknown names are errors, a # after a space starts a comment, quoted "
                + "values are taken literally, and ~ and $HOME are not expanded. The file may be UTF-8, or UTF-16 "
                + "with a byte order mark, and may have Windows line endings."),
        completion: .file(), transform: FlagValues.file)
    var config: String?

    @Flag(name: .both("version"), help: "Print the version.")
    var version = false

}

/// The timeouts of Raft and of requests.
struct TimingFlags: ParsableArguments {
    @Option(
        name: .both("heartbeat"),
        help: .value("time", "Heartbeat interval. A multiple of 10ms; a bare number is in ms.", default: "50ms"),
        transform: FlagValues.milliseconds(10...60_000))
    var heartbeat = 50

    @Option(
        name: .both("election-timeout"),
        help: .value(
            "time-time",
            "Election timeout range. A node waits a random time in this range for a leader before it "
                + "starts an election. Both bounds are multiples of 10ms, and the lower is at least twice -heartbeat. "
                + "Bare numbers are in ms.",
            default: "300ms-600ms"),
        transform: FlagValues.millisecondRange)
    var electionTimeout = 300...600

    @Option(
        name: .both("request-wait"),
        help: .value(
            "time",
            "Request timeout. Limits how long a request waits for a majority. A multiple of 10ms; a bare number is "
                + "in ms.", default: "5s"),
        transform: FlagValues.milliseconds(10...600_000))
    var requestWait = 5_000
}
