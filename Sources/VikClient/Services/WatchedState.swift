#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// The keys that a watch covers, as of its last complete state. A plain value.
package struct WatchedState: Sendable {
    /// The most bytes of keys and values.
    private static let maxBytes: Int = 256 << 20

    private struct Keys {
        private(set) var entries: [VikBytes: VikClient.Entry] = [:]
        private(set) var bytes: Int = 0

        /// - Parameter entry: nil to remove the key.
        mutating func set(_ key: VikBytes, to entry: VikClient.Entry?) {
            if let old = entries[key] { bytes -= key.data.count + old.value.data.count }
            if let entry { bytes += key.data.count + entry.value.data.count }
            entries[key] = entry
        }
    }

    private var complete = Keys()
    /// A state that is still arriving. Until it is whole, the one before stays in use.
    private var arriving: Keys?
    /// Of the last change or reload that the complete state includes.
    package private(set) var position = VikClient.Position(version: 0)

    package init() {}

    package var entries: [VikBytes: VikClient.Entry] { complete.entries }

    /// Applies the next event of a watch that began with its initial state.
    ///
    /// - Returns: whether the complete state may have changed.
    /// - Throws: ``VikError/Code/tooLarge`` beyond ``maxBytes``.
    package mutating func apply(_ event: VikClient.Event) throws(VikError) -> Bool {
        var isChanged = false
        switch event {
        case .progress: break
        case .reset: arriving = Keys()
        case .item(let entry): arriving?.set(entry.key, to: entry)
        case .synced(let position):
            if let whole = arriving.take() { complete = whole }
            self.position = position
            isChanged = true
        case .changes(let changes, let position):
            for change in changes { complete.set(change.key, to: change.entry) }
            self.position = position
            isChanged = true
        }
        let newestBytes = arriving?.bytes ?? complete.bytes
        guard newestBytes <= Self.maxBytes else {
            throw VikError(
                .tooLarge,
                "the keys and values exceed \(Self.maxBytes >> 20) MiB: watch a longer prefix, or single changes")
        }
        return isChanged
    }
}

extension VikClient.Change {
    fileprivate var entry: VikClient.Entry? {
        guard kind == .put else { return nil }
        // A watch of keys only has puts without values.
        var entry = VikClient.Entry(key: key, value: value ?? "", version: version, expiresIn: expiresIn, lease: lease)
        entry.history = history
        return entry
    }
}
