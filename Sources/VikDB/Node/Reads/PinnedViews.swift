import Synchronization
import VikWire

/// Views pinned for paginated reads. Each retains its memtables and tables, so they are few and short-lived. Except for
/// the most recently used view, their memtables and the engine's own must fit in the engine's memory budget.
/// Thread-safe.
final class PinnedViews: Sendable {
    private struct Pinned {
        let view: EngineView
        let token: TokenID
        /// The tick of the last page.
        var usedAt: UInt64
        /// Whether the last page was read. The view is kept in case the client retries, until its slot is needed.
        var isOver = false
    }

    private struct State {
        var pinned: [UInt64: Pinned] = [:]
        /// Memory or disk space is short.
        var takesNone = false
        /// A job that calls ``fit(into:)`` is under way.
        var isFitting = false
        /// For ids, so that a later process of this node does not mistake one for its own.
        var random: SplitMix64

        /// The least recently used view that is finished or idle, or else belongs to a token that would still have as
        /// many as `token`.
        func victim(for token: TokenID, now: UInt64) -> UInt64? {
            func count(of token: TokenID) -> Int { pinned.values.count { $0.token == token } }
            var candidates = pinned.filter { $0.value.isOver || $0.value.usedAt + PinnedViews.idleTicks <= now }
            if candidates.isEmpty { candidates = pinned.filter { count(of: $0.value.token) > count(of: token) + 1 } }
            return candidates.min { ($0.value.usedAt, $0.key) < ($1.value.usedAt, $1.key) }?.key
        }
    }

    /// The maximum number of pinned views.
    static let limit = 4
    /// A view that has not been read for this many ticks (10 seconds) can be evicted for a new one.
    private static let idleTicks: UInt64 = 1_000

    private let state: Mutex<State>

    init(seed: UInt64) {
        state = Mutex(State(random: SplitMix64(seed: seed)))
    }

    /// Runs a query, and pins its view for further pages.
    ///
    /// - Parameter current: the engine's current state. It also says whether to wait for the disk.
    /// - Throws: ``StorageError`` if a table cannot be read or is damaged.
    func answer(
        _ pin: Pin, _ range: RangeQuery, for token: TokenID, current: EngineView, now: UInt64
    ) throws(StorageError) -> ReadOutcome {
        guard case .kept(let id) = pin else { return try answerFirst(range, for: token, current, now: now) }
        guard let pinned = state.withLock({ $0.pinned[id] }) else { return .notServed(.gone) }
        // Another token could otherwise end the scan. A read without a token means that tokens are not enforced.
        guard pinned.token == token || pinned.token == 0 || token == 0 else { return .notServed(.gone) }
        let view = pinned.view
        var page = try view.with(current.state.access).page(range)
        let isKept = state.withLock { state in
            state.pinned[id]?.usedAt = now
            state.pinned[id]?.isOver = page.next == nil
            return state.pinned[id] != nil
        }
        // Without the pinned view, the next page would show a different state.
        guard isKept || page.next == nil else { return .notServed(.gone) }
        page.pin = page.next == nil ? nil : id
        return .served(.page(page), index: view.index)
    }

    /// The view is pinned only if there are more pages.
    private func answerFirst(
        _ range: RangeQuery, for token: TokenID, _ view: EngineView, now: UInt64
    ) throws(StorageError) -> ReadOutcome {
        var page = try view.page(range)
        if page.next != nil {
            let id = state.withLock { UInt64.random(in: 1 ... .max, using: &$0.random) }
            guard keep(Pinned(view: view, token: token, usedAt: now), as: id, now: now) else {
                return .notServed(.tooManyPins)
            }
            page.pin = id
        }
        return .served(.page(page), index: view.index)
    }

    /// - Returns: whether a slot was available.
    private func keep(_ view: Pinned, as id: UInt64, now: UInt64) -> Bool {
        let (isKept, displaced) = state.withLock { state -> (Bool, Pinned?) in
            if state.takesNone { return (false, nil) }
            var displaced: Pinned?
            if state.pinned.count >= Self.limit {
                guard let victim = state.victim(for: view.token, now: now) else { return (false, nil) }
                displaced = state.pinned.removeValue(forKey: victim)
            }
            state.pinned[id] = view
            return (true, displaced)
        }
        // Release it outside the lock, because freeing memory takes a while.
        withExtendedLifetime(displaced) {}
        return isKept
    }

    /// Releases the views unused since `tick`, or all views if memory or disk space is low. Freeing memory and removing
    /// files takes a while, so call this on a thread that may block.
    func drop(unusedSince tick: UInt64, isShort: Bool) {
        let dropped = state.withLock { state in
            state.takesNone = isShort
            let dropped = state.pinned.filter { isShort || $0.value.usedAt <= tick }
            for id in dropped.keys { state.pinned[id] = nil }
            return dropped
        }
        withExtendedLifetime(dropped) {}
    }

    /// Whether to start a job that calls ``fit(into:)``. Only one runs at a time, because jobs would pile up behind a
    /// stalled disk.
    func beginFitting() -> Bool {
        state.withLock { state in
            guard !state.pinned.isEmpty, !state.isFitting else { return false }
            state.isFitting = true
            return true
        }
    }

    /// Releases the least recently used views until the rest fit in the engine's memtable budget. The most recently
    /// used view is kept, or a long scan could never finish under concurrent writes. Call this on a thread that may
    /// block.
    func fit(into engine: Engine) {
        var kept = state.withLock { Array($0.pinned) }.sorted { $0.value.usedAt > $1.value.usedAt }
        var dropped: [(key: UInt64, value: Pinned)] = []
        while kept.count > 1, engine.isShortOfMemory(because: kept.map(\.value.view)) {
            dropped.append(kept.removeLast())
        }
        state.withLock { state in
            for (id, _) in dropped { state.pinned[id] = nil }
            state.isFitting = false
        }
        withExtendedLifetime(dropped) {}
    }

    var count: Int { state.withLock(\.pinned.count) }

    /// Whether there is anything to drop, or a shortage to end.
    var needUpkeep: Bool { state.withLock { !$0.pinned.isEmpty || $0.takesNone } }
}
