import Synchronization
import VikPlatform
import VikStorage
import VikWire

/// The engine views that paginated scans and watchers' initial states read their later pages from. Thread-safe.
///
/// Each view retains memtables and tables, so they are few and short-lived, and all count against the engine's memtable
/// budget. Freeing one takes a while, so views are released outside the lock, and mostly on a thread that may block.
final class PinnedViews: Sendable {
    enum Owner: Equatable {
        case scan(TokenID)
        /// All listings that begin between two flushes or merges share a view, so any number can start at once.
        case listings
    }

    private struct Pinned {
        let view: EngineView
        let owner: Owner
        /// Readers that have not reached their last page. Those that have left are never subtracted.
        var readers = 1
        /// The tick of the last page.
        var usedAt: NodeInstant

        var isScan: Bool { owner != .listings }

        /// Whether it may be evicted: a client that has stopped reading must not hold up the others. A listing is read
        /// at least at the minimum transfer rate, whereas a scan's client chooses its own pace.
        func isIdle(at now: NodeInstant) -> Bool {
            if readers == 0 { return true }
            let timeout = isScan ? PinnedViews.scanIdleTime : PinnedViews.listingIdleTime
            return now >= usedAt + timeout
        }
    }

    private struct State {
        var pinned: [UInt64: Pinned] = [:]
        /// The number of views that scans may have, and that listings may have.
        var limits = PinnedViews.fullLimits
        /// A job that calls ``fit(into:)`` is under way.
        var isFitting = false
        /// For ids, so that a later process of this node does not mistake one for its own.
        var random: SplitMix64

        /// The views of scans or of listings, the most recently used last.
        func views(ofScans: Bool) -> [(key: UInt64, value: Pinned)] {
            let views = pinned.filter { $0.value.isScan == ofScans }
            return views.sorted(by: PinnedViews.wasUsedEarlier)
        }
    }

    private static let fullLimits = (scans: 4, listings: 4)
    /// A view may be evicted once no page has been read from it for this long.
    private static let scanIdleTime: NodeDuration = .seconds(10)
    private static let listingIdleTime: NodeDuration = .seconds(5)

    /// Ids break ties, so that simulations are deterministic.
    private static func wasUsedEarlier(_ left: (key: UInt64, value: Pinned), _ right: (key: UInt64, value: Pinned))
        -> Bool
    {
        (left.value.usedAt, left.key) < (right.value.usedAt, right.key)
    }

    private let state: Mutex<State>

    init(seed: UInt64) {
        state = Mutex(State(random: SplitMix64(seed: seed)))
    }

    var count: Int { state.withLock { $0.pinned.count } }

    /// Whether there is anything to release, or a shortage to end.
    var needUpkeep: Bool { state.withLock { !$0.pinned.isEmpty || $0.limits != Self.fullLimits } }

    /// If all slots are taken, evicts the least recently used view that is idle, or else belongs to an owner that would
    /// still have as many as this one.
    ///
    /// - Returns: the view's id; nil if no slot is available.
    func pin(_ view: EngineView, for owner: Owner, now: NodeInstant) -> UInt64? {
        let view = view.withoutHistory
        // The evicted view is freed only after the lock is released.
        var evicted: Pinned?
        defer { withExtendedLifetime(evicted) {} }
        return state.withLock { state in
            let isScan = owner != .listings
            let rivals = state.views(ofScans: isScan)
            let limit = isScan ? state.limits.scans : state.limits.listings
            if !isScan, let id = rivals.first(where: { $0.value.view.sharesStorage(with: view) })?.key {
                state.pinned[id]?.readers += 1
                state.pinned[id]?.usedAt = now
                return id
            }
            if rivals.count >= limit {
                func count(of owner: Owner) -> Int { rivals.count { $0.value.owner == owner } }
                let idle = rivals.first { $0.value.isIdle(at: now) }
                let ofLargerOwner = rivals.first { count(of: $0.value.owner) > count(of: owner) + 1 }
                guard let victim = idle ?? ofLargerOwner else { return nil }
                evicted = state.pinned.removeValue(forKey: victim.key)
            }
            let id = UInt64.random(in: 1 ... .max, using: &state.random)
            state.pinned[id] = Pinned(view: view, owner: owner, usedAt: now)
            return id
        }
    }

    func view(_ id: UInt64) -> (view: EngineView, owner: Owner)? {
        state.withLock { $0.pinned[id].map { ($0.view, $0.owner) } }
    }

    /// Records that a page was read.
    ///
    /// - Returns: whether the view is still pinned.
    func didRead(_ id: UInt64, isLastPage: Bool, now: NodeInstant) -> Bool {
        state.withLock { state in
            guard let pinned = state.pinned[id] else { return false }
            // A scan has one reader, who may repeat any page.
            var readers = pinned.isScan ? 1 : pinned.readers
            if isLastPage { readers -= 1 }
            state.pinned[id]?.readers = readers
            state.pinned[id]?.usedAt = now
            return true
        }
    }

    /// Releases unused views, and sets the limits. In a shortage scans get no view, and listings one while reading.
    /// A finished scan keeps its view, in case its client retries. Call this on a thread that may block.
    func release(unusedSince oldest: NodeInstant, isDiskFull: Bool, isRunning: Bool, _ engine: Engine, now: NodeInstant)
    {
        // This copy keeps the released views alive until the lock is no longer held.
        let before = state.withLock(\.pinned)
        let isShortForScans = isDiskFull || engine.pressure == .stall || !isRunning
        let isShortForListings = isDiskFull || engine.isShortOfMemory(because: before.values.map(\.view))
        state.withLock { state in
            state.limits.scans = isShortForScans ? 0 : Self.fullLimits.scans
            state.limits.listings = isShortForListings ? 1 : Self.fullLimits.listings
            state.pinned = state.pinned.filter { _, pinned in
                // `oldest` stays at the start until the node has run for the length of the timeout.
                let hasTimedOut = pinned.usedAt <= oldest && oldest != .start
                if !isRunning || hasTimedOut { return false }
                if pinned.isScan { return !isShortForScans }
                return isShortForListings ? !pinned.isIdle(at: now) : pinned.readers > 0
            }
            for (id, _) in state.views(ofScans: false).dropLast(state.limits.listings) { state.pinned[id] = nil }
        }
        withExtendedLifetime(before) {}
    }

    /// Whether to start a job that calls ``fit(into:)``. Only one runs at a time, because jobs would pile up behind a
    /// stalled disk.
    func beginFitting() -> Bool {
        state.withLock { state in
            guard state.pinned.count > 1, !state.isFitting else { return false }
            state.isFitting = true
            return true
        }
    }

    /// Releases finished views, then the least recently used, until the rest fit in the engine's memtable budget. One
    /// scan and one listing keep theirs, or a long one could never finish under concurrent writes. Call this on a
    /// thread that may block.
    func fit(into engine: Engine) {
        let before = state.withLock { $0 }
        var kept = before.pinned
        let scans = before.views(ofScans: true)
        let listings = before.views(ofScans: false)
        let scansInUse = scans.filter { $0.value.readers > 0 }
        let listingsInUse = listings.filter { $0.value.readers > 0 }
        let evictable = Array(scansInUse.dropLast()) + Array(listingsInUse.dropLast())
        let finished = (scans + listings).filter { $0.value.readers <= 0 }
        for (id, _) in finished + evictable.sorted(by: Self.wasUsedEarlier) {
            guard engine.isShortOfMemory(because: kept.values.map(\.view)) else { break }
            kept[id] = nil
        }
        state.withLock { state in
            for (id, pinned) in before.pinned where kept[id] == nil {
                // A new listing may have joined a finished one meanwhile.
                let readersNow = state.pinned[id]?.readers ?? 0
                if pinned.readers <= 0, readersNow > 0 { continue }
                state.pinned[id] = nil
                // Otherwise each new listing would end an older one.
                if !pinned.isScan, pinned.readers > 0 { state.limits.listings = 1 }
            }
            state.isFitting = false
        }
        withExtendedLifetime(before) {}
    }
}
