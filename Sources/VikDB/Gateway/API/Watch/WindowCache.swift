import VikPlatform
import VikWire

/// The windows that were read most recently, for watchers whose sockets were busy then. A watcher never retains a
/// window, so one that has stopped reading costs no memory here: it reads the log again when it continues.
struct WindowCache {
    private static let maxCount = 64
    /// A window of this size takes a watcher many parts, so a stream of small ones must not displace it.
    private static let largeBytes = 1 << 20

    private let maxBytes: Int
    /// The most recently used is last.
    private var entries: [(window: ChangeWindow, owner: UInt64?, usedAt: GatewayInstant)] = []
    private(set) var bytes = 0

    /// - Parameter maxBytes: the newest window is kept even if it is larger.
    init(maxBytes: Int) {
        self.maxBytes = maxBytes
    }

    /// - Parameter owner: the only watcher that may use the window; nil for all.
    mutating func insert(_ window: ChangeWindow, for owner: UInt64? = nil, at now: GatewayInstant) {
        entries.append((window, owner, now))
        bytes += window.bytes
        if entries.count > Self.maxCount {
            let oldestSmall = entries.firstIndex { $0.window.bytes < Self.largeBytes }
            evict(at: oldestSmall ?? 0)
        }
        while bytes > maxBytes, entries.count > 1 { evict(at: 0) }
    }

    /// Returns a window that continues after `position`, preferably the watcher's own, and marks it as used.
    mutating func window(after position: LogIndex, for watcher: UInt64? = nil, at now: GatewayInstant) -> ChangeWindow?
    {
        func newestSlot(of owner: UInt64?) -> Int? {
            entries.lastIndex { $0.owner == owner && $0.window.continues(position) }
        }
        let ownSlot = watcher == nil ? nil : newestSlot(of: watcher)
        guard let slot = ownSlot ?? newestSlot(of: nil) else { return nil }
        let entry = entries.remove(at: slot)
        entries.append((entry.window, entry.owner, now))
        return entry.window
    }

    mutating func evict(unusedSince tick: GatewayInstant) {
        while let oldest = entries.first, oldest.usedAt < tick { evict(at: 0) }
    }

    private mutating func evict(at position: Int) {
        bytes -= entries.remove(at: position).window.bytes
    }
}
