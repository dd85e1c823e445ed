import VikPlatform
import VikService
import VikWire

/// The node's rejections, as clients see them.
extension HTTPFailure {
    /// The response to a write that was certainly not applied.
    ///
    /// - Parameter redirect: builds the response from the leader's API address if this node is not the leader.
    static func write(rejected rejection: Rejection, redirect: (_ leader: APIAddress?) -> HTTPFailure) -> HTTPFailure {
        var failure =
            switch rejection {
            case .notLeader(let leader): redirect(leader)
            case .noQuorum:
                tryAgain(.noLeader, "a majority of the cluster is unreachable, so nothing can be written now")
            default: common(rejection)
            }
        failure.outcome = .notApplied
        return failure
    }

    /// A node without data waits for more than a majority, such as for every founder.
    func explained(by service: any KeyValueService) -> HTTPFailure {
        guard code == .noLeader else { return self }
        let status = service.status
        guard status.appliedIndex == 0, let trouble = status.trouble else { return self }
        var failure = self
        failure.message = "this node has no leader yet: " + trouble
        return failure
    }

    /// The response to a write that may still take effect. It has no `Retry-After`: whether to retry is for the client
    /// to decide.
    static func write(unknown reason: UnknownReason) -> HTTPFailure {
        let why =
            switch reason {
            case .leadershipLost: "leadership was lost before the write was committed"
            case .timedOut: "the write was not committed within the request timeout"
            case .stopping: "the node stopped serving before it knew the outcome"
            case .connectionLost: "the connection to the leader broke before its reply"
            }
        return HTTPFailure(.outcomeUnknown, why + "; it may still take effect", outcome: .unknown)
    }

    /// The response to a request that the node has not replied to within ``GatewayOptions/answerTimeout``.
    static func unanswered(_ endpoint: Endpoint) -> HTTPFailure {
        let hangs = "the node did not respond within the request timeout"
        switch endpoint.kind {
        // Merging twice does no harm.
        case .maintenance: return tryAgain(.timedOut, hangs + "; the tables may still be merged")
        case .administration: return admin(unknown: .timedOut)
        case .write:
            return HTTPFailure(
                .outcomeUnknown, hangs + "; the write may still take effect", outcome: .unknown)
        case .read, .probe: return tryAgain(.timedOut, hangs)
        }
    }

    /// - Parameter mayBeStale: whether the client could request a stale read instead.
    static func read(rejected rejection: Rejection, mayBeStale: Bool) -> HTTPFailure {
        let advice = mayBeStale ? "; consistency=stale reads what this node has" : ""
        return switch rejection {
        case .notLeader, .noQuorum:
            .tryAgain(
                .noLeader,
                "a majority of the cluster is unreachable, so this read cannot be linearizable now" + advice)
        case .behind:
            .tryAgain(
                .behind,
                "this node is behind: it has not yet applied what this read must see, and the read "
                    + "timed out"
                    + (mayBeStale ? "; without min_index, consistency=stale reads what this node has" : ""))
        default: .common(rejection)
        }
    }

    /// The only stale read that needs a majority.
    static var timeNotReached: HTTPFailure {
        .tryAgain(
            .noLeader,
            "that time is after this node's last write, and without a majority it cannot tell whether others followed; "
                + "use a version, or leave out \"at\"")
    }

    /// The response to a transaction that deletes more than one entry may.
    static var tooManyDeletedKeys: HTTPFailure {
        HTTPFailure(
            .tooLarge,
            "the transaction would delete more than \(WireLimits.maxOperationsPerCommand) keys by their range, so it "
                + "changed nothing; delete them in parts with DELETE /kv/range",
            outcome: .notApplied)
    }

    static var idempotencyKeyReused: HTTPFailure {
        HTTPFailure(
            .idempotencyKeyReused,
            "the \"Idempotency-Key\" belongs to another request, so nothing was changed; use a new key for each "
                + "request that is not a retry",
            outcome: .notApplied)
    }

    static func leaseNotFound(_ lease: LeaseID) -> HTTPFailure {
        HTTPFailure(
            .leaseNotFound, "there is no lease \(lease), or it has ended, so nothing was changed", outcome: .notApplied)
    }

    private static func touched(otherVersion version: LogIndex) -> HTTPFailure {
        var failure = HTTPFailure(
            .preconditionFailed, "a key to touch has version \(version), so nothing was changed", outcome: .notApplied)
        failure.version = version
        return failure
    }

    /// The response to a transaction that was rejected as a whole, or nil if it was not rejected.
    static func rejection(_ decision: Decision) -> HTTPFailure? {
        switch decision.outcome {
        case .then, .otherwise: nil
        case .rejected: tooManyDeletedKeys
        case .leaseOver: leaseNotFound(decision.lease)
        case .leaseForbidden: leaseForbidden(decision.lease).markedAsNotApplied()
        case .leaseFull:
            HTTPFailure(
                .tooLarge,
                "lease \(decision.lease) cannot hold more keys, the limit is \(WireLimits.maxOperationsPerCommand) "
                    + "(fixed); use another lease",
                outcome: .notApplied)
        case .notANumber:
            HTTPFailure(
                .conflict,
                "a value to increment or compare is not a whole decimal number of 64 bits, so nothing was changed; "
                    + "it must have no spaces and no newline",
                outcome: .notApplied)
        case .overflow:
            HTTPFailure(.conflict, "an increment would overflow 64 bits, so nothing was changed", outcome: .notApplied)
        case .keyMissing:
            HTTPFailure(
                .keyNotFound,
                "a key to touch, or to put with \"keep_ttl\", does not exist or has expired, so nothing was changed",
                outcome: .notApplied)
        case .keyLeased:
            HTTPFailure(
                .conflict, "a key to touch belongs to lease \(decision.lease), so nothing was changed; renew the lease",
                outcome: .notApplied)
        case .versionDiffers: touched(otherVersion: decision.found)
        case .keyReused: idempotencyKeyReused
        case .keyForgotten:
            HTTPFailure(
                .idempotencyKeyForgotten,
                "the cluster no longer remembers all keys since the version in \"Idempotency-Since\", so the request "
                    + "may already have been applied; this attempt changed nothing",
                outcome: .unknown)
        case .keySuperseded:
            HTTPFailure(
                .idempotencyKeySuperseded,
                "another write has used the slot in \"Idempotency-Key\", as after a process was forked or cloned, so "
                    + "the request may already have been applied; this attempt changed nothing; use a new slot",
                outcome: .unknown)
        case .tooManyKeys:
            HTTPFailure.tryAgain(
                .tooManyIdempotencyKeys,
                "the cluster has reached its limit of idempotency keys (-max-idempotency-keys), and those that it "
                    + "could forget are less than 10 minutes old"
            ).markedAsNotApplied()
        }
    }

    /// The response to a transaction that would make every node skip a large number of tombstones.
    static var manyDeletedKeys: HTTPFailure {
        .tryAgain(
            .overloaded,
            "a range of the transaction has too many recently deleted keys; try again "
                + "later, or delete it in parts with DELETE /kv/range")
    }

    /// The node gives each query its own kind of result, so this would be a bug. It must not crash the node.
    static var unexpectedResult: HTTPFailure {
        assertionFailure("a result does not fit its request")
        return HTTPFailure(.nodeFailed, "internal error: the result does not fit the request", outcome: .unknown)
    }

    private static func before(_ extent: HistoryExtent) -> HTTPFailure {
        let time = extent.time.map { " (\(WallClock.text(of: $0)))" } ?? ""
        var failure = HTTPFailure(
            .gone,
            "this node's history begins at version \(extent.oldest)\(time); use that or a later point, another node or "
                + "a backup")
        failure.history = extent
        return failure
    }

    private static func ambiguousTime(_ extent: HistoryExtent, _ candidates: [CandidateState]) -> HTTPFailure {
        let states = candidates.listed(after: "version", timeText: WallClock.text)
        var failure = HTTPFailure(
            .gone,
            "the state at that time is uncertain, because a leader's clock was wrong: it may be "
                + "\(states), or lie between them; look at the history, and use a version")
        failure.history = extent
        failure.candidates = candidates.map(\.index)
        return failure
    }

    private static func future(_ index: LogIndex, newest: LogIndex) -> HTTPFailure {
        // The years 2001 to 2286.
        let mayBeTime = 1_000_000_000..<10_000_000_000 ~= index.rawValue
        let advice = mayBeTime ? "; if that is a Unix time, write @\(index)" : ""
        return .malformed("version \(index) is in the future, since the newest is \(newest)" + advice)
    }

    private static func common(_ rejection: Rejection) -> HTTPFailure {
        switch rejection {
        case .overloaded: .tryAgain(.overloaded, "the node has too many pending requests, try again")
        case .engineBehind:
            .tryAgain(.overloaded, "flushes and merges are behind, so the write would wait too long, try again")
        case .expiryBehind:
            .tryAgain(.overloaded, "expiry is behind, so a write with a TTL would wait too long, try again")
        case .notReady(let why): .tryAgain(.notReady, "the node is not ready: \(why)")
        case .diskFull:
            HTTPFailure(.diskFull, "the node's disk is full, or those of a majority; delete keys, or add space")
        case .gone: .gone
        case .beforeHistory(let extent): before(extent)
        case .ambiguousTime(let extent, let candidates): ambiguousTime(extent, candidates)
        case .futureIndex(let index, let newest): future(index, newest: newest)
        case .tokensChanged: .tokensChanged
        case .backupUnderWay:
            .tryAgain(
                .busy, "another client is reading a backup from this node; try again later, or ask another node")
        case .tooManyPins:
            .tryAgain(
                .overloaded,
                "the node has reached its limit for snapshot=true, or is low on memory or disk space; read without "
                    + "it, or try again")
        case .notEnabled:
            HTTPFailure(
                .notEnabled,
                "not every member of the cluster runs a vikdb that supports this request yet, so it is disabled; "
                    + "upgrade all members, and remove -hold-level")
        case .unreadable(let node, let error):
            .tryAgain(.nodeFailed, "node \"\(node)\" cannot read its data, so try another: \(error)")
        case .failed(let why): HTTPFailure(.nodeFailed, "the node has failed: \(why)")
        case .notLeader, .noQuorum: preconditionFailure("a write and a read each say this in their own way")
        case .behind: preconditionFailure("a write does not wait for the engine")
        }
    }
}
