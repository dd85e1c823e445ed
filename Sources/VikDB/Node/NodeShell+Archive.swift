import VikPlatform
import VikStorage
import VikWire

/// Watches how far the cluster's archive is behind.
extension NodeShell {
    /// Called once per round of housekeeping, before the log is compacted.
    func monitorArchive() {
        if let index = reads.takeLowestLogRequest() { archive.noteRequest(after: index, at: now) }
        guard phase == .running, !installation.isReplacing else { return }
        guard let (archived, searched) = archive.update(lanes.engine.stateMachine.archive, applied: applied) else {
            return
        }
        lanes.runRead(.fetch) { [lanes] () throws(StorageError) in
            .job(.archiveScan(try ArchiveScan(lanes.engine, lanes.log, archived: archived, after: searched)))
        } onError: { _ in
            .job(.archiveScan(ArchiveScan(archived: archived, unreadableAfter: searched)))
        }
    }

    /// The last entry that no responsive archiver needs. The log stops waiting a little below its size limit, at which
    /// it would stop waiting for followers too.
    var lastUnneededByArchivers: LogIndex? {
        let maxBytes = options.logRetentionMaxBytes - options.logRetentionMaxBytes / 8
        let floor = lanes.log.firstIndex(keepingBytes: Int(clamping: maxBytes)).rewound(by: 1)
        return archive.lastUnneeded(notBefore: max(floor, lanes.log.base.index), at: now)
    }
}
