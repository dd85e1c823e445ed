import NIOCore
import VikWire

/// Reads key changes from the log for watchers.
extension NodeLanes {
    /// The changes made by the applied entries after `index`. May block.
    ///
    /// - Parameter maxBytes: an approximate limit; at least one entry is read.
    /// - Returns: nil if the log no longer has the entries, or the node has not reached `index`.
    func changes(after index: LogIndex, maxBytes: Int) throws(StorageError) -> ChangeBatch? {
        let view = engine.view()
        guard index < view.index else { return index == view.index ? ChangeBatch(through: index) : nil }
        let entries = try log.read(from: index + 1, through: view.index, maxBytes: maxBytes)
        guard let last = entries.last else { return nil }
        var batch = ChangeBatch(through: last.index)
        for entry in entries {
            let changes = try engine.changes(of: entry, view)
            if !changes.isEmpty { batch.entries.append(ChangeBatch.Entry(index: entry.index, changes: changes)) }
        }
        // A transaction's effects are discarded with its entry, which may have happened in the meantime. Also, a
        // snapshot installation may have replaced the tables but not yet the log, whose tail was never committed.
        return max(log.base.index, engine.installedIndex) <= index ? batch : nil
    }
}
