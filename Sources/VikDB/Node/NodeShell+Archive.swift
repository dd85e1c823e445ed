/// Watches how far the cluster's archive is behind.
extension NodeShell {
    /// Called once per round of housekeeping.
    func monitorArchive() {
        guard phase == .running, !installation.isReplacing,
            let (archived, searched) = archive.update(archived: lanes.engine.archivedIndex, applied: applied)
        else { return }
        lanes.run(.fetch) { [lanes] () throws(StorageError) in
            .archiveScan(try ArchiveScan(lanes.engine, lanes.log, archived: archived, after: searched))
        }
    }
}
