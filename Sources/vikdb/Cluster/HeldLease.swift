import FoundationEssentials
import Glibc
import Synchronization
import VikClient
import VikDB

/// A lease that a dedicated thread renews until it is released or lost. Thread-safe.
final class HeldLease: Sendable {
    let id: UInt64
    private let milliseconds: UInt64
    /// Safety margin, as a divisor of the TTL: clocks drift, and work that depends on the lease must stop before it
    /// expires.
    private static let marginPart: UInt64 = 100
    private let state: Mutex<State>

    private struct State {
        /// The earliest time the lease can expire, counted from when the last acknowledged renewal was sent.
        var end: UInt64
        /// Why the lease was lost early.
        var trouble: String?
        var isGivenBack = false
    }

    private struct Body: Encodable {
        let ttl: Double
    }

    private struct Grant: Decodable {
        let id: UInt64
    }

    private struct Renewal: Encodable {
        let ids: [UInt64]
    }

    private struct Renewed: Decodable {
        let gone: [UInt64]
    }

    /// Obtains a lease and starts renewing it.
    init(milliseconds: UInt64, _ client: ClusterClient, _ cluster: ClusterFlags) throws(CommandFailure) {
        var request = APIRequest(.post, "/lease", json: Body(ttl: Double(milliseconds) / 1_000))
        // Safe to retry: an orphaned lease expires.
        request.mayRepeat = true
        let sent = Self.now
        id = try client.ask(request, for: Grant.self).id
        self.milliseconds = milliseconds
        state = Mutex(State(end: sent + milliseconds - milliseconds / Self.marginPart))
        let (targets, trust) = try cluster.nodes()
        _ = DetachedThread.run { [self] in
            // One hung node must not cost the lease.
            let limit = Duration.milliseconds(milliseconds / 6)
            renew(over: ClusterClient(targets, trust, timeout: limit, maxAttempt: limit))
        }
    }

    /// In milliseconds, including time during which the machine was suspended.
    private static var now: UInt64 {
        var time = timespec()
        clock_gettime(CLOCK_BOOTTIME, &time)
        return UInt64(time.tv_sec) * 1_000 + UInt64(time.tv_nsec) / 1_000_000
    }

    /// 0 if another client may already hold the resource that the lease protects.
    var millisecondsLeft: UInt64 {
        let end = state.withLock { $0.end }
        return end - min(end, Self.now)
    }

    /// The grace period for dependent work to stop cleanly before it is killed.
    var lastMilliseconds: UInt64 { milliseconds / 5 }

    /// Why the lease was lost; nil if it was not.
    var trouble: String? { state.withLock { $0.trouble } }

    /// Whether the lease was released or lost.
    var isOver: Bool { state.withLock { $0.isGivenBack || $0.trouble != nil } || millisecondsLeft == 0 }

    /// Marks the lease as lost, which leaves only the grace period.
    func lose(because trouble: String) {
        state.withLock { state in
            guard state.trouble == nil else { return }
            state.trouble = trouble
            state.end = min(state.end, Self.now + lastMilliseconds - 1)
        }
    }

    private func renew(over client: ClusterClient) {
        var request = APIRequest(.post, "/lease/renew", json: Renewal(ids: [id]))
        request.mayRepeat = true
        while !isOver {
            // Renew after a third of the TTL, which leaves time to retry.
            guard millisecondsLeft <= milliseconds / 3 * 2 else {
                usleep(50_000)
                continue
            }
            let sent = Self.now
            guard let answer = try? client.send(request), answer.status == 200,
                let renewed = try? ClusterClient.decode(Renewed.self, from: answer.body)
            else {
                usleep(100_000)
                continue
            }
            guard renewed.gone.isEmpty else { return lose(because: "its lease was ended") }
            state.withLock { state in
                if state.trouble == nil { state.end = sent + milliseconds - milliseconds / Self.marginPart }
            }
        }
    }

    /// Releases the lease. If no node accepts the request, the lease expires.
    func end(_ client: ClusterClient) {
        let isLost = state.withLock { state in
            state.isGivenBack = true
            return state.trouble != nil
        }
        guard !isLost else { return }
        var request = APIRequest(.delete, "/lease/\(id)")
        request.mayRepeat = true
        _ = try? client.send(request)
    }
}
