import Testing
import VikNode
import VikPlatform
import VikService
import VikStorage
import VikTestSupport
import VikWire

/// With a quarter of the reserve free, deletes and renewals work indefinitely, and deleted data gives its space back
/// (invariant 47).
@Suite(.needsReleaseBuild) struct FullDiskProgressTests {
    private static let reserve = 1 << 20
    private static let keys = 3_000

    /// A standalone node with 3 MB in tables, a lease, and a quarter of its reserve free.
    private static func fullNode(_ disk: MemoryFileSystem, seed: UInt64) throws -> (ShellHarness, lease: LeaseID) {
        var options = ShellHarness.impatient
        options.housekeepingInterval = 10
        options.sweepInterval = 50
        options.minFreeBytes = UInt64(reserve)
        options.logTailBytes = 64 << 10
        var engineOptions = EngineOptions()
        engineOptions.memtableMaxBytes = 256 << 10
        engineOptions.maxUnflushedLogBytes = 256 << 10
        engineOptions.maxTableBytes = 128 << 10
        engineOptions.space = SpaceBudget(reserve: options.minFreeBytes)
        let node = try ShellHarness(
            options: options, logOptions: LogOptions(segmentBytes: 128 << 10), engineOptions: engineOptions,
            fileSystem: disk)
        var random = SplitMix64(seed: seed)
        for key in (0..<keys).shuffled(using: &random) {
            _ = node.put((0..<1_000).map { _ in UInt8.random(in: 0...255, using: &random) }, key: "key\(key)")
            node.tick(running: Lane.allCases)
        }
        let grant = node.propose(Proposal(LeaseCommand.grant(ttl: .seconds(3_600))))
        // Its effects end up in a table of live keys.
        _ = node.propose(Proposal(Transaction(then: [.put(key: [0x7A], value: [1])])))
        node.tick(20, running: Lane.allCases)
        disk.capacity = disk.usedBytes + reserve / 4
        // The flush of the memtable takes nearly all of that, until the log has made room.
        node.tick(50, running: Lane.allCases)
        try #require(node.status.isDiskFull)
        return (node, LeaseID(grantedAt: try #require(node.version(of: grant))))
    }

    private static func expectWritten(_ write: UInt64, _ node: ShellHarness, _ disk: MemoryFileSystem) throws {
        for _ in 0..<50 where node.outcome(of: write) == nil { node.tick(running: Lane.allCases) }
        try #require(
            node.isWritten(write),
            "\(String(describing: node.outcome(of: write))) with \(disk.capacity - disk.usedBytes) bytes free")
    }

    @Test func renewalsAndDeletesOfMissingKeysWorkIndefinitely() throws {
        let disk = MemoryFileSystem()
        let (node, lease) = try Self.fullNode(disk, seed: 1)
        // Together they write several times the free space.
        for round in 0..<12_000 {
            try Self.expectWritten(node.propose(Proposal(LeaseCommand.renew([lease]))), node, disk)
            try Self.expectWritten(node.delete("key\(round)-missing"), node, disk)
        }
        #expect(node.status.isDiskFull && node.engine.statistics.levels[0].tables < 10)
        #expect(disk.capacity - disk.usedBytes > Self.reserve / 8)
    }

    @Test func anyWriteThatOnlyDeletesIsAccepted() throws {
        let disk = MemoryFileSystem()
        let (node, _) = try Self.fullNode(disk, seed: 1)
        let deletes: [Transaction.Operation] = [.delete(key: [1]), .deleteRange(start: [2], end: [2, 0], limit: nil)]
        try Self.expectWritten(node.delete("key1", "key2"), node, disk)
        try Self.expectWritten(node.propose(Proposal(Transaction(then: deletes, otherwise: deletes))), node, disk)
        let mixed = node.propose(Proposal(Transaction(then: deletes, otherwise: [.put(key: [1], value: [])])))
        node.tick(running: Lane.allCases)
        #expect(node.rejection(of: mixed) == .diskFull)
    }

    @Test func deletesThatChangeNothingDoNotSlowLaterOnes() throws {
        let disk = MemoryFileSystem()
        let (node, _) = try Self.fullNode(disk, seed: 1)
        let unmet = Transaction(conditions: [.init(key: [1], .value(.equal, [1]))], then: [.delete(key: [1])])
        for _ in 0..<100 {
            try Self.expectWritten(node.propose(Proposal(unmet)), node, disk)
            node.tick(20, running: Lane.allCases)
        }
    }

    @Test(arguments: 1...3 as ClosedRange<UInt64>) func deletingScatteredKeysFreesTheirSpace(seed: UInt64) throws {
        let disk = MemoryFileSystem()
        let (node, lease) = try Self.fullNode(disk, seed: seed)
        var random = SplitMix64(seed: ~seed)
        let deleted = Array((0..<Self.keys).shuffled(using: &random).prefix(Self.keys / 2))
        for key in deleted {
            try Self.expectWritten(node.delete("key\(key)"), node, disk)
            try Self.expectWritten(node.propose(Proposal(LeaseCommand.renew([lease]))), node, disk)
        }
        node.tick(200, running: Lane.allCases)
        #expect(!node.status.isDiskFull)
        for key in 0..<Self.keys {
            let isGone = try node.engine.view().execute(.get(key: Array("key\(key)".utf8))) == .value(nil)
            #expect(isGone == deleted.contains(key))
        }
    }
}
