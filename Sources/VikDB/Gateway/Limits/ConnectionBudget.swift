import Synchronization
import VikNetwork

/// Allocates places to client connections across all of a node's listeners and event loops. Thread-safe.
///
/// When all places are taken, a new connection evicts the longest-idle connection of the address that has the most
/// connections (``Quota``).
///
/// Besides the general pool there is a reserve. Half of it is for evicted connections that have not closed yet. If they
/// fill that half, as they do when the node hangs, probes and operators still get through. A probe cannot be recognized
/// until its request has been read, so any client may connect to the reserve, and gets a 503 if its request is not a
/// probe. Part of the reserve is set aside for the admin listener.
package final class ConnectionBudget: Sendable {
    package enum Place: Equatable, Sendable {
        case general
        case reserved
    }

    private struct State {
        var general: Quota<Seat>
        var reserved: Set<Seat> = []
        /// Evicted connections that have not closed yet.
        var leaving = 0
    }

    /// The size of the general pool (`-max-connections`).
    let maxConnections: Int
    /// The limit on those connections that watch.
    let watchers: WatcherBudget
    private let reserve: Int
    private let state: Mutex<State>

    package init(maxConnections: Int) {
        self.maxConnections = maxConnections
        watchers = WatcherBudget(maxConnections: maxConnections)
        reserve = Self.reserve(for: maxConnections)
        state = Mutex(State(general: Quota(limit: maxConnections)))
    }

    private static let minReserve = 64
    /// The reserve is a sixteenth of the general pool.
    private static let reserveDivisor = 16

    /// The number of connections accepted beyond `maxConnections`.
    package static func reserve(for maxConnections: Int) -> Int {
        max(minReserve, maxConnections / reserveDivisor)
    }

    /// Takes a place for a connection until ``release(_:)``. Returns nil if none is available.
    package func take(_ seat: Seat, isAdmin: Bool) -> Place? {
        let (place, displaced) = state.withLock { state -> (Place?, Seat?) in
            let displaced = state.general.displaced(by: seat.source)
            if let displaced {
                // An address that evicts its own connections must leave room for evictions by other addresses.
                let room = displaced.source == seat.source ? reserve / 4 : reserve / 2
                guard state.leaving < room else {
                    guard state.reserved.count < (isAdmin ? reserve / 2 : reserve / 4) else { return (nil, nil) }
                    state.reserved.insert(seat)
                    return (.reserved, nil)
                }
                state.general.remove(displaced)
                state.leaving += 1
            }
            _ = state.general.admit(seat, of: seat.source)
            return (.general, displaced)
        }
        if let displaced { displaced.evict(displaced) }
        return place
    }

    /// Moves a connection from the reserve to the general pool. Returns false if the pool is still full.
    package func settle(_ seat: Seat) -> Bool {
        state.withLock { state in
            guard state.general.total < maxConnections else { return false }
            if state.reserved.remove(seat) != nil { _ = state.general.admit(seat, of: seat.source) }
            return true
        }
    }

    /// Moves these connections to the back of their addresses' eviction order.
    func renew(_ seats: [Seat]) {
        state.withLock { state in
            for seat in seats { state.general.renew(seat) }
        }
    }

    /// To be called once the connection is closed.
    package func release(_ seat: Seat) {
        state.withLock { state in
            if state.general.remove(seat) { return }
            if state.reserved.remove(seat) != nil { return }
            // A connection that is in neither pool was evicted.
            state.leaving -= 1
            precondition(state.leaving >= 0, "a connection released its place twice")
        }
    }
}
