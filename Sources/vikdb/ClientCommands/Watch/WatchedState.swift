import FoundationEssentials
import VikClient

/// The keys that a watch covers, as of its last complete state. A plain value.
struct WatchedState: Sendable {
    /// The most bytes of keys and values. A command gets all of them each time.
    static let maxBytes: Int = 256 << 20

    private struct Keys {
        private(set) var values: [Data: Data] = [:]
        private(set) var bytes: Int = 0

        /// - Parameter value: nil to remove the key.
        mutating func set(_ key: Data, to value: Data?) {
            if let old = values[key] { bytes -= key.count + old.count }
            if let value { bytes += key.count + value.count }
            values[key] = value
        }
    }

    private var complete = Keys()
    /// A state that is still arriving. Until it is whole, the one before stays in use.
    private var arriving: Keys?
    /// The last log entry that the complete state includes.
    private(set) var version: UInt64 = 0

    var values: [Data: Data] { complete.values }

    /// Applies the next event of a watch that began with its initial state.
    ///
    /// - Returns: whether the complete state may have changed.
    /// - Throws: ``CommandFailure`` beyond ``maxBytes``.
    mutating func apply(_ event: VikClient.Event) throws(CommandFailure) -> Bool {
        var isChanged = false
        switch event {
        case .progress: break
        case .reset: arriving = Keys()
        case .item(let entry): arriving?.set(entry.key.data, to: entry.value.data)
        case .synced(let position):
            if let whole = arriving.take() { complete = whole }
            version = position.version
            isChanged = true
        case .changes(let changes, let position):
            for change in changes {
                // A watch of keys only has puts without values.
                let value = change.value?.data ?? Data()
                complete.set(change.key.data, to: change.kind == .put ? value : nil)
            }
            version = position.version
            isChanged = true
        }
        let newestBytes = arriving?.bytes ?? complete.bytes
        guard newestBytes <= Self.maxBytes else {
            throw CommandFailure(
                "the keys and values exceed \(Self.maxBytes >> 20) MiB, the limit of -state: watch a longer prefix, or "
                    + "single changes", status: ClusterStatus.rejected)
        }
        return isChanged
    }
}
