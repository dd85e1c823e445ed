import Synchronization
import VikPlatform
import VikWire

/// Runs queries about earlier states on the history tables that are intact. Safe on any thread, and may block.
extension Engine {
    /// - Parameters:
    ///   - floor: earlier states count as gone for this query.
    ///   - isStale: whether the view may lack acknowledged writes.
    /// - Throws: ``StorageError`` if a live table cannot be read. A history table that keeps failing is dropped.
    package func execute(_ query: HistoryQuery, in view: EngineView, floor: LogIndex = 0, isStale: Bool = false)
        throws(StorageError) -> HistoryResult
    {
        do throws(StorageError) {
            let oldestAllowed = max(oldestIndex(in: view), floor)
            let wallTime = published.withLock { $0.history.wallTime }
            // The view's own state can always be read, whatever the floor.
            let result: HistoryResult = try stateMachine.read(
                query, in: view, oldest: min(view.index, oldestAllowed), isStale: isStale, now: wallTime)
            published.withLock { $0.history.noteSuccess() }
            return result
        } catch {
            guard let table = historyTable(causing: error, in: view) else { throw error }
            // Even a wrong checksum may come from one bad read of an intact file.
            let hasLastedTooLong = published.withLock { $0.history.noteFailure(error) }
            guard hasLastedTooLong else { return .unreadable(error) }
            noteDamage(error, to: table)
            // The oldest state has moved past that table, so the retry does not read it.
            return try execute(query, in: view, floor: floor, isStale: isStale)
        }
    }

    package func historyExtent(in view: EngineView) throws(StorageError) -> HistoryExtent {
        try StateMachine.historyExtent(in: view, oldest: oldestIndex(in: view))
    }
}
