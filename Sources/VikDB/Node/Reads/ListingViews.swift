import Synchronization
import VikWire

/// The states that watchers are listing. Thread-safe.
///
/// A view costs only the memtables and tables that it retains, so all listings that begin between two flushes or merges
/// share one pin, whatever their indexes. Any number of watchers can therefore start at once.
final class ListingViews: Sendable {
    private struct Pinned {
        let id: UInt64
        let view: EngineView
        /// Listings that have not read their last page. Those of clients that have left are never subtracted.
        var readers = 0
        /// The tick of the last page.
        var usedAt: UInt64

        /// Whether it may be evicted: a client that has stopped reading must not hold up the others.
        func isIdle(at now: UInt64) -> Bool { readers == 0 || usedAt + ListingViews.idleTicks <= now }
    }

    private struct State {
        var pinned: [Pinned] = []
        var lastID: UInt64 = 0
        /// Memory or disk space is short, so there is only one pin.
        var isShort = false
    }

    private static let maxPins = 4
    /// Longer than a client at the minimum transfer rate takes for a page.
    private static let idleTicks: UInt64 = 500

    private let state = Mutex(State())

    /// Reads a page. A listing that fits in one page needs no pin.
    ///
    /// - Parameter current: the engine's current state. It also says whether to wait for the disk.
    /// - Throws: ``StorageError`` if a table cannot be read or is damaged.
    func page(_ query: ListingQuery, current: EngineView, now: UInt64) throws(StorageError) -> ReadOutcome {
        guard let position = query.position else {
            var page = try current.page(query)
            if page.next != nil {
                guard let id = pin(current, now: now) else { return .notServed(.tooManyPins) }
                page.next?.pin = id
            }
            return .served(.listing(page), index: current.index)
        }
        guard let view = state.withLock({ $0.pinned.first { $0.id == position.pin }?.view }) else {
            return .notServed(.gone)
        }
        var page = try view.view(at: position.index).with(current.state.access).page(query)
        page.next?.pin = position.pin
        state.withLock { state in
            guard let place = state.pinned.firstIndex(where: { $0.id == position.pin }) else { return }
            state.pinned[place].usedAt = now
            if page.next == nil { state.pinned[place].readers -= 1 }
        }
        return .served(.listing(page), index: position.index)
    }

    /// - Returns: the pin's id; nil if all pins are in use for other states.
    private func pin(_ view: EngineView, now: UInt64) -> UInt64? {
        // Released outside the lock, because freeing memory takes a while.
        var evicted: Pinned?
        defer { withExtendedLifetime(evicted) {} }
        return state.withLock { state in
            if let place = state.pinned.firstIndex(where: { $0.view.sharesStorage(with: view) }) {
                state.pinned[place].readers += 1
                state.pinned[place].usedAt = now
                return state.pinned[place].id
            }
            if state.pinned.count >= (state.isShort ? 1 : Self.maxPins) {
                let idle = state.pinned.enumerated().filter { $0.element.isIdle(at: now) }
                guard let oldest = idle.min(by: { $0.element.usedAt < $1.element.usedAt }) else { return nil }
                evicted = state.pinned.remove(at: oldest.offset)
            }
            state.lastID += 1
            state.pinned.append(Pinned(id: state.lastID, view: view, readers: 1, usedAt: now))
            return state.lastID
        }
    }

    /// Releases the views that have no readers, or none since `tick`. If memory or disk space is short, only the most
    /// recently used view stays, and only while it is being read. Call this on a thread that may block.
    func drop(unusedSince tick: UInt64, isDiskFull: Bool, _ engine: Engine, now: UInt64) {
        let before = state.withLock(\.pinned)
        let isShort = isDiskFull || engine.isShortOfMemory(because: before.map(\.view))
        state.withLock { state in
            state.isShort = isShort
            state.pinned.removeAll { $0.readers == 0 || $0.usedAt < tick || isShort && $0.isIdle(at: now) }
            if isShort, let newest = state.pinned.max(by: { $0.usedAt < $1.usedAt }) { state.pinned = [newest] }
        }
        withExtendedLifetime(before) {}
    }

    var count: Int { state.withLock(\.pinned.count) }

    /// Whether there is anything to drop, or a shortage to end.
    var needUpkeep: Bool { state.withLock { !$0.pinned.isEmpty || $0.isShort } }
}
