import VikPlatform
import VikWire

/// Reads the cluster's records about its history.
extension EngineView {
    func historyCutoffs() throws(StorageError) -> HistoryCutoffs {
        guard let stored = try get(.system, ClusterRecord.historyCutoffs.key) else { return HistoryCutoffs() }
        guard let cutoffs = HistoryCutoffs(stored.bytes) else { throw .damagedRecord("the forgotten history") }
        return cutoffs
    }

    /// The numbers of the time labels.
    func labelRange() throws(StorageError) -> Range<UInt64> {
        guard let stored = try get(.system, ClusterRecord.labelRange.key) else { return 0..<0 }
        guard let range = TimeLabel.range(stored.bytes) else { throw .damagedRecord("the time labels") }
        return range
    }

    /// Nil if there has only been one run of labels.
    func labelRuns() throws(StorageError) -> [RunStart]? {
        guard let stored = try get(.system, ClusterRecord.labelRuns.key) else { return nil }
        guard let starts = RunStart.list(in: stored.bytes) else { throw .damagedRecord("the runs of time labels") }
        return starts
    }

    func nameOfDeletedToken(_ id: TokenID) throws(StorageError) -> String? {
        try get(.system, ClusterRecord.deletedToken(id).key).map { String(decoding: $0.bytes, as: UTF8.self) }
    }
}
