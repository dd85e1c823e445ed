import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// The state that a transaction leaves in the engine, and the results of its reads.
@Suite struct AppliedTransactionTests {
    private static let key: [UInt8] = [1]

    private static func engine(_ entries: [(EntryKind, ByteBuffer)]) throws -> Engine {
        let engine = try Engine.open(directory: "/db", fileSystem: MemoryFileSystem())
        for (index, (kind, payload)) in zip((1 as LogIndex)..., entries) {
            _ = try engine.apply([Entry(index: index, term: 1, kind: kind, payload: payload)])
        }
        return engine
    }

    private static let put = (EntryKind.command, Command.put(key: key, value: [7]))
    private static let conditionalPut = (
        EntryKind.transaction, Transaction(then: [.put(key: key, value: [7])]).encoded()
    )

    /// The value and version are the same, but a transaction could still tell the two states apart.
    @Test func stateHashDistinguishesKeysWithDifferentHistories() throws {
        let older = try Self.engine([Self.put, Self.conditionalPut])
        let younger = try Self.engine([(.noOp, ByteBuffer()), Self.conditionalPut])
        let blind = try Self.engine([(.noOp, ByteBuffer()), Self.put])
        #expect(try older.view().stateHash() != younger.view().stateHash())
        // They differ in their etcd versions.
        #expect(try blind.view().stateHash() != younger.view().stateHash())
    }

    /// A store must stay readable by the previous release for as long as its level is held.
    @Test(arguments: [(Level.oldest, 13), (.safeDefaults, 14)] as [(Level, UInt32)])
    func newestTableFormatIsWrittenOnlyAtItsLevel(level: Level, version: UInt32) throws {
        let put = Transaction(then: [.put(key: Self.key, value: [8])]).encoded()
        let conditional = Transaction(
            conditions: [.init(key: [9], .number(.version, .equal, [0]))], then: [.put(key: Self.key, value: [8])])
        #expect(try TableBytes.version(after: [put, put, conditional.encoded()], at: level) == version)
    }

    @Test(arguments: [(Level.safeDefaults, 13), (.slots, 15)] as [(Level, UInt32)])
    func slotsChangeTheTableFormatOnlyAtTheirLevel(level: Level, version: UInt32) throws {
        let delete = Transaction(then: [.delete(key: Self.key)]).encoded()
        let key = IdempotencyKey(ModelSlot(1, number: 1).text, fingerprinting: delete)
        #expect(try TableBytes.version(after: [key.marking(delete)], at: level) == version)
    }

    /// If a transaction's conditions held, its log entry fully describes its effects, unless it deleted keys in a
    /// range, or its puts depend on the keys' earlier state.
    @Test(arguments: [
        (Transaction(then: [.delete(key: key)]), 0),
        (try! Transaction(from: Transaction.encoded(Command.put(key: key, value: [8]))), 0),
        (Transaction(then: [.put(key: key, value: [8])]), 1),
        (Transaction(conditions: [missing], then: [], otherwise: [.delete(key: key)]), 1),
        (Transaction(then: [.deleteRange(start: [], end: [], limit: nil)]), 1),
    ])
    func effectsAreRecordedOnlyIfTheEntryDoesNotImplyThem(_ transaction: Transaction, records: Int) throws {
        let engine = try Self.engine([Self.put, (.transaction, transaction.encoded())])
        var found = 0
        for run in engine.view().runs() {
            let first = SearchKey.first()
            try run.seek(first.bytes)
            while run.isValid {
                if run.key.first == KeySpace.effects.rawValue { found += 1 }
                try run.next()
            }
        }
        #expect(found == records)
    }

    /// The cluster's own records are sent to other nodes. The local key spaces are not.
    @Test func snapshotsOmitOnlyLocalKeySpaces() throws {
        #expect(KeySpace.allCases.filter { $0.rawValue < KeySpace.firstLocal.rawValue } == [.system, .user])
        let transaction = Transaction(then: [.deleteRange(start: [], end: [], limit: nil)])
        let member = Member(id: MemberID(rawValue: 1), store: StoreID(high: 1, low: 1), address: "", nodeName: "a")
        let configuration = Configuration(clusterID: ClusterID(high: 1, low: 1), members: [member])
        let engine = try Self.engine([
            (.configuration, configuration.encoded()), Self.put, (.transaction, transaction.encoded()), Self.put,
        ])
        let reader = engine.snapshotReader()
        while try reader.next(targetBytes: 1) != nil {}
        #expect(reader.records == 2)
    }

    private static let missing = Transaction.Condition(key: key, .number(.version, .equal, [0]))

    /// A read-only transaction reads at a single index, even while later entries are applied.
    @Test func readOnlyTransactionDoesNotSeeLaterEntries() throws {
        let engine = try Self.engine([Self.put])
        let view = engine.view()
        _ = try engine.apply([
            Entry(index: 2, term: 1, kind: .command, payload: Command.put(key: Self.key, value: [8]))
        ])
        let transaction = Transaction(
            conditions: [.init(key: Self.key, .number(.version, .equal, [1]))], then: [], otherwise: [])
        let along = TransactionReads(
            then: [.init(key: Self.key, place: 0)], maxBytes: WireLimits.maxTransactionReadBytes)
        let result = try view.execute(.decide(transaction, along))
        #expect(result == .decided(Decision(.then), [.value(StoredValue(bytes: [7], version: 1))]))
    }

    /// Each read sees the operations before it, and none after.
    @Test func eachReadSeesOnlyTheOperationsBeforeIt() throws {
        let engine = try Self.engine([Self.put])
        let transaction = Transaction(
            then: [.delete(key: Self.key), .put(key: Self.key, value: [8]), .put(key: Self.key, value: [9])])
        let along = TransactionReads(
            then: (0...3).map { .init(key: Self.key, place: $0) }, maxBytes: WireLimits.maxTransactionReadBytes)
        let entry = Entry(index: 2, term: 1, kind: .transaction, payload: transaction.encoded())
        let results = try engine.apply([entry], reading: [2: along])
        let expected: [StoredValue?] = [
            StoredValue(bytes: [7], version: 1), nil, StoredValue(bytes: [8], version: 2, etcdVersion: 1),
            StoredValue(bytes: [9], version: 2, writes: 2, etcdVersion: 1),
        ]
        #expect(results == [.decided(Decision(.then), expected.map { .value($0) })])
    }

    /// Once the limit is reached, nothing more is looked up.
    @Test func readsPastTheByteLimitAreOmitted() throws {
        let engine = try Self.engine([(.command, Command.put(key: Self.key, value: [UInt8](repeating: 1, count: 60)))])
        let reads = [Self.key, [2], Self.key, [2]].map { TransactionReads.Read(key: $0, place: 0) }
        let entry = Entry(
            index: 2, term: 1, kind: .transaction, payload: Transaction(then: [.delete(key: [3])]).encoded())
        let results = try engine.apply([entry], reading: [2: TransactionReads(then: reads, maxBytes: 100)])
        guard case .decided(_, let found)? = results.first else {
            Issue.record("\(results)")
            return
        }
        #expect(found.map { $0 == .omitted } == [false, false, true, true])
    }

    /// A comparison reads at most one byte more of a stored value than the length of its operand.
    @Test func valueConditionsCompareWholeValuesLexicographically() throws {
        let values: [[UInt8]] = [[], [1], [1, 2], [1, 2, 0], [1, 2, 3], [1, 3], [2]]
        for stored in values {
            // With a head, and without.
            let write = Transaction(then: [.put(key: Self.key, value: stored)]).encoded()
            let engine = try Self.engine([
                Self.put, (.transaction, write), (.command, Command.put(key: [2], value: stored)),
            ])
            for operand in values {
                let truths: [(Transaction.Comparison, Bool)] = [
                    (.equal, stored == operand), (.notEqual, stored != operand),
                    (.less, stored.lexicographicallyPrecedes(operand)),
                    (.greater, operand.lexicographicallyPrecedes(stored)),
                ]
                for (comparison, isTrue) in truths {
                    let conditions = [Self.key, [2]].map {
                        Transaction.Condition(key: $0, .value(comparison, operand))
                    }
                    let read = TransactionReads.Read(key: Self.key, place: 0)
                    let along = TransactionReads(then: [read], otherwise: [read], maxBytes: 100)
                    let transaction = Transaction(conditions: conditions, then: [])
                    let result = try engine.view().execute(.decide(transaction, along))
                    guard case .decided(let decision, let found) = result else {
                        Issue.record("\(result)")
                        return
                    }
                    #expect((decision.outcome == .then) == isTrue, "\(stored) \(comparison) \(operand)")
                    // The prefix read for the comparison must not be returned to the client as the value.
                    #expect(found == [.value(StoredValue(bytes: stored, version: 2, created: 1, writes: 2))])
                }
            }
        }
    }

    /// Conditions on versions or value prefixes do not fill the cache with large values.
    @Test func conditionsDoNotLoadLargeValuesIntoTheCache() throws {
        let engine = try Engine.open { $0.memtableMaxBytes = 16 << 20 }
        var log = TestLog()
        var conditions: [Transaction.Condition] = []
        for number in 0..<20 as Range<UInt8> {
            let key = [2, number]
            try log.append(Command.put(key: key, value: [UInt8](repeating: number, count: 200_000)))
            conditions.append(.init(key: key, .number(.version, .equal, [UInt64(number) + 1])))
            conditions.append(.init(key: key, .value(.greater, [number, number])))
            conditions.append(.init(key: key, .value(.less, [number + 1])))
        }
        try log.bringUp(engine)
        try engine.flush()
        let transaction = Transaction(conditions: conditions, then: [.put(key: [2, 0], value: [1])])
        try log.append(transaction.encoded(), kind: .transaction)
        #expect(try engine.apply([log.entries[20]]) == [.decided(Decision(.then), [])])
        #expect(engine.statistics.blockCache.bytes < 200_000)
        try expectEqual(engine, log.model)
    }

    /// Values that an entry compares are prefetched, so the apply lane need not read them from disk.
    @Test func comparedValuesArePrefetchedBeforeApplying() throws {
        let engine = try Engine.open { $0.memtableMaxBytes = 16 << 20 }
        var log = TestLog()
        let value = [UInt8](repeating: 7, count: 200_000)
        try log.append(Command.put(key: Self.key, value: value))
        try log.bringUp(engine)
        try engine.flush()
        let transaction = Transaction(
            conditions: [.init(key: Self.key, .value(.equal, value))], then: [.put(key: Self.key, value: [1])])
        try log.append(transaction.encoded(), kind: .transaction)
        try engine.view().prefetch(try engine.view().lookups(of: .transaction, transaction.encoded()))
        let misses = engine.statistics.blockCache.misses
        #expect(try engine.apply([log.entries[1]]) == [.decided(Decision(.then), [])])
        #expect(engine.statistics.blockCache.misses == misses)
    }
}
