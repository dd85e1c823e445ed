import Synchronization
import VikPlatform
import VikWire

/// How far the cluster's archive reaches.
extension StateMachine {
    /// Nil unless an archiver has reported. Safe on any thread.
    package var archive: ArchiveRecord? { published.withLock { $0.archive } }

    func applyArchiveCommand(_ command: ArchiveCommand, at index: LogIndex, in engine: Engine, _ writer: inout Writer)
        throws(StorageError)
    {
        var record = archive
        switch command {
        case .archived(let through, let backup):
            record = record ?? ArchiveRecord()
            record?.add(through: through, backup, in: index)
        case .withdrawn: if record != nil { record = ArchiveRecord() }
        case .stopMonitoring: record = nil
        }
        var evaluation = try beginEvaluation(at: index, in: engine, &writer)
        evaluation.set(.archivedIndex, record?.bytes)
        write(evaluation, nil, in: engine, &writer)
        published.withLock { [record] in $0.archive = record }
    }

    /// Called after the tables were opened or replaced.
    func loadArchiveRecord(from view: EngineView) throws(StorageError) {
        let stored = try view.get(.system, ClusterRecord.archivedIndex.key)
        let record = stored.flatMap { ArchiveRecord($0.bytes) }
        guard stored == nil || record != nil else { throw .damagedRecord("the archived index") }
        published.withLock { $0.archive = record }
    }
}
