import Glibc
import NIOCore
import Testing
import VikStorage
import VikTestSupport
import VikWire

/// What an engine should hold: a dictionary of values with their versions.
package struct Model {
    package private(set) var cluster: ClusterModel
    package var configuration: StoredValue?

    package init(_ cluster: ClusterModel = ClusterModel(), configuration: StoredValue? = nil) {
        self.cluster = cluster
        self.configuration = configuration
    }

    /// The values in their stored form.
    package var values: [[UInt8]: StoredValue] { cluster.values }

    /// - Returns: the result of a transaction or lease command.
    @discardableResult
    package mutating func apply(_ entry: Entry) throws -> CommandResult? {
        switch entry.kind {
        case .noOp, .cleanup, .history, .archive: break
        case .configuration:
            configuration = StoredValue(bytes: Array(entry.payload.readableBytesView), version: entry.index)
            cluster.configuration = try? Configuration(from: entry.payload)
        case .command:
            try Command.forEachOperation(in: entry.payload) { _, key, value in
                cluster.values[Array(key)] = value.map { StoredValue(bytes: Array($0), version: entry.index) }
            }
        case .transaction:
            return .decided(cluster.apply(try Transaction(from: entry.payload), at: entry.index), [])
        case .clock: _ = cluster.apply(try ClockEntry(from: entry.payload), in: entry.term)
        case .lease: return try cluster.apply(lease: entry.payload, at: entry.index).result
        case .token: return .token(cluster.apply(try TokenCommand(from: entry.payload), at: entry.index))
        }
        return nil
    }

    package func items(from start: [UInt8], to end: [UInt8]) -> [RangePage.Item] {
        values.filter { !$0.key.lexicographicallyPrecedes(start) }
            .filter { end.isEmpty || $0.key.lexicographicallyPrecedes(end) }
            .map {
                RangePage.Item(
                    key: $0.key, value: $0.value.bytes, version: $0.value.version,
                    metadata: $0.value.relative(to: cluster.time).metadata)
            }
            .sorted { $0.key.lexicographicallyPrecedes($1.key) }
    }
}

/// The log of a node, which outlives the engine that it is applied to.
package struct TestLog {
    package private(set) var entries: [Entry] = []
    package private(set) var model = Model()
    /// The result of each entry that is a transaction or a lease command.
    package private(set) var results: [CommandResult?] = []

    package init() {}

    private var nextIndex: LogIndex { LogIndex(entries.count + 1) }
    /// The term of the next entry.
    package var term: Term { Term(1 + nextIndex.rawValue / 10) }

    package mutating func append(_ payload: ByteBuffer, kind: EntryKind = .command) throws {
        let entry = Entry(index: nextIndex, term: term, kind: kind, payload: payload)
        entries.append(entry)
        results.append(try model.apply(entry))
    }

    package mutating func put(_ key: String, _ value: String) throws {
        try append(Command.put(key: Array(key.utf8), value: Array(value.utf8)))
    }

    package mutating func delete(_ key: String) throws {
        try append(Command.delete(key: Array(key.utf8)))
    }

    /// Deletes every key, in batches.
    package mutating func deleteEverything() throws {
        let keys = model.values.keys.sorted { $0.lexicographicallyPrecedes($1) }
        for start in stride(from: 0, to: keys.count, by: 100) {
            let batch = keys[start..<min(start + 100, keys.count)]
            var command = ByteBuffer()
            Command.writeHeader(operationCount: batch.count, into: &command)
            for key in batch { Command.writeDelete(key: key, into: &command) }
            try append(command)
        }
    }

    /// Applies the entries that `engine` does not have yet.
    package func bringUp(_ engine: Engine) throws {
        _ = try engine.apply(Array(entries[Int(engine.appliedIndex)...]))
    }
}

extension EngineOptions {
    /// Tables and levels so small that a few writes cause flushes and merges on several levels.
    package static var tiny: EngineOptions {
        var options = EngineOptions()
        options.memtableMaxBytes = minMemtableBytes
        options.blockBytes = 128
        options.maxTableBytes = 600
        options.level0MergeTables = 2
        options.level1Bytes = 1_500
        options.levelRatio = 2
        options.mergeSliceBytes = 500
        return options
    }
}

extension Engine {
    /// With small memtables.
    package static func open(
        _ fileSystem: MemoryFileSystem = MemoryFileSystem(), _ change: (inout EngineOptions) -> Void = { _ in }
    ) throws -> Engine {
        var options = EngineOptions()
        options.memtableMaxBytes = EngineOptions.minMemtableBytes
        change(&options)
        return try open(directory: "/db", fileSystem: fileSystem, options: options)
    }

    /// Runs background jobs until there is none.
    package func runJobs() throws {
        while let job = takeBackgroundJob() { try job.run() }
    }

    package func flush() throws {
        requestFlush()
        try runJobs()
    }

    package func get(_ key: String) throws -> String? {
        guard case .value(let value) = try view().execute(.get(key: Array(key.utf8))) else { return nil }
        return value.map { String(decoding: $0.bytes, as: UTF8.self) }
    }
}

extension EngineView {
    /// All pages of a range together.
    package func items(
        from start: [UInt8] = [], to end: [UInt8] = [], limit: Int = 1_000, maxBytes: Int = 1 << 20
    ) throws -> [RangePage.Item] {
        var items: [RangePage.Item] = []
        var next = start
        while true {
            guard
                case .page(let page) = try execute(
                    .range(start: next, end: end, limit: limit, maxBytes: maxBytes))
            else { preconditionFailure("a range is answered by a page") }
            items += page.items
            #expect(page.items.count <= max(1, limit))
            guard let following = page.next else { return items }
            #expect(!following.lexicographicallyPrecedes(next))
            next = following
        }
    }

    package func reverseRange(from start: [UInt8], to end: [UInt8], limit: Int, maxBytes: Int) throws -> RangePage {
        try page(RangeQuery(start: start, end: end, limit: limit, maxBytes: maxBytes, isDescending: true))
    }

    /// The same in descending order.
    package func reversedItems(
        from start: [UInt8] = [], to end: [UInt8] = [], limit: Int = 1_000, maxBytes: Int = 1 << 20
    ) throws -> [RangePage.Item] {
        var items: [RangePage.Item] = []
        var next = end
        while true {
            let page = try reverseRange(from: start, to: next, limit: limit, maxBytes: maxBytes)
            items += page.items
            #expect(page.items.count <= max(1, limit))
            guard let following = page.next else { return items }
            // The rest of the range must shrink, or the pages would never end.
            try #require(next.isEmpty || following.lexicographicallyPrecedes(next))
            next = following
        }
    }
}

/// Fails unless `engine` holds exactly what `model` says.
package func expectEqual(_ engine: Engine, _ model: Model, _ comment: Comment? = nil) throws {
    let view = engine.view()
    let items = try view.items()
    try #require(items == model.items(from: [], to: []), comment)
    let reversed = try view.reversedItems()
    try #require(reversed == items.reversed(), comment)
    for key in model.values.keys {
        let result = try view.execute(.get(key: key))
        try #require(result == .value(model.cluster.told(key)), comment)
    }
    let configuration = try engine.view().storedConfiguration()
    try #require(configuration == model.configuration, comment)
    let access = model.cluster.access
    try #require(
        engine.stateMachine.tokens.policy.mode == access.mode
            && engine.stateMachine.tokens.count == access.tokens.count, comment)
    for (name, holder) in access.tokens {
        try #require(engine.stateMachine.tokens.token(named: name).map(TokenModel.Holder.init) == holder, comment)
    }
}

extension TableBytes {
    /// The format of the table that a cluster at `level` writes after these transactions.
    package static func version(after transactions: [ByteBuffer], at level: Level) throws -> UInt32 {
        let disk = MemoryFileSystem()
        let engine = try Engine.open(disk)
        let member = Member(id: MemberID(rawValue: 1), store: .zero, address: "a:1", nodeName: "a")
        let configuration = Configuration(clusterID: ClusterID(high: 1, low: 1), members: [member], level: level)
        _ = try engine.apply(
            [Entry(index: 1, term: 1, kind: .configuration, payload: configuration.encoded())]
                + Entry.batch(from: 2, term: 1, kind: .transaction, payloads: transactions))
        try engine.flush()
        return try TableBytes(in: "/db", disk).version
    }
}
