import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Lease and deadline cases that the randomized tests do not reach.
@Suite struct LeaseTests {
    private static func key(_ number: Int) -> [UInt8] { Array("k\(number)".utf8) }

    private static func put(_ keys: Range<Int>, _ lifetime: Lifetime) -> ByteBuffer {
        Transaction(then: keys.map { .put(key: key($0), value: [], lifetime) }).encoded()
    }

    /// Fills a lease to its key limit. Overwritten keys no longer count, but the lease is not notified of overwrites.
    @Test(arguments: [Level.idempotencyKeys, .cleanup]) func aLeaseHoldsAtMostAThousandKeys(level: Level) throws {
        let engine = try Engine.open()
        var index: LogIndex = 0
        func apply(_ kind: EntryKind, _ payload: ByteBuffer) throws -> CommandResult? {
            index += 1
            return try engine.apply([Entry(index: index, term: 1, kind: kind, payload: payload)]).first ?? nil
        }
        func outcome(_ keys: Range<Int>) throws -> Decision.Outcome? {
            guard case .decided(let decision, _) = try apply(.transaction, Self.put(keys, .leased(1))) else {
                return nil
            }
            return decision.outcome
        }
        _ = try apply(.lease, LeaseCommand.grant(ttl: .seconds(60)).encoded())
        let member = Member(id: MemberID(rawValue: 1), store: .zero, address: "a:1", nodeName: "a")
        _ = try apply(
            .configuration,
            Configuration(clusterID: ClusterID(high: 1, low: 1), members: [member], level: level).encoded())
        #expect(try outcome(0..<999) == .then)
        // Keys that are already attached are not counted twice.
        #expect(try outcome(0..<999) == .then)
        #expect(try outcome(998..<1_001) == .leaseFull)
        #expect(try engine.get("k1000") == nil)
        #expect(try outcome(999..<1_000) == .then)
        #expect(try outcome(1_000..<1_001) == .leaseFull)
        for number in 0..<5 { _ = try apply(.command, Command.put(key: Self.key(number), value: [1])) }
        if level < .cleanup {
            // Entries of earlier levels recount only occasionally.
            #expect(try outcome(1_000..<1_001) == .leaseFull)
            for _ in 0..<1_000 { _ = try apply(.noOp, ByteBuffer()) }
        }
        #expect(try outcome(1_000..<1_005) == .then)
        #expect(try apply(.lease, LeaseCommand.end(1).encoded()) == .leased(.ended(keys: 1_000)))
        #expect(try engine.view().items().count == 5)
    }

    /// The count is exported as a counter metric, so it must never decrease.
    @Test func theCountOfExpiredKeysSurvivesASnapshot() throws {
        let engine = try Engine.open()
        func apply(_ kind: EntryKind, _ payload: ByteBuffer) throws {
            _ = try engine.apply([Entry(index: engine.appliedIndex + 1, term: 1, kind: kind, payload: payload)])
        }
        try apply(.lease, LeaseCommand.grant(ttl: .seconds(60)).encoded())
        try apply(.transaction, Self.put(0..<3, .leased(1)))
        try apply(.lease, LeaseCommand.end(1).encoded())
        #expect(engine.statistics.counters.endedKeys == 3)

        try engine.install(engine.snapshotWriter(for: 9), at: FlushedPosition(index: 9, term: 1))
        // The count is published when entries are applied, so a reset would only show after the next one.
        try apply(.noOp, ByteBuffer())
        #expect(engine.statistics.counters.endedKeys == 3)
    }
}
