import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// A leader's searches for due deadlines and stale records, and the entries that follow from them.
@Suite struct ExpiryScanTests {
    private struct Store {
        let engine: Engine

        init() throws { engine = try Engine.open() }

        func apply(_ proposal: Proposal) throws {
            let entry = Entry(index: engine.appliedIndex + 1, term: 1, kind: proposal.kind, payload: proposal.payload)
            _ = try engine.apply([entry])
        }

        func put(_ numbers: Range<Int>, _ lifetime: Lifetime) throws {
            try apply(Proposal(Transaction(then: numbers.map { .put(key: Self.key($0), value: [], lifetime) })))
        }

        static func key(_ number: Int) -> [UInt8] { Array("k\(100_000 + number)".utf8) }

        /// The entries that one pass would propose.
        func findStale() throws -> [CleanupEntry] {
            var entries: [CleanupEntry] = []
            var position: [UInt8]? = StaleRecordScan.start
            while let start = position {
                let scan = try StaleRecordScan(engine.view(), from: start, limit: 10)
                if !scan.ranges.isEmpty { entries.append(CleanupEntry(scan.ranges)) }
                position = scan.next
            }
            return entries
        }

        var records: Int { get throws { try ClusterModel(of: engine).records } }
    }

    @Test func dueLeaseExpiresAheadOfABacklogOfKeys() throws {
        let store = try Store()
        for round in 0..<5 {
            try store.put(round * 1_000..<(round + 1) * 1_000, .limited(.milliseconds(1_000 + UInt64(round))))
        }
        try store.apply(Proposal(LeaseCommand.grant(ttl: .seconds(2))))
        try store.apply(Proposal(LeaseCommand.grant(ttl: .seconds(9))))
        let scan = try DeadlineScan(store.engine.view(), from: .init(), after: .seconds(3), in: 1, limit: 100)
        #expect(scan.due.first == Deadline(2_000, .lease(6)))
        #expect(scan.due.dropFirst().map(\.subject) == (0..<99).map { .key(Store.key($0)) })
        #expect(scan.isCut && scan.lateness == .seconds(2))
    }

    @Test func smallLeaseExpiresAheadOfABacklogOfLargeLeases() throws {
        let store = try Store()
        for lease in 0..<3 {
            try store.apply(Proposal(LeaseCommand.grant(ttl: .seconds(1))))
            try store.put(lease * 1_000..<(lease + 1) * 1_000, .leased(LeaseID(grantedAt: store.engine.appliedIndex)))
        }
        try store.apply(Proposal(LeaseCommand.grant(ttl: .seconds(2))))
        let first = try DeadlineScan(store.engine.view(), from: .init(), after: .seconds(3), in: 1, limit: 100)
        try store.apply(Proposal(ClockEntry(served: .seconds(3), due: first.due)))
        let second = try DeadlineScan(store.engine.view(), from: first.start, after: .seconds(3), in: 1, limit: 100)
        #expect(second.hasBacklog && second.due.map(\.subject) == [.lease(7), .lease(3), .lease(5)])
    }

    @Test func cleanupDoesNotLetALeaseExceedItsKeyLimit() throws {
        let store = try Store()
        try store.apply(Proposal(LeaseCommand.grant(ttl: .seconds(60))))
        try store.put(0..<1_000, .leased(1))
        let swap = Transaction(then: [.delete(key: Store.key(0)), .put(key: Store.key(1_000), value: [], .leased(1))])
        try store.apply(Proposal(swap))
        for entry in try store.findStale() { try store.apply(Proposal(entry)) }
        try store.put(1_001..<1_002, .leased(1))
        #expect(try store.engine.view().items().count == 1_000)
    }

    @Test func successiveScansExpireEverythingThatIsDue() throws {
        let store = try Store()
        for round in 0..<30 {
            try store.put(round * 20..<(round + 1) * 20, .limited(.milliseconds(1_000 + UInt64(round))))
            try store.apply(Proposal(LeaseCommand.grant(ttl: .milliseconds(1_000 + UInt64(round)))))
        }
        var start = DeadlineScan.Start()
        for _ in 0..<100 {
            let scan = try DeadlineScan(store.engine.view(), from: start, after: .seconds(3), in: 1, limit: 8)
            try store.apply(Proposal(ClockEntry(served: .seconds(3), due: scan.due)))
            start = scan.start
        }
        // Only the clock is left.
        #expect(try store.records == 1)
        #expect(try store.engine.view().items().isEmpty)
    }

    @Test(arguments: [Lifetime.limited(.seconds(60)), .leased(1)])
    func recordsOfDeletedAndOverwrittenKeysAreRemoved(lifetime: Lifetime) throws {
        let store = try Store()
        try store.apply(Proposal(LeaseCommand.grant(ttl: .seconds(60))))
        let baseline = try store.records
        try store.put(0..<50, lifetime)
        try store.apply(Proposal(Transaction(then: [.deleteRange(start: [], end: Store.key(25), limit: nil)])))
        try store.apply(Proposal(.command, Command.put(key: Store.key(30), value: [1])))
        try store.apply(Proposal(.command, Command.delete(key: Store.key(40))))
        for entry in try store.findStale() { try store.apply(Proposal(entry)) }
        #expect(try store.records == baseline + 23)
        #expect(try store.findStale().isEmpty)
        #expect(store.engine.statistics.counters.staleRecords == 27)
    }

    @Test(arguments: [Lifetime.limited(.seconds(60)), .leased(1)])
    func cleanupKeepsARecordThatWasReusedSinceTheScan(lifetime: Lifetime) throws {
        let store = try Store()
        try store.apply(Proposal(LeaseCommand.grant(ttl: .seconds(60))))
        try store.put(0..<1, lifetime)
        try store.apply(Proposal(.command, Command.delete(key: Store.key(0))))
        let entry = try #require(try store.findStale().first)
        try store.put(0..<1, lifetime)
        try store.apply(Proposal(entry))
        let due = try DeadlineScan(store.engine.view(), from: .init(), after: .seconds(70), in: 1, limit: 10).due
        try store.apply(Proposal(ClockEntry(served: .seconds(70), due: due)))
        #expect(try store.engine.view().items().isEmpty)
    }

    @Test func aCleanupEntryExaminesAtMostAThousandRecords() throws {
        let store = try Store()
        for first in [0, 1_000] { try store.put(first..<first + 1_000, .limited(.seconds(60))) }
        for _ in 0..<2 {
            try store.apply(Proposal(Transaction(then: [.deleteRange(start: [], end: [], limit: 1_000)])))
        }
        try store.apply(Proposal(CleanupEntry.everything))
        #expect(try store.records == 1_000)
    }

    @Test func keysArePostponedForLeasesOnlyEverySecondTime() throws {
        let store = try Store()
        try store.put(0..<10, .limited(.seconds(1)))
        try store.apply(Proposal(LeaseCommand.grant(ttl: .seconds(2))))
        func scan(from start: DeadlineScan.Start) throws -> DeadlineScan {
            try DeadlineScan(store.engine.view(), from: start, after: .seconds(3), in: 1, limit: 100)
        }

        var first = try scan(from: .init())
        try #require(first.mayPostponeKeys)
        first.postponeKeys()
        let second = try scan(from: first.start)

        #expect(first.due == [Deadline(2_000, .lease(2))])
        #expect(second.due.count == 11 && !second.mayPostponeKeys)
        #expect(try scan(from: second.start).mayPostponeKeys)
    }
}
