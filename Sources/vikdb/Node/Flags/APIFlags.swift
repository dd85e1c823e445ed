import ArgumentParser
import VikDB
import VikWire

/// Security and limits of the HTTP API.
struct APIFlags: ParsableArguments {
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
        name: .both("root-token-file"),
        help: .value(
            "path",
            "Private file with one NAME.SECRET, which makes its holder an admin at this node. It is reloaded when it "
                + "changes, and may be empty or missing."),
        completion: .file(), transform: FlagValues.file)
    var rootTokenFile: String?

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
        name: .both("etcd-routes"),
        help: .value("on|off", "Serve the routes of etcd's JSON gateway, under /v3.", default: "on"),
        transform: FlagValues.onOrOff)
    var etcdRoutes = true

    @Option(
        name: .both("max-key-bytes"),
        help: .value(
            "size", "Maximum key size. Cannot exceed the default.",
            default: FlagValues.text(ofSize: GatewayLimits().maxKeyBytes)),
        transform: FlagValues.size(1...WireLimits.maxKeyBytes))
    var maxKeyBytes = GatewayLimits().maxKeyBytes

    @Option(
        name: .both("max-value-bytes"),
        help: .value(
            "size", "Maximum value size. Cannot exceed the default.",
            default: FlagValues.text(ofSize: GatewayLimits().maxValueBytes)),
        transform: FlagValues.size(1...WireLimits.maxValueBytes))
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
            "size", "Maximum batch size. Counts all keys and values, and cannot exceed the default.",
            default: FlagValues.text(ofSize: GatewayLimits().maxBatchBytes)),
        transform: FlagValues.size(1...WireLimits.maxCommandPayloadBytes))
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
            "size",
            "Request body bytes buffered, per thread if -http-threads is a number. Beyond this, the client address "
                + "that uses the most gets 429. At least 64MiB.",
            default: FlagValues.text(ofSize: GatewayOptions().maxCollectedBytes)),
        transform: FlagValues.size(GatewayOptions.minMemory...1 << 40))
    var maxBodyMemory = GatewayOptions().maxCollectedBytes

    @Option(
        name: .both("max-answer-memory"),
        help: .value(
            "size",
            "Response bytes buffered, per thread if -http-threads is a number. Like -max-body-memory, for responses "
                + "that clients have not read yet. Range reads in progress may need 50% more. At least 64MiB.",
            default: FlagValues.text(ofSize: GatewayOptions().maxUnsentBytes)),
        transform: FlagValues.size(GatewayOptions.minMemory...1 << 40))
    var maxAnswerMemory = GatewayOptions().maxUnsentBytes

    @Option(
        name: .both("http-threads"),
        help: .value(
            "count",
            "Number of HTTP threads. At most 64. By default there is one for every four cores, up to four, and "
                + "they share one -max-body-memory and -max-answer-memory.", default: "automatic"),
        transform: ThreadCount.parser(max: 64))
    var httpThreads: ThreadCount?
}
