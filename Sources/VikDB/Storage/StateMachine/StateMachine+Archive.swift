import Synchronization
import VikPlatform
import VikWire

/// How far the cluster's archive reaches.
extension StateMachine {
    /// Nil unless an archiver has reported. Safe on any thread.
    package var archive: ArchiveRecord? { published.withLock { $0.archive } }

    func recordArchiveReport(_ command: ArchiveCommand, in view: EngineView, _ state: inout ApplyState)
        throws(StorageError) -> EntryUpdate
    {
        var evaluation = try beginEvaluation(in: view, &state)
        var record = archive
        switch command {
        case .archived(let through, let backup):
            record = record ?? ArchiveRecord()
            record?.add(through: through, backup, in: evaluation.index)
        case .withdrawn: if record != nil { record = ArchiveRecord() }
        case .stopMonitoring: record = nil
        }
        evaluation.set(.archivedIndex, record?.bytes)
        published.withLock { [record] in $0.archive = record }
        return EntryUpdate(evaluation, result: .applied(operations: 0))
    }

    /// Called after the tables were opened or replaced.
    func loadArchiveRecord(from view: EngineView) throws(StorageError) {
        let stored = try view.get(.system, ClusterRecord.archivedIndex.key)
        let record = stored.flatMap { ArchiveRecord($0.bytes) }
        guard stored == nil || record != nil else { throw .damagedRecord("the archived index") }
        published.withLock { $0.archive = record }
    }
}
