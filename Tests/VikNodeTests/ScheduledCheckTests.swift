import Testing
import VikNode
import VikPlatform
import VikService
import VikStorage
import VikTestSupport
import VikWire

/// What a scheduled check may cost the node that runs it.
@Suite struct ScheduledCheckTests {
    private static let valueBytes = 100_000
    private static let valueCount = 10

    /// The leader of two nodes, whose first check is due after ten seconds.
    private static func leader(on disk: MemoryFileSystem, stepBytes: Int, reserve: UInt64 = 0) throws -> ShellHarness {
        var options = ShellHarness.impatient
        options.checkInterval = .seconds(10)
        options.checkStepBytes = stepBytes
        options.minFreeBytes = reserve
        var engineOptions = EngineOptions()
        engineOptions.history = HistoryOptions()
        engineOptions.blockCacheBytes = 0
        let node = try ShellHarness(
            members: 2, options: options, logOptions: LogOptions(segmentBytes: 4 << 20), engineOptions: engineOptions,
            fileSystem: disk, meetsOthers: false)
        node.connect(2)
        node.elect()
        return node
    }

    private static func tick(_ node: ShellHarness, _ count: Int = 1) {
        for _ in 0..<count {
            node.tick(1, answeredBy: [2])
            node.acknowledge(from: 2)
            node.run(.log, .apply, .background, .check)
        }
    }

    private static func writeAllKeys(to node: ShellHarness) {
        for number in 0..<valueCount {
            _ = node.put([UInt8](repeating: 7, count: valueBytes), key: "key\(number)")
            tick(node)
        }
        node.engine.requestFlush()
        tick(node, 5)
    }

    private static func ownRun(of node: ShellHarness) -> CheckRun? {
        node.status.checks.summary.rows.first.flatMap { $0.run.index > 0 ? $0.run : nil }
    }

    @Test func valuesLargerThanAStepDoNotSpeedUpACheck() throws {
        let stepBytes = Self.valueBytes / 10
        let node = try Self.leader(on: MemoryFileSystem(), stepBytes: stepBytes)
        Self.writeAllKeys(to: node)
        var ticks = 0
        for _ in 0..<3_000 where Self.ownRun(of: node)?.isComplete != true {
            Self.tick(node)
            if Self.ownRun(of: node) != nil { ticks += 1 }
        }

        // It reads the table twice, and the log once.
        let expectedTicks = 3 * Self.valueCount * Self.valueBytes / stepBytes
        #expect(abs(ticks - expectedTicks) < expectedTicks / 10, "\(ticks) ticks")
    }

    @Test func checkKeepsAFindingInAFileThatItHadAlreadyRead() throws {
        let disk = MemoryFileSystem()
        let node = try Self.leader(on: disk, stepBytes: Self.valueBytes / 10)
        Self.writeAllKeys(to: node)
        for _ in 0..<2_000 where Self.ownRun(of: node) == nil { Self.tick(node) }
        // The hash, the log and the table take 100 ticks each.
        Self.tick(node, 240)
        try #require(Self.ownRun(of: node)?.isPending == true)

        disk.corrupt("/wal/00000001.log", at: Self.valueBytes / 2, xor: 1)
        node.handle(.job(.readFailed(.corrupt(path: "/wal/00000001.log", offset: 0, reason: "as a watch would find"))))
        for _ in 0..<300 where Self.ownRun(of: node)?.isPending == true { Self.tick(node) }

        #expect(Self.ownRun(of: node)?.isComplete == true)
        #expect(node.status.checks.damage.map(\.file) == ["wal/00000001.log"])
    }

    @Test func checkGivesUpItsMergedTablesBeforeHistoryIsDropped() throws {
        let disk = MemoryFileSystem()
        let reserve = 1 << 20
        let node = try Self.leader(on: disk, stepBytes: 1_000, reserve: UInt64(reserve))
        Self.writeAllKeys(to: node)
        for _ in 0..<2_000 where Self.ownRun(of: node) == nil { Self.tick(node) }
        Self.writeAllKeys(to: node)
        _ = node.engine.requestSpace(onlyIfKeysChanged: false)
        Self.tick(node, 100)
        let historyBytes = node.engine.historyBytes
        try #require(historyBytes > 0 && Self.ownRun(of: node)?.state == .pending)

        disk.capacity = disk.usedBytes + 5 * reserve / 2
        Self.tick(node, 200)

        #expect(Self.ownRun(of: node)?.state == .skipped(because: "its disk is nearly full"))
        #expect(node.engine.historyBytes == historyBytes)
    }
}
