import NIOCore
import VikService
import VikWire

/// How the HTTP server treats its connections.
package struct GatewayOptions: Sendable, Equatable {
    package var limits = GatewayLimits()
    /// The default consistency of reads (`-read-consistency`).
    package var readConsistency = ReadConsistency.linearizable
    /// Who may change the members and transfer leadership here.
    package var adminAccess = AdminAccess.loopback
    package var browserRules = BrowserRules()
    /// No setting of this listener mentions another machine. It then rejects other machines, unless a member is on one
    /// or tokens are enforced (invariant 58).
    package var mayBeLocal: Bool = false
    /// Requests that take at least this long are logged (`-slow-request`); nil disables this.
    package var slowThreshold: TimeAmount?
    /// The total connection limit. Beyond it, the address with the most connections loses one. ``ConnectionBudget``
    /// adds a reserve for operators and probes.
    package var maxConnections = 10_000
    /// From accepting a connection in the reserve to the end of its request's head.
    package var reservedHeadTimeout = TimeAmount.seconds(2)
    /// From accepting a connection to the end of its first request's head. A trickle does not extend it.
    package var headerTimeout = TimeAmount.seconds(10)
    /// From a response to the end of the next request's head.
    package var idleTimeout = TimeAmount.seconds(60)
    /// From the end of a request's head to the end of its body, unless the body arrives at ``minTransferRate``.
    package var bodyTimeout = TimeAmount.seconds(60)
    /// How long the node may take to reply to a request. This exceeds the node's own request timeout, so it fires only
    /// if the node hangs. A late reply is discarded.
    package var answerTimeout = TimeAmount.seconds(60)
    /// How long a write may wait for a leader and then for its commit. A write that is sent again keeps this deadline.
    package var commitTimeout = TimeAmount.seconds(60)
    /// The same as ``answerTimeout``, for requests that read everything.
    package var longAnswerTimeout = TimeAmount.hours(1)
    /// How long a client may leave responses unread while the channel's buffer is full, unless it keeps reading at
    /// ``minTransferRate``.
    package var writeTimeout = TimeAmount.seconds(30)
    /// Bodies and responses may outlast the timeouts above if they average ``minTransferRate`` and never pause for this
    /// long. Slow clients can finish, while stalled clients time out.
    package var maxTransferPause = TimeAmount.seconds(30)
    /// A transfer is cut off after this time, whatever its rate: longer than the largest body takes at the minimum
    /// rate.
    package var maxTransferTime = TimeAmount.minutes(30)
    /// How long a closing connection keeps reading, so that the client sees the response rather than a reset. While
    /// part of a body is outstanding, ``maxTransferPause`` applies instead.
    package var lingerTimeout = TimeAmount.seconds(1)
    /// How long a connection stays open for one more request after the node has begun to stop.
    package var farewellTimeout = TimeAmount.milliseconds(300)
    /// How many times the kernel may retransmit an unacknowledged response before the connection is closed. With
    /// exponential backoff, eight retransmissions take most of a minute.
    package var maxRepetitions = 8
    /// How often each connection is checked for that.
    package var acknowledgementInterval = TimeAmount.seconds(30)
    /// The limit, in bytes, on partly received bodies per event loop (`-max-body-memory`). Beyond it, clients at the
    /// address that uses the most memory get a 429. Bodies below ``countedBodyBytes`` are not counted, because the
    /// connection limit bounds them.
    package var maxCollectedBytes = 256 << 20
    /// The corresponding limit on unsent responses (`-max-answer-memory`), with ``countedAnswerBytes`` as the
    /// threshold. Dropping a partly sent response closes its connection.
    package var maxUnsentBytes = 256 << 20
    /// The number of event loops among which the configured memory limits were divided; 1 if each has them in full.
    package var sharingLoops = 1

    /// How many bytes of an unwanted body are read and discarded. Beyond this the connection closes, with a 413 if no
    /// response has been sent yet.
    static let maxDiscardedBytes = 32 << 20
    /// The minimum for both memory limits: a batch, or a page of many small items, must fit.
    package static let minMemory = 64 << 20
    static let countedBodyBytes = 16 << 10
    /// A body may arrive in this many pieces of any size, plus one more per ``leastPieceBytes``.
    static let maxSmallPieces = 1_000
    static let leastPieceBytes = 8
    static let countedAnswerBytes = 64 << 10
    /// How many range pages the node reads concurrently per event loop: enough to fill half of the response memory.
    /// Further pages are queued.
    var maxPages: Int { max(1, maxUnsentBytes / 2 / limits.maxRangeBytes) }
    /// The size of the largest response to a range on etcd's routes. It is a quarter of the memory of all loops, so
    /// that it does not depend on the number of threads. With four loops, one loop's share must also hold the
    /// response's head.
    package var maxEtcdRangeBytes: Int {
        min(maxUnsentBytes * sharingLoops / 4, maxUnsentBytes - Self.responseOverheadBytes)
    }
    private static let responseOverheadBytes: Int = 4 << 10
    /// The limit, in bytes, on requests queued behind the current one. Reading pauses at the first queued request, so
    /// only a half-closed connection reaches this limit: the kernel then delivers everything it has buffered.
    static let maxUnparsedBytes = 64 << 20
    /// In bytes per second.
    static let minTransferRate = 16 << 10
    /// How many unsent bytes of a response the kernel may hold (TCP_NOTSENT_LOWAT). The rest stays in the gateway,
    /// which can then track progress. Otherwise the kernel would accept megabytes and report nothing for a minute.
    static let maxUnsentInKernel = 128 << 10

    /// Enough for a target with two maximum-size keys in Base64, fully percent-encoded.
    static let maxTargetBytes = 40 << 10
    /// Bytes of the names and values of all header fields.
    static let maxHeaderBytes = 16 << 10
    static let maxHeaderFields = 64

    /// `-forward-writes`: a follower forwards writes to the leader unless the request opts out.
    package var forwardsWrites = false
    /// `-etcd-routes`: whether to serve etcd's JSON gateway.
    package var servesEtcdRoutes = true

    package init() {}
}

/// Who may change the cluster itself.
package enum AdminAccess: Sendable, Equatable {
    /// Callers on this machine.
    case loopback
    /// Anyone who can reach the listener. Used for `-admin-addr`.
    case everyone
    /// Nobody, because another listener serves such requests.
    case nobody
}

/// What the gateway accepts from a client. Each limit is a flag of the same name.
///
/// Key and value limits apply only to writes. Data written under different limits, earlier or at another node, can
/// still be read and deleted.
package struct GatewayLimits: Sendable, Equatable {
    package var maxKeyBytes = WireLimits.maxKeyBytes
    package var maxValueBytes = WireLimits.maxValueBytes
    package var maxBatchPairs = WireLimits.maxOperationsPerCommand
    /// Bytes of keys and values in one batch.
    package var maxBatchBytes = WireLimits.maxCommandPayloadBytes
    /// Conditions and operations of one transaction.
    package var maxTransactionOperations: Int = 2 * WireLimits.maxOperationsPerCommand
    /// In one list of a transaction under `/v3`. The default is etcd's.
    package var maxEtcdTransactionOperations: Int = 128
    /// How many idempotency keys the cluster remembers, and for how long.
    package var idempotencyMemory: IdempotencyKey.Memory = {
        var memory = IdempotencyKey.Memory()
        // The clock may be a little more than a second behind when a key is recorded.
        memory.minAge = memory.minAge + .seconds(2)
        return memory
    }()
    /// Largest `limit` of a range, in items.
    package var maxRangeLimit = 10_000
    /// The number of items returned if a range request has no `limit`.
    package var defaultRangeLimit = 1_000
    /// Bytes of keys and values in one page of a range.
    package var maxRangeBytes = 4 << 20

    package init() {}

    /// A limit, and the flag to mention in error messages.
    package struct Limit {
        var value: Int
        var flag: String

        init(_ value: Int, _ flag: String) {
            self.value = value
            self.flag = flag
        }
    }

    /// Bytes of a key that a read, a range or a delete may name.
    static let readKey = Limit(WireLimits.maxKeyBytes, "-max-key-bytes at most")
    /// The most in one list of a transaction, and the most reads in both its branches, that the formats allow.
    static let transactionList = Limit(WireLimits.maxOperationsPerCommand, "fixed")
    /// How many ranges one transaction may delete. Every node has to skip the existing tombstones in each range.
    static let deletedRanges = Limit(16, "fixed")
    /// How many keys one transaction may touch. Every node has to rewrite their values.
    static let touches = Limit(Transaction.maxTouches, "fixed")
    /// The body limit for membership changes, in bytes; far more than a name and an address need.
    static let adminBody = Limit(8_192, "fixed")
    /// The body limit for a token's rights, in bytes: enough for its prefixes, fully percent-encoded.
    static let tokenBody = Limit(32 << 10, "fixed")
    /// The body limit for lease requests, in bytes, and the number of leases that one request may renew.
    static let leaseBody = Limit(64 << 10, "fixed")
    static let renewals = Limit(WireLimits.maxOperationsPerCommand, "fixed")
    /// The body limit of `/kv/multi`, in bytes, and the number of its requests.
    static let groupBody = Limit(1 << 20, "fixed")
    static let groupSize = Limit(256, "fixed")
    package var key: Limit { Limit(maxKeyBytes, "-max-key-bytes") }
    package var value: Limit { Limit(maxValueBytes, "-max-value-bytes") }
    var batch: Limit { Limit(maxBatchBytes, "-max-batch-bytes") }
    var batchPairs: Limit { Limit(maxBatchPairs, "-max-batch-pairs") }
    var transaction: Limit { Limit(maxTransactionOperations, "-max-txn-operations") }
    var range: Limit { Limit(maxRangeLimit, "-max-range-limit") }

    /// Largest body of a PUT, in bytes: the value in Base64, twice that for JSON that writes each `/` as `\/`, and room
    /// for spaces.
    var maxPutBodyBytes: Int { 2 * Base64.encodedCount(maxValueBytes) + Self.bodySlackBytes }
    /// Largest body of a batch, in bytes: as for a PUT, with quotes, comma and padding for each key and value.
    var maxBatchBodyBytes: Int {
        2 * Base64.encodedCount(maxBatchBytes) + maxBatchPairs * 2 * 8 + Self.bodySlackBytes
    }
    /// Largest body of a transaction, in bytes: as for a batch, with the names of all fields.
    package var maxTransactionBodyBytes: Int {
        2 * Base64.encodedCount(maxBatchBytes) + maxTransactionOperations * 256 + Self.bodySlackBytes
    }
    /// Largest body of a range request, in bytes: two keys.
    var maxRangeBodyBytes: Int { 4 * Base64.encodedCount(Self.readKey.value) + Self.bodySlackBytes }

    private static let bodySlackBytes = 4_096
}
