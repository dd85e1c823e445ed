import FoundationEssentials
import Glibc
import Synchronization
import VikClient
import VikDB

/// A lease that a thread of its own renews until it is given back, or lost. Any thread.
final class HeldLease: Sendable {
    let id: UInt64
    private let milliseconds: UInt64
    /// Clocks differ, and whatever depends on the lease must have ended before it does.
    private static let marginPart: UInt64 = 100
    private let state: Mutex<State>

    private struct State {
        /// When it may be over: counted from the moment at which the last renewal was sent that had an answer.
        var end: UInt64
        /// Why it is lost before that.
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

    /// Asks for a lease, and begins to renew it.
    init(milliseconds: UInt64, _ client: ClusterClient, _ cluster: ClusterFlags) throws(CommandFailure) {
        var request = APIRequest(.post, "/lease", json: Body(ttl: Double(milliseconds) / 1_000))
        // One that nobody knows of ends by itself.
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

    /// Also counts the time in which the machine slept.
    private static var now: UInt64 {
        var time = timespec()
        clock_gettime(CLOCK_BOOTTIME, &time)
        return UInt64(time.tv_sec) * 1_000 + UInt64(time.tv_nsec) / 1_000_000
    }

    /// 0 if somebody else may have by now what depends on it.
    var millisecondsLeft: UInt64 {
        let end = state.withLock { $0.end }
        return end - min(end, Self.now)
    }

    /// For what depends on it to stop in order, before it is killed.
    var lastMilliseconds: UInt64 { milliseconds / 5 }

    /// Why it is lost; nil if it is not.
    var trouble: String? { state.withLock { $0.trouble } }

    /// It was given back, or is lost.
    var isOver: Bool { state.withLock { $0.isGivenBack || $0.trouble != nil } || millisecondsLeft == 0 }

    /// What depends on it has been taken away: there is time to stop in order, and no more.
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
            // After a third of its time, so that there is time for another try.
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

    /// Gives it back. If no node takes it, it ends by itself.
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
