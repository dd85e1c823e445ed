import NIOCore
import Synchronization

/// What a client has learned about its cluster, from whichever call. Thread-safe.
final class ClusterFacts: Sendable {
    /// A node that was down during a search may come back with more.
    private static let historySearchInterval: Duration = .seconds(10)

    /// Enough to get past a hung node.
    static let fullRevocationTime: Duration = .seconds(3)
    /// For this long after a revocation has failed, others get only one quick try.
    private static let outageMemory: Duration = .seconds(10)
    private static let quickRevocationTime: Duration = .milliseconds(200)

    private let isReached = Atomic(false)
    private let revocation = Mutex<(success: Instant, failure: Instant?)>((.now, nil))
    private let balancing = Mutex<Bool?>(nil)
    private let historySearch = Mutex<(start: UInt64, expiry: Instant)>((0, .now))

    /// Whether a node has ever responded. Until then, the endpoints may simply be wrong.
    var hasBeenReached: Bool { isReached.load(ordering: .relaxed) }

    func markReached() { isReached.store(true, ordering: .relaxed) }

    /// Another server's response does not count.
    func note(_ response: APIResponse) {
        if !hasBeenReached, response.body.readableBytesView.starts(with: #"{"success":"#.utf8) { markReached() }
    }

    /// When the lease of a lock or another scope was last revoked.
    var lastRevocation: Instant { revocation.withLock { $0.success } }

    /// How long to try to revoke a lease, which otherwise expires. The services of a program stop one after another,
    /// and must not each wait out the same outage.
    var revocationTime: Duration {
        let failure = revocation.withLock { $0.failure }
        let isInOutage = failure.map { .now < $0 + Self.outageMemory } ?? false
        return isInOutage ? Self.quickRevocationTime : Self.fullRevocationTime
    }

    func noteRevocation() { revocation.withLock { $0 = (.now, nil) } }

    /// A quick try proves no outage, since the cluster may merely be far away.
    func noteFailedRevocation(within time: Duration) {
        if time >= Self.fullRevocationTime { revocation.withLock { $0.failure = .now } }
    }

    /// Nil until it matters.
    var mayBeBalanced: Bool? {
        get { balancing.withLock { $0 } }
        set { balancing.withLock { $0 = newValue } }
    }

    /// The version before which a recent search found no history at any node; otherwise 0.
    var historyStart: UInt64 {
        get { historySearch.withLock { .now < $0.expiry ? $0.start : 0 } }
        set { historySearch.withLock { $0 = (newValue, .now + Self.historySearchInterval) } }
    }
}

/// The part of `/cluster/status` that tells a node's own address from that of a load balancer.
struct MemberAddresses: Decodable {
    private struct Member: Decodable {
        let apiUrl: String?
    }

    private let replication: Bool
    private let members: [Member]?

    func showOneNode(at endpoint: APITarget) -> Bool {
        guard replication, let members, members.count != 1 else { return true }
        let atItsPort = members.compactMap { try? APITarget(url: $0.apiUrl ?? "") }.filter { $0.port == endpoint.port }
        return atItsPort.count { $0.host == endpoint.host || ($0.isLoopback && endpoint.isLoopback) } == 1
    }
}
