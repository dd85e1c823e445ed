import NIOCore
import Synchronization

/// Admits a limited number of tasks at a time, in order of arrival. Thread-safe.
final class Turnstile: Sendable {
    private static let maxWaiting = 100_000

    private struct State {
        var freePlaces: Int
        /// By ticket. A task has been admitted once its ticket is gone; tasks that gave up leave gaps.
        var waiting: [Int: Wakeup] = [:]
        var firstTicket = 0
        var nextTicket = 0
    }

    private let state: Mutex<State>
    private let group: any EventLoopGroup

    init(places: Int, _ dialer: Dialer) {
        state = Mutex(State(freePlaces: places))
        group = dialer.group
    }

    /// - Returns: false at the deadline or on cancellation. Otherwise the caller must ``leave()``.
    /// - Throws: if too many tasks are already waiting.
    func enter(until deadline: Instant?) async throws(VikError) -> Bool {
        let place = try state.withLock { state throws(VikError) -> (ticket: Int, wakeup: Wakeup)? in
            guard state.freePlaces == 0 else {
                state.freePlaces -= 1
                return nil
            }
            guard state.waiting.count < Self.maxWaiting else {
                throw VikError(.unavailable, "\(Self.maxWaiting) tasks are already waiting in this client")
            }
            let wakeup = Wakeup(on: group.next())
            state.waiting[state.nextTicket] = wakeup
            state.nextTicket += 1
            return (state.nextTicket - 1, wakeup)
        }
        guard let (ticket, wakeup) = place else { return true }
        while state.withLock({ $0.waiting[ticket] != nil }), await wakeup.wait(until: deadline) {}
        return state.withLock { $0.waiting.removeValue(forKey: ticket) == nil }
    }

    func leave() {
        let next: Wakeup? = state.withLock { state in
            while state.firstTicket < state.nextTicket {
                defer { state.firstTicket += 1 }
                if let wakeup = state.waiting.removeValue(forKey: state.firstTicket) { return wakeup }
            }
            state.freePlaces += 1
            return nil
        }
        next?.signal()
    }
}
