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
            """)

    @Option(
        name: .both("addr"),
        help: .value(
            "host:port", "Address of the HTTP API. Without a host, the node listens on all interfaces.",
            default: ":8080"),
        transform: FlagValues.listenAddress)
    var addr = try! HostPort(host: "", port: 8080, forListening: true)

    // MARK: Cluster

    @Option(
        name: .both("node-id"),
        help: .value(
            "id",
            "Unique node name. It has 1 to 128 bytes and requires -cluster or -join. Without it the node runs "
                + "standalone."),
        transform: FlagValues.nodeName)
    var nodeID: String?

    @Option(
        name: .both("cluster"),
        help: .value(
            "host:port,…",
            "Replication addresses of all founding nodes. Include this node; requires -node-id. Used only at "
                + "the first start; after that the stored configuration applies."),
        transform: FlagValues.cluster)
    var cluster: [HostPort]?

    @Option(
        name: .both("join"),
        help: .value(
            "host:port,…",
            "Replication addresses of a cluster to join. A few members are enough. Replaces -cluster, and is "
                + "used only until the node is a member."),
        transform: FlagValues.addresses)
    var join: [HostPort]?

    @Option(
        name: .both("replication-port"),
        help: .value(
            "port",
            "This node's replication port. It selects the node's entry in -cluster or, with -join, is the port "
                + "of the address to add it with.", default: "8081"),
        transform: FlagValues.number(1...65_535))
    var replicationPort = 8081

    @Option(
        name: .both("advertise-addr"),
        help: .value(
            "host:port",
            "API address for redirects to this node. Defaults to -addr, with the host of this node's entry in "
                + "-cluster if -addr has none."),
        transform: FlagValues.address)
    var advertiseAddr: HostPort?

    @Option(
        name: .both("admin-addr"),
        help: .value(
            "host:port",
            "Separate address for operators. Membership and leadership can then be changed only there. Without "
                + "it they can be changed at -addr, but only by clients on this machine."),
        transform: FlagValues.listenAddress)
    var adminAddr: HostPort?

    @Option(
        name: .both("advertise-replication"),
        help: .value(
            "host:port",
            "This node's replication address. It is the node's entry in -cluster or, with -join, the address "
                + "to add it with. Needed only if -replication-port does not determine it."),
        transform: FlagValues.address)
    var advertiseReplication: HostPort?

    @Option(
        name: .both("cluster-secret-file"),
        help: .value(
            "path",
            "Secret shared by all nodes. With it they authenticate each other and encrypt their traffic. vikdb "
                + "secret generates one."),
        completion: .file(), transform: FlagValues.file)
    var clusterSecretFile: String?

    @Option(
        name: .both("peer-cert-file"),
        help: .value(
            "path",
            "Certificate presented to peers. In PEM, followed by any intermediate certificates. Requires "
                + "-peer-key-file, and -peer-ca-file or -cluster-secret-file."),
        completion: .file(), transform: FlagValues.file)
    var peerCertFile: String?

    @Option(
        name: .both("peer-key-file"),
        help: .value("path", "Private key for -peer-cert-file. In PEM, unencrypted."),
        completion: .file(), transform: FlagValues.file)
    var peerKeyFile: String?

    @Option(
        name: .both("peer-ca-file"),
        help: .value(
            "path",
            "CAs that sign peer certificates. In PEM. Each peer must present a certificate from one of them "
                + "that names the host of its replication address."),
        completion: .file(), transform: FlagValues.file)
    var peerCAFile: String?

    @Flag(
        name: .both("require-secure-peers"),
        help: "Refuse to start without peer authentication. See -cluster-secret-file and -peer-ca-file.")
    var requireSecurePeers = false

    @Option(
        name: .both("accept-plain-peers"),
        help: .value(
            "proved|any",
            "Accept unencrypted peers while enabling encryption. \"proved\" accepts peers that prove they know "
                + "the secret, as earlier versions do; \"any\" accepts all."),
        transform: FlagValues.plainPeers)
    var acceptPlainPeers: PlainPeers?

    @Option(
        name: .both("bootstrap-without"),
        help: .value(
            "host:port,…",
            "Founding nodes that may be absent. The first start waits only 3 seconds for these entries of "
                + "-cluster. May be repeated."),
        transform: FlagValues.addresses)
    var bootstrapWithout: [[HostPort]] = []

    @Option(
        name: .both("new-addresses"),
        help: .value(
            "old=new,…",
            "Replication addresses that changed during downtime. Write each as host:port=host:port, and give "
                + "all nodes the same list. Used only until the cluster has recorded them."),
        transform: FlagValues.addressChanges)
    var newAddresses: AddressChanges?

    @Option(
        name: .both("hold-level"),
        help: .value(
            "level",
            "Highest level the cluster may reach. Keeps it from using a new release's data formats, so that "
                + "all nodes can be downgraded. GET /cluster/status shows the current level.",
            default: "\(Level.newest)"),
        transform: FlagValues.level)
    var holdLevel = Level.newest

    // MARK: Storage

    @Option(
        name: .both("wal-path"),
        help: .value("directory", "Log directory.", default: "./data/wal"),
        completion: .directory, transform: FlagValues.directory)
    var walPath = "./data/wal"

    @Option(
        name: .both("sstable-dir"),
        help: .value("directory", "Table directory.", default: "./data/sstables"),
        completion: .directory, transform: FlagValues.directory)
    var sstableDir = "./data/sstables"

    @Option(
        name: .both("memtable-max-size"),
        help: .value(
            "bytes",
            "Memtable size in bytes. Writes are buffered in memory up to this size, then flushed to a table. "
                + "At least 65536.", default: "\(EngineOptions().memtableMaxBytes)"),
        transform: FlagValues.number(EngineOptions.minMemtableBytes...Memtable.maxCapacity))
    var memtableMaxSize = EngineOptions().memtableMaxBytes

    @Option(
        name: .both("sstable-compression"),
        help: .value(
            "none|zlib",
            "Compression of new tables: none or zlib. Existing tables stay readable, and merges rewrite them.",
            default: "none"),
        transform: FlagValues.compression)
    var sstableCompression = BlockCompression.none

    @Option(
        name: .both("block-cache-size"),
        help: .value(
            "bytes", "Block cache size in bytes. Filters and indexes of open tables take up to 128 MiB more.",
            default: "\(EngineOptions().blockCacheBytes)"),
        transform: FlagValues.number(0...1 << 40))
    var blockCacheSize = EngineOptions().blockCacheBytes

    @Option(
        name: .both("log-segment-size"),
        help: .value("bytes", "Log segment size in bytes.", default: "\(LogOptions().segmentBytes)"),
        transform: FlagValues.number(4_096...1 << 30))
    var logSegmentSize = LogOptions().segmentBytes

    @Option(
        name: .both("log-tail-entries"),
        help: .value(
            "entries",
            "Log entries kept for slow followers. This many recent entries are kept even after they are "
                + "flushed to tables.", default: "\(NodeOptions().logTailEntries)"),
        transform: FlagValues.number(0...1 << 40))
    var logTailEntries = Int(NodeOptions().logTailEntries)

    @Option(
        name: .both("log-tail-bytes"),
        help: .value(
            "bytes", "Size limit for -log-tail-entries. The log discards only whole segments.",
            default: "\(NodeOptions().logTailBytes)"),
        transform: FlagValues.number(0...1 << 40))
    var logTailBytes = Int(NodeOptions().logTailBytes)

    @Option(
        name: .both("watch-history"),
        help: .value(
            "minutes",
            "Minutes of history kept for watchers. A watcher that resumes within this time misses nothing. The "
                + "history is limited to a quarter of -log-retention-max, and none is kept while the disk is nearly "
                + "full. At most 1440; 0 disables it.", default: "10"),
        transform: FlagValues.number(0...1_440))
    var watchHistory = 10

    @Option(
        name: .both("log-retention-max"),
        help: .value(
            "bytes",
            "Maximum log bytes kept for responsive followers. Doubles with each consecutive snapshot that the "
                + "log outruns.", default: "\(NodeOptions().logRetentionMaxBytes)"),
        transform: FlagValues.number(0...1 << 50))
    var logRetentionMax = Int(NodeOptions().logRetentionMaxBytes)

    @Option(
        name: .both("snapshot-rate"),
        help: .value(
            "bytes",
            "Maximum snapshot bytes sent per second. Measured before compression. Doubles with each "
                + "consecutive snapshot that the log outruns; 0 means no limit.", default: "33554432"),
        transform: FlagValues.number(0...1 << 40))
    var snapshotRate = 33_554_432

    // MARK: Time

    @Option(
        name: .both("heartbeat"),
        help: .value("ms", "Heartbeat interval in ms. A multiple of 10.", default: "50"),
        transform: FlagValues.milliseconds(10...60_000))
    var heartbeat = 50

    @Option(
        name: .both("election-timeout"),
        help: .value(
            "ms-ms",
            "Election timeout range in ms. A node waits a random time in this range for a leader before it "
                + "starts an election. Both bounds are multiples of 10, and the lower is at least twice -heartbeat.",
            default: "300-600"),
        transform: FlagValues.millisecondRange)
    var electionTimeout = 300...600

    @Option(
        name: .both("request-wait"),
        help: .value(
            "ms", "Request timeout in ms. Limits how long a request waits for a majority. A multiple of 10.",
            default: "5000"),
        transform: FlagValues.milliseconds(10...600_000))
    var requestWait = 5_000

    // MARK: API

    @Option(
        name: .both("tls-cert-file"),
        help: .value(
            "path",
            "HTTPS certificate. In PEM, followed by any intermediate certificates. With it, -addr and "
                + "-admin-addr serve only HTTPS. Requires -tls-key-file."),
        completion: .file(), transform: FlagValues.file)
    var tlsCertFile: String?

    @Option(
        name: .both("tls-key-file"),
        help: .value("path", "Private key for -tls-cert-file. In PEM, unencrypted."),
        completion: .file(), transform: FlagValues.file)
    var tlsKeyFile: String?

    @Option(
        name: .both("tls-client-ca-file"),
        help: .value(
            "path",
            "CAs that sign client certificates. In PEM. Only clients with a certificate from one of them are served."),
        completion: .file(), transform: FlagValues.file)
    var tlsClientCAFile: String?

    @Option(
        name: .both("allowed-hosts"),
        help: .value(
            "name,…",
            "Host names that requests may use. Omit ports. IP addresses, localhost and the hosts in this "
                + "node's addresses are always allowed. With this flag all requests are checked; without it, only "
                + "operator requests."),
        transform: FlagValues.hosts)
    var allowedHosts: [String]?

    @Option(
        name: .both("allowed-origins"),
        help: .value(
            "scheme://host:port,…",
            "Origins allowed by CORS. Their web pages may read and write keys from a browser; other pages may not."),
        transform: FlagValues.origins)
    var allowedOrigins: [String]?

    @Option(
        name: .both("audit-log"),
        help: .value(
            "path",
            "Audit log file. It gets one JSON line for each membership or leadership change, and for each "
                + "client or request rejected for security reasons."),
        completion: .file(), transform: FlagValues.file)
    var auditLog: String?

    @Flag(name: .both("audit-writes"), help: "Also audit all writes. Keys are recorded, values are not.")
    var auditWrites = false

    @Option(
        name: .both("read-consistency"),
        help: .value(
            "linearizable|stale",
            "Default read consistency: linearizable or stale. Stale reads are served immediately from this "
                + "node's own state.", default: "linearizable"),
        transform: FlagValues.readConsistency)
    var readConsistency = ReadConsistency.linearizable

    @Flag(
        name: .both("forward-writes"),
        help: "Forward writes to the leader. By default a follower redirects the client.")
    var forwardWrites = false

    @Option(
        name: .both("max-key-bytes"),
        help: .value(
            "bytes", "Maximum key size. Cannot exceed the default.", default: "\(GatewayLimits().maxKeyBytes)"),
        transform: FlagValues.number(1...WireLimits.maxKeyBytes))
    var maxKeyBytes = GatewayLimits().maxKeyBytes

    @Option(
        name: .both("max-value-bytes"),
        help: .value(
            "bytes", "Maximum value size. Cannot exceed the default.", default: "\(GatewayLimits().maxValueBytes)"),
        transform: FlagValues.number(1...WireLimits.maxValueBytes))
    var maxValueBytes = GatewayLimits().maxValueBytes

    @Option(
        name: .both("max-batch-pairs"),
        help: .value(
            "pairs", "Maximum pairs per batch. Cannot exceed the default.",
            default: "\(GatewayLimits().maxBatchPairs)"),
        transform: FlagValues.number(1...WireLimits.maxOperationsPerCommand))
    var maxBatchPairs = GatewayLimits().maxBatchPairs

    @Option(
        name: .both("max-txn-operations"),
        help: .value(
            "count", "Maximum conditions and operations per transaction. At most 1000.",
            default: "\(GatewayLimits().maxTransactionOperations)"),
        transform: FlagValues.number(1...WireLimits.maxOperationsPerCommand))
    var maxTransactionOperations = GatewayLimits().maxTransactionOperations

    @Option(
        name: .both("max-idempotency-keys"),
        help: .value(
            "count",
            "Maximum idempotency keys remembered. Use the same value on all nodes. Beyond it the oldest keys "
                + "are evicted, unless they are less than 10 minutes old.",
            default: "\(GatewayLimits().idempotencyMemory.maxKeys)"),
        transform: FlagValues.number(1...1_000_000_000))
    var maxIdempotencyKeys = Int(GatewayLimits().idempotencyMemory.maxKeys)

    @Option(
        name: .both("max-batch-bytes"),
        help: .value(
            "bytes", "Maximum batch size. Counts all keys and values, and cannot exceed the default.",
            default: "\(GatewayLimits().maxBatchBytes)"),
        transform: FlagValues.number(1...WireLimits.maxCommandPayloadBytes))
    var maxBatchBytes = GatewayLimits().maxBatchBytes

    @Option(
        name: .both("max-range-limit"),
        help: .value("items", "Maximum items per range.", default: "\(GatewayLimits().maxRangeLimit)"),
        transform: FlagValues.number(1...1_000_000))
    var maxRangeLimit = GatewayLimits().maxRangeLimit

    @Option(
        name: .both("max-connections"),
        help: .value(
            "count",
            "Maximum API connections. Counts -addr and -admin-addr together. Beyond it, each new connection "
                + "replaces the longest-idle one of the client address (IPv6: the /64) with the most connections. On "
                + "top of it comes a reserve of one sixteenth, at least 64: half for replaced connections that are "
                + "still closing, a quarter for probes and a quarter for -admin-addr. The maximum is lowered if the "
                + "file descriptor limit requires it.", default: "\(GatewayOptions().maxConnections)"),
        transform: FlagValues.number(1...1_000_000))
    var maxConnections = GatewayOptions().maxConnections

    @Option(
        name: .both("max-body-memory"),
        help: .value(
            "bytes",
            "Request body bytes buffered per HTTP thread. Beyond this limit, the client address that uses the "
                + "most gets 429. At least 67108864.", default: "\(GatewayOptions().maxCollectedBytes)"),
        transform: FlagValues.number(GatewayOptions.minMemory...1 << 40))
    var maxBodyMemory = GatewayOptions().maxCollectedBytes

    @Option(
        name: .both("max-answer-memory"),
        help: .value(
            "bytes",
            "Response bytes buffered per HTTP thread. Like -max-body-memory, but for responses that clients "
                + "have not read yet. Range reads in progress may need 50% more. At least 67108864.",
            default: "\(GatewayOptions().maxUnsentBytes)"),
        transform: FlagValues.number(GatewayOptions.minMemory...1 << 40))
    var maxAnswerMemory = GatewayOptions().maxUnsentBytes

    @Option(
        name: .both("http-threads"), help: .value("count", "Number of HTTP threads. At most 64.", default: "1"),
        transform: FlagValues.number(1...64))
    var httpThreads = 1

    // MARK: Program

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
            "ms",
            "Slow request threshold in ms. Requests that take at least this long after their last byte are "
                + "logged, at most ten per second per HTTP thread, with the stages of a write and the client's "
                + "traceparent."),
        transform: FlagValues.number(1...600_000))
    var slowRequest: Int?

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

    func validate() throws {
        if version { return }
        if cluster != nil, join != nil {
            throw ValidationError(
                "-cluster and -join are both given: -cluster founds a new cluster, -join joins a running one"
            )
        }
        if nodeID != nil, cluster == nil, join == nil {
            throw ValidationError(
                "-node-id is given without -cluster or -join: add one of them, or omit -node-id to run standalone")
        }
        if nodeID == nil, cluster != nil {
            throw ValidationError(
                "-cluster is given without -node-id: give both for a cluster, or neither to run standalone")
        }
        if nodeID == nil, join != nil {
            throw ValidationError("-join is given without -node-id, which identifies the new member")
        }
        if let cluster, let stranger = bootstrapWithout.joined().first(where: { !cluster.contains($0) }) {
            throw ValidationError("-bootstrap-without \(stranger) is not an entry in -cluster")
        }
        if cluster == nil, !bootstrapWithout.isEmpty { throw ValidationError("-bootstrap-without needs -cluster") }
        if nodeID == nil {
            if advertiseReplication != nil { throw ValidationError("-advertise-replication needs -cluster or -join") }
            if clusterSecretFile != nil { throw ValidationError("-cluster-secret-file needs -cluster or -join") }
            if peerCertFile != nil { throw ValidationError("-peer-cert-file needs -cluster or -join") }
            if newAddresses != nil { throw ValidationError("-new-addresses needs -cluster or -join") }
        }
        guard (peerCertFile == nil) == (peerKeyFile == nil) else {
            throw ValidationError("-peer-cert-file and -peer-key-file must be given together")
        }
        if peerCertFile == nil, peerCAFile != nil {
            throw ValidationError("-peer-ca-file needs -peer-cert-file and -peer-key-file")
        }
        if peerCertFile != nil, peerCAFile == nil, clusterSecretFile == nil {
            throw ValidationError(
                "-peer-cert-file alone does not authenticate peers: also give -peer-ca-file or -cluster-secret-file")
        }
        try validatePlainPeers()
        guard (tlsCertFile == nil) == (tlsKeyFile == nil) else {
            throw ValidationError("-tls-cert-file and -tls-key-file must be given together")
        }
        if tlsCertFile == nil, tlsClientCAFile != nil {
            throw ValidationError("-tls-client-ca-file needs -tls-cert-file and -tls-key-file")
        }
        if auditWrites, auditLog == nil { throw ValidationError("-audit-writes needs -audit-log") }
        // A leader must be able to miss a heartbeat without losing its leadership.
        guard electionTimeout.lowerBound >= 2 * heartbeat else {
            throw ValidationError(
                "-election-timeout \(electionTimeout.lowerBound)-\(electionTimeout.upperBound) is too short for "
                    + "-heartbeat \(heartbeat): its lower bound must be at least twice as long")
        }
        guard walPath != sstableDir else {
            throw ValidationError("-wal-path and -sstable-dir are both \(walPath): they must be different directories")
        }
    }
}

extension Flags {
    private func validatePlainPeers() throws {
        if acceptPlainPeers != nil, clusterSecretFile == nil, peerCAFile == nil {
            throw ValidationError(
                "-accept-plain-peers needs -cluster-secret-file or -peer-ca-file: without them no peer encrypts")
        }
        if acceptPlainPeers == .proved, clusterSecretFile == nil {
            throw ValidationError("-accept-plain-peers proved needs -cluster-secret-file, to check the peers' proofs")
        }
        guard requireSecurePeers, nodeID != nil else { return }
        if clusterSecretFile == nil, peerCAFile == nil {
            throw ValidationError(
                "-require-secure-peers needs -cluster-secret-file or -peer-ca-file: vikdb secret prints a secret")
        }
        if acceptPlainPeers != nil {
            throw ValidationError("-require-secure-peers and -accept-plain-peers contradict each other")
        }
    }
}

extension NameSpecification {
    /// Both `-name`, as the documentation writes flags, and `--name`.
    static func both(_ name: String) -> NameSpecification {
        [.customLong(name, withSingleDash: true), .customLong(name)]
    }
}

extension ArgumentHelp {
    /// - Parameter value: The default, which the library only shows for types that it parses itself.
    static func value(_ name: String, _ text: String, default value: String? = nil) -> ArgumentHelp {
        ArgumentHelp(value.map { "\(text) (default: \($0))" } ?? text, valueName: name)
    }
}
