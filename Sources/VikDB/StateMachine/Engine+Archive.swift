import NIOCore
import Synchronization
import VikWire

/// How far the cluster's archive reaches. It is replicated, so that every node notices an archiver that has stopped,
/// also after a restart.
extension Engine {
    /// Nil unless an archiver has reported. Safe on any thread.
    package var archivedIndex: LogIndex? { published.withLock { $0.archivedIndex } }

    func apply(_ command: ArchiveCommand, at index: LogIndex, _ writer: inout Writer) throws(StorageError) {
        let archived: LogIndex? =
            switch command {
            // Reports may be repeated, and several archivers may overtake each other.
            case .archived(let through): max(archivedIndex ?? 0, min(through, index))
            case .stopMonitoring: nil
            }
        var evaluation = try evaluation(at: index, try clock(&writer), &writer)
        evaluation.set(.archivedIndex, archived.map { [UInt8](bigEndian: $0.rawValue) })
        write(evaluation, nil, &writer)
        published.withLock { $0.archivedIndex = archived }
    }

    /// Called after the tables were opened or replaced.
    func loadArchivedIndex(from view: EngineView) throws(StorageError) {
        let stored = try view.get(.system, ClusterRecord.archivedIndex.key)
        let index = stored.flatMap { LogIndex(record: $0.bytes) }
        guard stored == nil || index != nil else { throw .damagedRecord("the archived index") }
        published.withLock { $0.archivedIndex = index }
    }
}

extension LogIndex {
    package init?(record bytes: some Collection<UInt8>) {
        guard bytes.count == 8, let index: UInt64 = ByteBuffer(bytes: bytes).getInteger(at: 0),
            index <= WireLimits.maxIndex.rawValue
        else { return nil }
        self.init(rawValue: index)
    }
}
