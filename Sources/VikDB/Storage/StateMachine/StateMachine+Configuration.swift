import NIOCore
import VikPlatform
import VikWire

/// The record of the cluster's configuration.
extension StateMachine {
    static func enablesHistory(_ configuration: ByteBuffer) -> Bool {
        guard let level = try? Configuration(from: configuration).level else { return false }
        return level >= .history
    }

    func level(in view: EngineView) throws(StorageError) -> Level {
        // Every log of a node begins with a configuration (invariant 7).
        guard let stored = try view.storedConfiguration() else { return .newest }
        do throws(WireError) {
            return try Configuration(from: ByteBuffer(bytes: stored.bytes)).level
        } catch {
            throw .incompatible(path: directory, reason: "the stored configuration cannot be read: \(error)")
        }
    }
}

extension EngineView {
    /// The payload and the index of the last configuration entry applied; nil if there was none.
    ///
    /// - Throws: ``StorageError`` if a table cannot be read or is damaged.
    package func storedConfiguration() throws(StorageError) -> StoredValue? {
        try get(.system, ClusterRecord.configuration.key)
    }
}
