import NIOCore
import Synchronization
import VikPlatform
import VikWire

/// The cluster records that are also kept in memory.
extension StateMachine {
    /// Loads the records that requests depend on, after the tables were opened or replaced.
    func loadRecords(from view: EngineView, of engine: Engine) throws(StorageError) {
        tokens.replace(with: try view.tokenTable())
        try loadHistoryState(from: view, of: engine)
        try loadArchiveRecord(from: view)
    }

    /// Loads the records that metrics report. Errors are ignored: a damaged table is reported by the next read that
    /// depends on it.
    func loadRecordsForMetrics(of engine: Engine, _ writer: inout Writer) {
        let view = engine.view()
        writer.stateMachine.clock = try? view.clock()
        writer.stateMachine.memory = (try? view.idempotencyMemory()) ?? IdempotencyMemory()
        writer.stateMachine.hasNews = true
        publishRecords(&writer.stateMachine)
    }

    private func loadHistoryState(from view: EngineView, of engine: Engine) throws(StorageError) {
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
        engine.published.withLock { published in
            published.history.lastLabel = lastLabel
            published.history.labelledTimes = labelledTimes
        }
        if let configuration { enableHistory(ifAllowedBy: ByteBuffer(bytes: configuration.bytes), in: engine) }
    }
}
