import NIOCore
import VikNode
import VikPlatform
import VikRecovery
import VikStorage
import VikTestSupport
import VikWire

/// Does with a store what a node would do: it opens it, applies its log, reads everything, and merges its tables.
enum StoreExercise {
    static let logDirectory: String = "/wal"
    static let tableDirectory: String = "/tables"
    static let logOptions = LogOptions(segmentBytes: 4_096)
    /// Small, because every input gets an engine of its own.
    static let engineOptions: EngineOptions = {
        var options = EngineOptions()
        options.memtableMaxBytes = EngineOptions.minMemtableBytes
        options.blockCacheBytes = 1 << 20
        options.history = HistoryOptions()
        return options
    }()

    static func passesCheck(_ store: MemoryFileSystem) throws(StorageError) -> Bool {
        let directories = StoreDirectories(log: logDirectory, tables: tableDirectory)
        return try StoreCheck.run(directories, fileSystem: store) { _ in }.isOK
    }

    /// Whether the error is about the structure of a file. `vikdb check` does not apply entries, or compare
    /// cluster records with each other.
    static func isDamagedFile(_ error: StorageError) -> Bool {
        guard case .corrupt(let path, _, _) = error else { return false }
        return path.hasPrefix(logDirectory) || path.hasPrefix(tableDirectory + "/")
    }

    static func run(_ store: MemoryFileSystem) throws(StorageError) {
        let node = try RecoveredNode.open(
            logDirectory: logDirectory, tableDirectory: tableDirectory, fileSystem: store, logOptions: logOptions,
            engineOptions: engineOptions)
        var next: LogIndex = node.state.baseIndex + 1
        while next <= node.state.lastIndex {
            let entries: [Entry] = try node.log.read(from: next, through: node.state.lastIndex, maxBytes: 4_096)
            for entry in entries where entry.index > node.engine.appliedIndex { _ = try node.engine.apply([entry]) }
            next += entries.count
        }
        try readEverything(in: node.engine)
        node.engine.requestMerge()
        while let job = node.engine.takeBackgroundJob() { try job.run() }
        try readEverything(in: node.engine)
    }

    private static func readEverything(in engine: Engine) throws(StorageError) {
        let view: EngineView = engine.view()
        _ = try view.stateHash()
        var range = RangeQuery(start: [], end: [], limit: 1_000, maxBytes: 1 << 20)
        for item in try view.page(range).items.prefix(8) { _ = try view.execute(.get(key: item.key)) }
        // A damaged history table is no reason to stop a node, so `vikdb check` only notes it.
        let past: RangePage? = try? view.page(range, at: engine.oldestIndex(in: view))
        guard past != nil, engine.takeHistoryDamage().isEmpty else {
            throw .incompatible(path: tableDirectory, reason: "its history is damaged")
        }
        range.isDescending = true
        _ = try view.page(range)
        _ = try view.execute(.leases(from: 0, limit: 100))
        _ = try view.execute(.tokens(from: "", limit: 100))
        _ = try engine.historyExtent(in: view)
    }
}
