import ArgumentParser
import VikCommandLine
import VikGateway
import VikWire

/// The limits of requests, and of the memory and connections that clients may use.
struct LimitFlags: ParsableArguments {
    @Option(
        size: "max-key-bytes", in: 1...WireLimits.maxKeyBytes,
        help: "Maximum key size.")
    var maxKeyBytes: Int = GatewayLimits().maxKeyBytes

    @Option(
        size: "max-value-bytes", in: 1...WireLimits.maxValueBytes,
        help: "Maximum value size.")
    var maxValueBytes: Int = GatewayLimits().maxValueBytes

    @Option(
        number: "max-batch-pairs", in: 1...WireLimits.maxOperationsPerCommand, valueName: "pairs",
        help: "Maximum pairs per batch.")
    var maxBatchPairs: Int = GatewayLimits().maxBatchPairs

    @Option(
        size: "max-batch-bytes", in: 1...WireLimits.maxCommandPayloadBytes,
        help: "Maximum batch size, counting all keys and values.")
    var maxBatchBytes: Int = GatewayLimits().maxBatchBytes

    @Option(
        name: .both("max-txn-operations"),
        help: .value(
            "count",
            "Maximum conditions and operations per transaction, of which one list may have 1000. Under /v3 it applies "
                + "to each list, and defaults to 128. From 1 to 2000.",
            default: "\(GatewayLimits().maxTransactionOperations)"),
        transform: FlagValues.number(1...GatewayLimits().maxTransactionOperations))
    var maxTransactionOperations: Int?

    @Option(
        number: "max-range-limit", in: 1...1_000_000, valueName: "items",
        help: "Maximum items per range.")
    var maxRangeLimit: Int = GatewayLimits().maxRangeLimit

    @Option(
        number: "max-idempotency-keys", in: 1...1_000_000_000, valueName: "count",
        help: "Maximum idempotency keys remembered, and as many slots. Use the same value on all nodes. Beyond it the "
            + "oldest are evicted, unless they are less than 10 minutes old.")
    var maxIdempotencyKeys = Int(GatewayLimits().idempotencyMemory.maxKeys)

    @Option(
        number: "max-connections", in: 1...1_000_000, valueName: "count",
        help: "Maximum connections to -addr and -admin-addr together. At the limit, a new connection replaces an "
            + "idle one: the node picks the client address (IPv6: the /64) with the most connections, and closes "
            + "the one that has been idle longest. Beyond the limit, the node accepts one sixteenth more, at "
            + "least 64, for probes, for -admin-addr, and for connections that are still closing. "
            + "The maximum is lowered if the file descriptor limit requires it.")
    var maxConnections: Int = GatewayOptions().maxConnections

    @Option(
        size: "max-body-memory", in: GatewayOptions.minMemory...1 << 40,
        help: "Memory for request bodies. If you set -http-threads, each thread gets this much. When it is full, "
            + "the client address that uses the most gets 429.")
    var maxBodyMemory: Int = GatewayOptions().maxCollectedBytes

    @Option(
        size: "max-answer-memory", in: GatewayOptions.minMemory...1 << 40,
        help: "Memory for responses that clients have not read yet. It works like -max-body-memory. Range reads in "
            + "progress may need 50% more.")
    var maxAnswerMemory: Int = GatewayOptions().maxUnsentBytes
}
