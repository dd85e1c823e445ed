import VikWire

/// The cluster as an archiver sees it. Calls block, may come from several threads, and try each node.
package protocol ArchiveSource: Sendable {
    /// Reads committed entries, as ``/VikWire/Query/log(after:)`` does. A page that reaches `newest` is linearizable.
    ///
    /// - Returns: the page, and the node's last entry; nil if no node has those entries any more.
    func entries(after index: LogIndex?) throws(ArchiveError) -> (page: EntryRun, newest: LogIndex)?
    /// Begins a backup of the current state.
    func backup() throws(ArchiveError) -> ArchiveStorage.Bytes
    /// The highest index that the cluster has on record; nil if it has none.
    func archivedIndex() throws(ArchiveError) -> LogIndex?
    func send(_ report: ArchiveReport) throws(ArchiveError)
    func withdrawReports(of cluster: ClusterID) throws(ArchiveError)
}
