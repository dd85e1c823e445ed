import NIOCore
import VikNode
import VikPlatform
import VikStorage
import VikStoreTools
import VikTestSupport
import VikWire

/// Does with a store what a node would do: it opens it, applies its log and further entries, reads everything,
/// takes snapshots, and merges its tables.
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
        return try StoreInspection.run(directories, fileSystem: store) { _ in }.isOK
    }

    /// The parts of an error's text that name what neither `vikdb check` nor a backup's verification looks for.
    private static let uncheckedFaults: [String] = [
        // The check does not decode the payloads of entries.
        "in log entry", logDirectory + ": its configuration entry",
        "its history is damaged",
        // These records refer to other records.
        "the record of time label", "the record of the runs of time labels", "the record of an idempotency key",
    ]

    /// Whether a store that has passed its check may fail with this error.
    static func isBeyondChecks(_ error: StorageError) -> Bool {
        uncheckedFaults.contains { error.description.contains($0) }
    }

    static func run(_ store: MemoryFileSystem) throws(StorageError) {
        let node: OpenedNode = try open(store)
        let engine: Engine = node.engine
        for entry in try entries(in: node) where entry.index > engine.appliedIndex { _ = try engine.apply([entry]) }
        // A node rejects a read of a damaged table, and goes on to merge that table.
        let reads = Result { () throws(StorageError) in try readEverything(in: engine) }
        let writes = Result { () throws(StorageError) in
            try applyFurtherEntries(to: engine, term: max(node.state.hardState.term, 1))
        }
        engine.requestMerge()
        while let job = engine.takeBackgroundJob() { try job.run() }
        try reads.get()
        try writes.get()
        try readEverything(in: engine)
    }

    private static func open(_ store: MemoryFileSystem) throws(StorageError) -> OpenedNode {
        try OpenedNode.open(
            logDirectory: logDirectory, tableDirectory: tableDirectory, fileSystem: store, logOptions: logOptions,
            engineOptions: engineOptions)
    }

    private static func entries(in node: OpenedNode) throws(StorageError) -> [Entry] {
        var entries: [Entry] = []
        let first: LogIndex = node.state.baseIndex + 1
        while first + entries.count <= node.state.lastIndex {
            entries += try node.log.read(from: first + entries.count, through: node.state.lastIndex, maxBytes: 4_096)
        }
        return entries
    }

    /// The fixture's entries use many features, and so read the cluster's records. The first entry is the
    /// configuration, which enables those features.
    private static let furtherEntries: Result<[Entry], any Error> = Result {
        try entries(in: try open(try StoreProperties.loadFixture().store)).filter { entry in
            // No cluster goes back to this older form of label once it has used the newer one.
            guard entry.kind == .history, case .label = try HistoryCommand(from: entry.payload) else { return true }
            return false
        }
    }

    private static func applyFurtherEntries(to engine: Engine, term: Term) throws(StorageError) {
        guard let entries = try? furtherEntries.get() else { preconditionFailure("the fixture cannot be read") }
        let range = RangeQuery(start: [], end: [], limit: 100, maxBytes: 1 << 20)
        let operations: [Transaction.Operation] = try engine.view().page(range).items.flatMap { item in
            [.touch(key: item.key, ttl: .seconds(1), version: nil), .put(key: item.key, value: [1], .unlimited)]
        }
        // These come before the other entries, which may replace the keys without reading them.
        let rewrites: [(EntryKind, ByteBuffer)] = operations.map { (.transaction, Transaction(then: [$0]).encoded()) }
        let payloads: [(EntryKind, ByteBuffer)] = entries.map { ($0.kind, $0.payload) }
        for (kind, payload) in payloads.prefix(1) + rewrites + payloads.dropFirst() {
            guard engine.appliedIndex < WireLimits.maxIndex else { return }
            _ = try engine.apply([Entry(index: engine.appliedIndex + 1, term: term, kind: kind, payload: payload)])
        }
    }

    /// A store whose snapshot is rejected can neither supply a new member nor be restored from its backup.
    private static func verifySnapshot(of engine: Engine) throws(StorageError) {
        let reader: SnapshotReader = engine.snapshotReader()
        var records = SnapshotRecords(of: reader.index)
        while let chunk = try reader.next(targetBytes: 1 << 20) {
            let outcome: Result<Void, SnapshotError> = chunk.withUnsafeReadableBytes { bytes in
                Result { () throws(SnapshotError) in try records.forEach(in: bytes) { _, _ in } }
            }
            if case .failure(let error) = outcome { throw .incompatible(path: tableDirectory, reason: "\(error)") }
        }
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
        _ = engine.statistics
        try verifySnapshot(of: engine)
    }
}
