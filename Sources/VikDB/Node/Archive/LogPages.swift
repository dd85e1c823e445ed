import NIOCore
import VikWire

/// Reads committed entries for an archiver.
extension NodeLanes {
    /// A page has at least one entry, which may be larger.
    private static let pageBytes: Int = 1 << 20

    /// Answers ``/VikWire/Query/log(after:)``. May block.
    func logPage(after requested: LogIndex?, in view: EngineView) throws(StorageError) -> ReadOutcome {
        guard let stored = try view.get(.system, ClusterRecord.configuration.key) else {
            return .notServed(.notReady("it has no state yet"))
        }
        guard let clusterID = try? Configuration(from: ByteBuffer(bytes: stored.bytes)).clusterID else {
            throw .damagedRecord("the configuration")
        }
        let index = min(requested ?? .max, view.index)
        let previous = index == 0 ? nil : try log.read(from: index, through: index, maxBytes: 0).first
        let entries =
            index == view.index ? [] : try log.read(from: index + 1, through: view.index, maxBytes: Self.pageBytes)
        // Checked after reading. A snapshot replaces the tables before the log, whose tail was never committed.
        let base = log.base
        guard engine.installedIndex <= base.index else { return .notServed(.notReady("it is installing a snapshot")) }
        guard base.index <= index, let term = base.index == index ? base.term : previous?.term else {
            return .served(.log(nil), index: view.index)
        }
        var run = EntryRun(
            clusterID: clusterID, after: LogPlace(term: term, index: index),
            checksum: base.index < index ? previous?.checksum : nil)
        for entry in entries { run.append(entry) }
        return .served(.log(run), index: view.index)
    }
}
