import NIOCore
import Testing
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Transactions with idempotency keys, entry by entry.
@Suite struct IdempotencyTests {
    private final class Store {
        var engine: Engine
        private var index: LogIndex = 0

        init() throws { engine = try Engine.open() }

        func apply(_ kind: EntryKind, _ payload: ByteBuffer) throws -> CommandResult? {
            index += 1
            return try engine.apply([Entry(index: index, term: 1, kind: kind, payload: payload)]).first ?? nil
        }

        /// Puts `value` with an idempotency key.
        func put(
            _ value: String, _ key: String, since: LogIndex = 0,
            _ change: (inout IdempotencyKey.Memory) -> Void = { _ in }
        ) throws -> Decision {
            var transaction = Transaction(then: [.put(key: [1], value: Array(value.utf8))])
            var memory = IdempotencyKey.Memory()
            change(&memory)
            transaction.idempotencyKey = IdempotencyKey(
                Array(key.utf8), for: transaction.encoded(), since: since, memory)
            guard case .decided(let decision, _) = try apply(.transaction, transaction.encoded()) else {
                preconditionFailure("a transaction has a decision")
            }
            return decision
        }

        /// Advances the leader's clock to `served` and expires everything that is due.
        func wait(until served: ClusterDuration) throws {
            let due = try DeadlineScan(engine.view(), from: .init(), after: served, in: 1, limit: 1_000).due
            _ = try apply(.clock, ClockEntry(served: served, due: due).encoded())
        }

        var value: String? { get throws { try engine.get(String(decoding: [1], as: UTF8.self)) } }
    }

    @Test func retryIsReplayedAndKeyReuseIsRejected() throws {
        let store = try Store()
        #expect(try store.put("a", "first") == Decision(.then))
        #expect(try store.put("b", "second") == Decision(.then))
        let repeated = try store.put("a", "first")
        #expect(repeated.outcome == .then && repeated.firstRun == 1)
        #expect(try store.value == "b")
        #expect(try store.put("c", "first") == Decision(.keyReused))
        #expect(try store.value == "b")
    }

    /// A put and a range delete whose encodings have the same length and CRC-32.
    private static let colliding = [
        Transaction(then: [.put(key: Array("config/color".utf8), value: [0x7d, 0xbb, 0x7f, 0x04])]),
        Transaction(then: [.deleteRange(start: Array("tasks/a".utf8), end: Array("tasks/b".utf8), limit: nil)]),
    ]

    private static func marked(_ transaction: Transaction, at level: Level, continuation: [UInt8] = []) -> ByteBuffer {
        var key = IdempotencyKey("key", fingerprinting: transaction.encoded(), continuation: continuation)
        if level < .cleanup { key.fingerprint = nil }
        return key.marking(transaction.encoded())
    }

    @Test func requestsWithTheSameChecksumAreDistinguished() throws {
        let checksums = Self.colliding.map { IdempotencyKey([1], for: $0.encoded()).checksum }
        try #require(checksums[0] == checksums[1])
        let store = try Store()
        #expect(
            try store.apply(.transaction, Self.marked(Self.colliding[0], at: .cleanup)) == .decided(.init(.then), []))
        let second = try store.apply(.transaction, Self.marked(Self.colliding[1], at: .cleanup))
        #expect(second == .decided(Decision(.keyReused), []))
    }

    @Test(arguments: [Level.idempotencyKeys, .cleanup], [Level.idempotencyKeys, .cleanup])
    func aRetryIsReplayedAcrossAnUpgrade(first: Level, retry: Level) throws {
        let store = try Store()
        _ = try store.apply(.transaction, Self.marked(Self.colliding[0], at: first))
        var replay = Decision(.then)
        replay.firstRun = 1
        replay.isExactReplay = first == .cleanup && retry == .cleanup
        #expect(try store.apply(.transaction, Self.marked(Self.colliding[0], at: retry)) == .decided(replay, []))
    }

    @Test func aReplayedRangeDeleteContinuesWhereItsOriginalDid() throws {
        let store = try Store()
        _ = try store.apply(.transaction, Self.marked(Self.colliding[1], at: .cleanup, continuation: [7]))
        let replay = try store.apply(.transaction, Self.marked(Self.colliding[1], at: .cleanup, continuation: [9]))
        guard case .decided(let decision, _)? = replay else { throw WireError.invalid("no decision") }
        #expect(decision.firstRun == 1 && decision.deletions.map(\.next) == [[7]])
    }

    @Test func aRetriedGrantCreatesOneLease() throws {
        let store = try Store()
        let grant = LeaseCommand.grant(ttl: .seconds(5)).encoded()
        for _ in 0..<2 { _ = try store.apply(.lease, IdempotencyKey("key", fingerprinting: grant).marking(grant)) }
        #expect(try ClusterModel(of: store.engine).leases.keys.sorted() == [1])
    }

    /// A plain write behaves the same with an idempotency key.
    @Test func plainPutWithAnIdempotencyKeyRemainsABlindWrite() throws {
        let store = try Store()
        _ = try store.apply(.command, Command.put(key: [1], value: [1]))
        let command = Transaction.encoded(Command.put(key: [1], value: [2]))
        _ = try store.apply(.transaction, IdempotencyKey([9], for: command).marking(command))
        #expect(try store.engine.view().execute(.get(key: [1])) == .value(StoredValue(bytes: [2], version: 2)))
    }

    /// A rejected transaction is rejected again on retry, even if its conditions now hold.
    @Test func failedConditionIsReplayedEvenIfItNowHolds() throws {
        let store = try Store()
        var transaction = Transaction(
            conditions: [.init(key: [2], .number(.version, .notEqual, [0]))], then: [.put(key: [1], value: [])])
        transaction.idempotencyKey = IdempotencyKey([9], for: transaction.encoded())
        _ = try store.apply(.transaction, transaction.encoded())
        _ = try store.apply(.command, Command.put(key: [2], value: []))
        var expected = Decision(.otherwise)
        expected.firstRun = 1
        #expect(try store.apply(.transaction, transaction.encoded()) == .decided(expected, []))
        #expect(try store.value == nil)
    }

    /// A request that states the earliest point at which it could have first run is never applied twice.
    @Test func retryOfAnExpiredKeyIsRejectedIfItStatesItsStart() throws {
        let store = try Store()
        #expect(try store.put("a", "first") == Decision(.then))
        try store.wait(until: .seconds(24 * 3_600))
        #expect(try store.put("a", "first").firstRun == 1)
        try store.wait(until: .seconds(24 * 3_600 + 200))
        #expect(store.engine.statistics.idempotencyKeys == 0)
        #expect(try store.put("b", "second", since: 3) == Decision(.then))
        #expect(try store.put("a", "first", since: 0) == Decision(.then))
        try store.wait(until: .seconds(50 * 3_600))
        #expect(try store.put("b", "second", since: 3) == Decision(.keyForgotten))
        #expect(try store.value == "a")
    }

    @Test func oldestKeysAreEvictedAtTheLimitUnlessTheyAreRecent() throws {
        let store = try Store()
        for number in 0..<10 { #expect(try store.put("\(number)", "\(number)").outcome == .then) }
        #expect(try store.put("x", "x") { $0.maxKeys = 10 } == Decision(.tooManyKeys))
        #expect(try store.put("3", "3") { $0.maxKeys = 10 }.firstRun == 4)
        try store.wait(until: .seconds(11 * 60))
        #expect(try store.put("x", "x") { $0.maxKeys = 10 } == Decision(.then))
        // Each new key evicts two old ones, so the count shrinks.
        #expect(store.engine.statistics.idempotencyKeys == 9)
        #expect(try store.put("2", "2").firstRun == 3)
        #expect(try store.put("1", "1", since: 1) == Decision(.keyForgotten))
    }

    /// A node that installs a snapshot must respond to retries as the other nodes do.
    @Test func idempotencyKeysSurviveASnapshot() throws {
        let store = try Store()
        #expect(try store.put("a", "first") == Decision(.then))
        let reader = store.engine.snapshotReader()
        let copy = try Engine.open()
        let writer = copy.snapshotWriter(for: reader.index)
        for chunk in try reader.chunks(targetBytes: 100) { try writer.append(chunk) }
        try copy.install(writer, at: FlushedPosition(index: reader.index, term: 1))
        store.engine = copy
        #expect(copy.statistics.idempotencyKeys == 1)
        #expect(try store.put("a", "first").firstRun == 1)
    }
}
