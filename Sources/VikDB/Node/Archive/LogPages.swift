import NIOCore
import VikPlatform
import VikService
import VikStorage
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
        // The page begins after this entry, whose term and checksum let the archiver check that it continues its log.
        let index = min(requested ?? .max, view.index)
        var previous: Entry?
        if index > 0 { previous = try log.read(from: index, through: index, maxBytes: 0).first }
        var entries: [Entry] = []
        if index < view.index { entries = try log.read(from: index + 1, through: view.index, maxBytes: Self.pageBytes) }
        // Checked after reading. A snapshot replaces the tables before the log, whose tail was never committed.
        let base = log.base
        guard engine.installedIndex <= base.index else { return .notServed(.notReady("it is installing a snapshot")) }
        // Of the entry at its base, the log knows only the term. Before the base it knows nothing.
        let knownTerm: Term? = base.index == index ? base.term : previous?.term
        guard base.index <= index, let term = knownTerm else { return .served(.log(nil), index: view.index) }
        var run = EntryRun(
            clusterID: clusterID, after: LogPlace(term: term, index: index),
            checksum: base.index < index ? previous?.checksum : nil)
        for entry in entries { run.append(entry) }
        return .served(.log(run), index: view.index)
    }
}
