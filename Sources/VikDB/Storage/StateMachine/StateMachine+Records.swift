import NIOCore
import VikPlatform
import VikWire

/// The cluster records that are also kept in memory.
extension StateMachine {
    /// What the engine's history must know about the stored records.
    struct StoredHistory {
        let isEnabled: Bool
        let lastLabel: LogIndex
        /// The time at the end of each history table, by its last index.
        let labelledTimes: [LogIndex: UnixTime]
    }

    /// Loads the records that requests depend on, after the tables were opened or replaced.
    func loadRecords(from view: EngineView) throws(StorageError) -> StoredHistory {
        tokens.replace(with: try view.tokenTable())
        let history = try loadHistoryState(from: view)
        try loadArchiveRecord(from: view)
        return history
    }

    /// Loads the records that metrics report. Errors are ignored: a damaged table is reported by the next read that
    /// depends on it.
    func loadRecordsForMetrics(from view: EngineView, _ state: inout ApplyState) {
        state.clock = try? view.clock()
        state.memory = (try? view.memory(of: .keys)) ?? IdempotencyMemory()
        state.slots = (try? view.memory(of: .slots))?.count ?? 0
        state.hasNews = true
        publishRecords(&state)
    }

    private func loadHistoryState(from view: EngineView) throws(StorageError) -> StoredHistory {
        var timeline = try HistoryTimeline(view)
        let lastLabel = try timeline.lastLabel()?.index ?? 0
        let configuration = try view.storedConfiguration()
        cutoffs.replace(with: try view.historyCutoffs())
        var labelledTimes: [LogIndex: UnixTime] = [:]
        for table in view.state.version.metadata.history {
            var label = try timeline.label(of: table.until)
            // If its label was pruned, the entry is at least as old as the oldest one.
            if label == nil { label = try timeline.firstLabel(after: table.until) }
            labelledTimes[table.until] = label?.time
        }
        let isEnabled = configuration.map { Self.enablesHistory(ByteBuffer(bytes: $0.bytes)) } ?? false
        return StoredHistory(isEnabled: isEnabled, lastLabel: lastLabel, labelledTimes: labelledTimes)
    }
}
