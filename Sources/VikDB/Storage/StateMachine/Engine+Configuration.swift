import NIOCore
import Synchronization
import VikPlatform
import VikWire

/// The record of the cluster's configuration.
extension Engine {
    /// The payload and the index of the last configuration entry applied; nil if there was none.
    ///
    /// - Throws: ``StorageError`` if a table cannot be read or is damaged.
    package func storedConfiguration() throws(StorageError) -> StoredValue? {
        try view().get(.system, ClusterRecord.configuration.key)
    }

    /// Turns the data into the state of a new cluster that continues after `position`. This is a single manifest edit,
    /// so a crash leaves either the old state or the new one. The log must then be reset to follow `position`.
    ///
    /// No node may be running on the store, and all applied entries must have been flushed.
    ///
    /// - Parameter configuration: the payload of the new cluster's configuration.
    /// - Throws: ``StorageError`` if a file cannot be written. The store must then be reopened.
    package func beginAnew(after position: FlushedPosition, configuration: ByteBuffer) throws(StorageError) {
        precondition(flushed.index == appliedIndex, "unflushed entries would be lost")
        // No archive has anything of the new cluster yet.
        let removed: [[UInt8]] = archive == nil ? [] : [ClusterRecord.archivedIndex.key]
        try replaceState(at: position) { maintenance throws(StorageError) in
            try maintenance.beginAnew(
                after: position, setting: ClusterRecord.configuration.key, to: configuration, removing: removed)
        }
    }

    func noteConfiguration(_ payload: ByteBuffer) {
        guard let level = try? Configuration(from: payload).level, level >= .history else { return }
        published.withLock { $0.history.isEnabled = true }
    }
}
