import Testing
import VikNode
import VikPlatform
import VikService
import VikStorage
import VikTestSupport
import VikWire

/// Writes slow down before flushes, merges or followers would have to stop them.
@Suite(.needsReleaseBuild) struct WritePaceTests {
    private static let bulk = 50_000

    /// Keeps four bulk writes pending while `tick` is called `ticks` times.
    ///
    /// - Returns: how many were written.
    private static func writeBulk(to node: ShellHarness, ticks: Int, _ tick: () -> Void) -> Int {
        var writes: [UInt64] = []
        for _ in 0..<ticks {
            for _ in writes.count(where: { node.outcome(of: $0) == nil })..<4 {
                writes.append(node.put("bulk\(writes.count % 50)", bytes: bulk))
            }
            tick()
        }
        return writes.count(where: node.isWritten)
    }

    private static func node() throws -> ShellHarness {
        var engineOptions = EngineOptions()
        engineOptions.memtableMaxBytes = 1 << 20
        engineOptions.mergeSliceBytes = 256 << 10
        return try ShellHarness(options: NodeOptions(), engineOptions: engineOptions)
    }

    @Test(arguments: [5, 40]) func slowBackgroundWorkNeverStallsSmallWrites(ticksPerJob: Int) throws {
        let node = try Self.node()
        var now = 0
        let written = Self.writeBulk(to: node, ticks: 1_500) {
            now += 1
            let small = node.put("small", bytes: 10)
            node.tick(2)
            if now % ticksPerJob == 0 { node.runOnce(.background) }
            #expect(node.isWritten(small) && !node.engine.isStalled, "at \(now)")
        }
        #expect(written > 2_000 / ticksPerJob && written < 5_000)
        #expect(node.metrics.pressure.slowdowns.duration > .zero && node.metrics.pressure.stalls.count == 0)
        #expect(node.status.applyStall == nil && node.status.diskStall == nil)
    }

    @Test func writesAreNotPacedWhileBackgroundWorkKeepsUp() throws {
        let node = try Self.node()
        #expect(Self.writeBulk(to: node, ticks: 100) { node.tick(running: Lane.allCases) } == 400)
    }

    /// The followers allow 10 KiB per tick, so each large write leaves a debt for a second.
    @Test func smallWritesDoNotWaitForTheDebtOfALargeOne() throws {
        let node = try ShellHarness(members: 3, options: NodeOptions())
        node.elect()
        func tick() {
            let reply = HeartbeatReply(term: node.core.term, round: 0, verified: 0, health: HealthReport(pace: 0))
            for number in [2, 3] { node.step(.heartbeatReply(reply), from: number) }
            node.tick()
            node.acknowledge(from: 2, 3)
        }
        tick()
        let large = (0..<8).map { node.put("large\($0)", bytes: 1_000_000) }
        for _ in 0..<110 {
            let small = node.put("small", bytes: 2_000)
            for _ in 0..<2 { tick() }
            try #require(node.isWritten(small))
        }
        #expect(node.isWritten(large[0]))
    }

    /// The smallest window has room for 16 of these writes.
    @Test func windowGrowsUntilItFillsALongRoundTrip() throws {
        let node = try ShellHarness(members: 3, options: NodeOptions())
        node.elect()
        node.tick(3_000, answeredBy: [2, 3])
        var writes: [UInt64] = []
        var sent: [LogIndex] = Array(repeating: node.core.lastIndex, count: 10)
        for _ in 0..<400 {
            for _ in writes.count(where: { node.outcome(of: $0) == nil })..<100 {
                writes.append(node.put("bulk\(writes.count % 200)", bytes: 100_000))
            }
            node.tick(running: Lane.allCases)
            sent.append(node.core.lastIndex)
            node.acknowledge(through: sent.removeFirst(), from: 2, 3)
        }
        #expect(node.core.lastIndex - node.core.commit > 50)
    }

    @Test(arguments: [([], false), ([3], false), ([2, 3], true)] as [([Int], Bool)])
    func followersSetThePaceOnlyIfAMajorityNeedsThem(slow: [Int], isPaced: Bool) throws {
        let node = try ShellHarness(members: 3, options: NodeOptions())
        node.elect()
        let written = Self.writeBulk(to: node, ticks: 100) {
            for number in [2, 3] {
                let health = HealthReport(pace: slow.contains(number) ? 2_000 : nil)
                let reply = HeartbeatReply(term: node.core.term, round: 0, verified: 0, health: health)
                node.step(.heartbeatReply(reply), from: number)
            }
            node.tick()
            node.acknowledge(from: 2, 3)
        }
        #expect(isPaced ? (35...55).contains(written) : written == 400)
    }
}
