import NIOCore
import Synchronization
import VikPlatform
import VikWire

/// The record of the cluster's configuration.
extension StateMachine {
    func storeConfiguration(_ payload: ByteBuffer, at index: LogIndex, in engine: Engine, _ writer: inout Writer) {
        writer.stateMachine.level = nil
        enableHistory(ifAllowedBy: payload, in: engine)
        let key = Self.configurationKey
        engine.makeRoom(payloadBytes: key.count + payload.readableBytes, operations: 1, &writer)
        key.span.withUnsafeBytes { key in
            payload.withUnsafeReadableBytes { value in
                writer.memtable.insert(.system, key, value, index: index, ordinal: 0)
            }
        }
    }

    func enableHistory(ifAllowedBy configuration: ByteBuffer, in engine: Engine) {
        guard let level = try? Configuration(from: configuration).level, level >= .history else { return }
        engine.published.withLock { $0.history.isEnabled = true }
    }

    func level(in state: ReadState, before index: LogIndex) throws(StorageError) -> Level {
        let target = SearchKey(.system, ClusterRecord.configuration.key, bound: index - 1)
        // Every log of a node begins with a configuration (invariant 7).
        guard let stored = try state.find(target) else { return .newest }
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
