import NIOCore
import Testing
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// A log of random puts and deletes of a few keys, with every state that it passes through.
struct HistoryLog {
    static let keys = (0..<12).map { Array("key\($0)".utf8) }

    private(set) var log = TestLog()
    private(set) var states: [[[UInt8]: StoredValue]] = [[:]]
    var random: SplitMix64

    init(seed: UInt64) throws {
        random = SplitMix64(seed: seed)
        let member = Member(id: MemberID(rawValue: 1), store: .zero, address: "a:1", nodeName: "a")
        let configuration = Configuration(clusterID: ClusterID(high: 1, low: 1), members: [member], level: .newest)
        try append(configuration.encoded(), kind: .configuration)
    }

    var last: LogIndex { LogIndex(log.entries.count) }

    mutating func append(_ payload: ByteBuffer, kind: EntryKind = .command) throws {
        try log.append(payload, kind: kind)
        states.append(log.model.values)
    }

    /// Adds entries, applies them, and flushes.
    mutating func write(_ count: Int, to engine: Engine) throws {
        for _ in 0..<count {
            let key = Self.keys.randomElement(using: &random)!
            let value = Array(String(repeating: "\(last) ", count: .random(in: 0...12, using: &random)).utf8)
            let deletes = Int.random(in: 0..<5, using: &random) < 2
            try append(deletes ? Command.delete(key: key) : Command.put(key: key, value: value))
        }
        try log.bringUp(engine)
        try engine.flush()
    }

    /// Checks every state, and the list of changes.
    func expectEveryState(in engine: Engine, _ comment: Comment? = nil) throws {
        try #require(try engine.violatedHistoryInvariantInTables() == nil, comment)
        let oldest = engine.oldestIndex(in: engine.view())
        // The state before the oldest is included, to check that it is either exact or gone.
        let first: LogIndex = max(oldest, 1) - 1
        for index in first...engine.appliedIndex {
            try engine.expectState(states[Int(index)], at: index, keys: Self.keys, comment)
        }
        let since = engine.oldestIndex(in: engine.view())
        let changes: [VersionPage.Item] = expectedChanges(after: Int(since), through: Int(engine.appliedIndex))
        try #require(try engine.changes(since: since) == changes, comment)
    }

    /// The changes between two states of the model, by key and newest first.
    private func expectedChanges(after first: Int, through last: Int) -> [VersionPage.Item] {
        var changes: [VersionPage.Item] = []
        for key in Self.keys.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            for index in stride(from: last, to: first, by: -1) {
                let before: StoredValue? = states[index - 1][key]
                let after: StoredValue? = states[index][key]
                guard before != after else { continue }
                changes.append(VersionPage.Item(key: key, KeyVersion(version: LogIndex(index), value: after?.bytes)))
            }
        }
        return changes
    }
}

extension EngineOptions {
    static func tinyWithHistory(maxBytes: UInt64 = 1 << 30, maxTables: Int = 3) -> EngineOptions {
        var options = EngineOptions.tiny
        var history = HistoryOptions()
        history.maxBytes = maxBytes
        history.maxTables = maxTables
        options.blockCacheBytes = 0
        options.history = history
        return options
    }
}

extension Engine {
    /// Fails unless the state is served exactly, or is gone and older than the oldest.
    ///
    /// - Returns: whether it is served.
    @discardableResult
    func expectState(
        _ values: [[UInt8]: StoredValue], at index: LogIndex, keys: [[UInt8]], _ comment: Comment? = nil
    ) throws -> Bool {
        let comment: Comment = "at \(index), \(comment?.rawValue ?? "")"
        func read(_ subject: HistoryQuery.Subject) throws -> QueryResult? {
            switch try execute(HistoryQuery(subject, at: .index(index)), in: view()) {
            case .found(let result, let found):
                try #require(found == index, comment)
                return result
            case .gone(let extent):
                try #require(index < extent.oldest, comment)
                return nil
            case .unreadable(let error): throw error
            case let other:
                Issue.record("\(other) \(comment)")
                return nil
            }
        }
        for key in keys {
            guard case .value(let value) = try read(.get(key: key)) else { return false }
            try #require(value?.bytes == values[key]?.bytes && value?.version == values[key]?.version, comment)
        }
        let expected = values.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map { [$0.key, $0.value.bytes] }
        let range = RangeQuery(start: [], end: [], limit: 10_000, maxBytes: 1 << 30, isDescending: index % 2 == 0)
        guard case .page(let page) = try read(.range(range)) else { return false }
        try #require(
            page.items.map { [$0.key, $0.value] } == (range.isDescending ? expected.reversed() : expected), comment)
        return true
    }

    /// The items of all pages, which are short.
    func changes(since: LogIndex) throws -> [VersionPage.Item] {
        var query = VersionQuery(KeyRange(prefix: []), limit: 7, maxBytes: 1 << 20)
        query.since = .index(since)
        var items: [VersionPage.Item] = []
        while case .found(.versions(let page), _) = try execute(HistoryQuery(.versions(query), at: nil), in: view()) {
            items += page.items
            guard let next = page.next else { break }
            query.keys.start = next.key
            query.from = next.from
        }
        return items
    }
}
