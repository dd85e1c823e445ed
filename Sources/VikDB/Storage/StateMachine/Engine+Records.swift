import NIOCore
import Synchronization
import VikPlatform
import VikWire

/// The cluster records that are also kept in memory.
extension Engine {
    package var tokens: TokenRegistry { stateMachine.tokens }
    package var cutoffs: HistoryCutoffRegistry { stateMachine.cutoffs }

    /// The last entry that changed the tokens or forgot history. Safe on any thread.
    package var lastAccessChange: LogIndex { max(tokens.version, published.withLock { $0.history.forgottenAt }) }

    /// Seals the active memtable if it has the ``lastAccessChange``, unless another is waiting to be flushed. A
    /// restarted node goes by its tables until it has replayed its log.
    package func requestFlushOfAccessChanges() {
        writer.withLock { writer in
            guard lastAccessChange > writer.sealedIndex, writer.failure == nil,
                published.withLock({ $0.state.sealed.isEmpty })
            else { return }
            seal(&writer, capacity: options.memtableMaxBytes)
        }
    }

    /// Loads the records that requests depend on, after the tables were opened or replaced.
    func loadRecords(from view: EngineView) throws(StorageError) {
        tokens.replace(with: try view.tokenTable())
        try loadHistoryState(from: view)
        try loadArchiveRecord(from: view)
    }

    /// Loads the records that metrics report. Errors are ignored: a damaged table is reported by the next read that
    /// depends on it.
    func loadRecordsForMetrics(_ writer: inout Writer) {
        let view = view()
        writer.stateMachine.clock = try? view.clock()
        writer.stateMachine.memory = (try? view.idempotencyMemory()) ?? IdempotencyMemory()
        writer.stateMachine.hasNews = true
        stateMachine.publishRecords(&writer.stateMachine)
    }

    private func loadHistoryState(from view: EngineView) throws(StorageError) {
        var timeline = try HistoryTimeline(view)
        let lastLabel = try timeline.lastLabel()?.index ?? 0
        let configuration = try view.get(.system, ClusterRecord.configuration.key)
        cutoffs.replace(with: try view.historyCutoffs())
        var labelledTimes: [LogIndex: UnixTime] = [:]
        for table in view.state.version.metadata.history {
            var label = try timeline.label(of: table.until)
            // If its label was pruned, the entry is at least as old as the oldest one.
            if label == nil { label = try timeline.firstLabel(after: table.until) }
            labelledTimes[table.until] = label?.time
        }
        published.withLock { published in
            published.history.lastLabel = lastLabel
            published.history.labelledTimes = labelledTimes
        }
        if let configuration { noteConfiguration(ByteBuffer(bytes: configuration.bytes)) }
    }
}
