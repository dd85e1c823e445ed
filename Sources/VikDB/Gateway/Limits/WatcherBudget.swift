import Synchronization
import VikNetwork

/// Allocates places to watchers across all of a node's listeners and event loops. Thread-safe.
///
/// When all places are taken, a new watcher evicts the oldest one of the client that has the most, unless that is its
/// own client (``Quota``).
final class WatcherBudget: Sendable {
    private static let bytesPerPlace: Int = 16 << 10

    let maxWatchers: Int
    private let quota: Mutex<Quota<Seat>>

    /// Leaves a quarter of the connections for other requests.
    init(maxConnections: Int) {
        maxWatchers = max(1, maxConnections / 4 * 3)
        quota = Mutex(Quota(limit: maxWatchers))
    }

    /// Takes a place until ``release(_:)``, or several for a large filter. Returns false if they are not available.
    func take(_ seat: Seat, filterBytes: Int = 0) -> Bool {
        let places: Int = min(1 + filterBytes / Self.bytesPerPlace, maxWatchers)
        guard let displaced = quota.withLock({ $0.take(places, for: seat, of: seat.source) }) else { return false }
        for other in displaced { other.evict(other) }
        return true
    }

    /// Does nothing if the watcher was evicted.
    func release(_ seat: Seat) {
        quota.withLock { _ = $0.remove(seat) }
    }
}
