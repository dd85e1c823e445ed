import Testing
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikStorage
import VikTestSupport
import VikWire

/// Reads while the disk is slow: the tests hold back the disk lane.
@Suite struct SlowReadTests {
    /// Each fills a block.
    private static let value = [UInt8](repeating: 7, count: 5_000)

    /// A node with "cold1" to "cold9" in a table that is not open, and "hot" in its memtable.
    private func node(maxDiskReads: Int = 100) throws -> ShellHarness {
        var options = ShellHarness.impatient
        options.maxDiskReads = maxDiskReads
        let node = try ShellHarness(options: options)
        for number in 1...9 { _ = node.put(Self.value, key: "cold\(number)") }
        node.run(.log, .apply)
        node.engine.requestFlush()
        _ = node.put(Self.value, key: "hot")
        node.run(.log, .apply, .background)
        try #require(node.engine.statistics.tableCount == 1 && node.engine.statistics.openTables.tables == 0)
        return node
    }

    private func hasValue(_ outcome: AnyOutcome?) -> Bool {
        if case .served(.value(let value), _)? = outcome { value?.bytes == Self.value } else { false }
    }

    @Test func aGetFromMemoryOvertakesThoseThatNeedTheDisk() throws {
        let node = try node()
        let before = node.get("cold1")
        let hot = node.get("hot")
        let after = node.get("cold2")
        node.run(.read)
        #expect(hasValue(node.outcome(of: hot)))
        #expect(node.outcome(of: before) == nil && node.outcome(of: after) == nil)
        #expect(node.waitingJobs(.disk) == 2)
        node.run(.disk)
        #expect(hasValue(node.outcome(of: before)) && hasValue(node.outcome(of: after)))

        let cached = node.get("cold1")
        node.run(.read)
        #expect(hasValue(node.outcome(of: cached)))
        #expect(node.failure == nil && node.metrics.readLatency.count == 4)
    }

    @Test func aRangeThatStartsAgainOnTheDiskLanePinsOneView() throws {
        let node = try node()
        let requestID = node.read(.pinned(.new, RangeQuery(start: [], end: [], limit: 2, maxBytes: 1 << 20)))
        node.run(.read)
        #expect(node.outcome(of: requestID) == nil)
        node.tick()
        guard case .served(.page(let page), _)? = node.outcome(of: requestID) else {
            Issue.record("no page")
            return
        }
        node.tick()
        #expect(page.items.count == 2 && node.metrics.pinnedStates == 1)
    }

    /// The first page comes from memory, so its view is pinned by the read lane.
    @Test func aLaterPageMayNeedTheDiskAlthoughTheFirstDidNot() throws {
        let node = try node()
        _ = node.put(Self.value, key: "hotter")
        node.run(.log, .apply)
        let hotKeys = RangeQuery(start: Array("h".utf8), end: [], limit: 1, maxBytes: 1 << 20)
        // This opens the table.
        _ = node.read(.range(hotKeys))
        node.run(.read, .disk)
        let first = node.read(.pinned(.new, hotKeys))
        node.run(.read)
        guard case .served(.page(let page), _)? = node.outcome(of: first), let pin = page.pin else {
            Issue.record("no pinned page from memory")
            return
        }
        let later = node.read(.pinned(.kept(pin), RangeQuery(start: [], end: [], limit: 1_000, maxBytes: 1 << 20)))
        node.run(.read)
        #expect(node.outcome(of: later) == nil)
        node.run(.disk)
        guard case .served(.page(let whole), _)? = node.outcome(of: later) else {
            Issue.record("no later page")
            return
        }
        #expect(whole.items.count == 11 && node.failure == nil)
    }

    @Test func watchersAndExpiryDoNotWaitForClientReads() throws {
        let node = try node()
        let cold = node.get("cold1")
        node.run(.read)
        try #require(node.waitingJobs(.disk) == 1)
        let changes = node.read(.changes(after: node.core.lastIndex - 1, maxBytes: 1 << 20))
        _ = node.propose(Proposal(LeaseCommand.grant(ttl: .seconds(600))))
        node.tick(40, running: [.log, .apply, .read, .fetch, .watch])
        guard case .served(.changes, _)? = node.outcome(of: changes) else {
            Issue.record("no changes")
            return
        }
        #expect(node.outcome(of: cold) == nil && node.waitingJobs(.disk) == 1)
    }

    private func get(_ count: Int, as token: TokenID = 0, _ node: ShellHarness) -> [UInt64] {
        defer { node.run(.read) }
        return (0..<count).map { _ in node.read(.get(key: Array("cold1".utf8)), as: token) }
    }

    @Test func readsOfClientsThatHaveLeftNeverReachTheDisk() throws {
        let node = try node()
        let reads = get(60, node)
        #expect(node.waitingJobs(.disk) == 16)
        for read in reads.dropLast() { node.abandon(read) }
        node.runOnce(.disk)
        #expect(reads.allSatisfy { node.outcome(of: $0) != nil })
        #expect(reads.filter { hasValue(node.outcome(of: $0)) } == [reads[59]])
    }

    @Test func readsAreRejectedAtTheirDeadlineEvenIfTheDiskHangs() throws {
        let node = try node()
        let reads = get(60, node)
        node.tick(ShellHarness.impatient.requestWait.ticks + 1, running: [.log, .read])
        #expect(reads.allSatisfy { if case .notServed? = node.outcome(of: $0) { true } else { false } })
    }

    @Test(.needsReleaseBuild, arguments: [0, 30]) func overloadedDiskServesTheNewestReadFirst(waitedTicks: Int) throws {
        let node = try node()
        let reads = get(60, node)
        node.tick(waitedTicks, running: [.log])
        node.runNewest(.disk)
        #expect(reads.filter { node.outcome(of: $0) != nil } == [reads[waitedTicks == 0 ? 0 : 59]])
    }

    @Test func tokensTakeTurnsAtTheDiskAndShareItsQueue() throws {
        let node = try node()
        let flood = get(120, as: 1, node)
        let other = get(1, as: 2, node)
        #expect(flood.count { node.outcome(of: $0) != nil } == 21)
        for _ in 0..<2 { node.runNewest(.disk) }
        #expect(hasValue(node.outcome(of: other[0])))
    }

    @Test func pendingWatchReadDoesNotDelayShutdown() throws {
        let node = try node()
        node.handle(
            .request(
                .read(.changes(after: 99, maxBytes: 1), ReadOptions(.stale, minIndex: 100), AnySink { _ in }.caller(1)))
        )
        node.handle(.stop)
        node.tick(2, running: Lane.allCases)
        #expect(node.isClosed)
    }

    @Test func readsBeyondTheDiskLimitAreRejectedUntilItCatchesUp() throws {
        let node = try node(maxDiskReads: 2)
        for _ in 0..<2 {
            let requestIDs = (1...3).map { node.get("cold\($0)") }
            let hot = node.get("hot")
            node.run(.read)
            guard case .notServed(.overloaded)? = node.outcome(of: requestIDs[2]) else {
                Issue.record("the third read was admitted")
                return
            }
            #expect(hasValue(node.outcome(of: hot)))
            node.run(.disk)
            #expect(requestIDs.prefix(2).allSatisfy { hasValue(node.outcome(of: $0)) })
            // A new table, which is not open either.
            for number in 1...3 { _ = node.put(Self.value, key: "cold\(number)") }
            node.run(.log, .apply)
            node.engine.requestFlush()
            _ = node.put(Self.value, key: "hot")
            node.run(.log, .apply, .background)
        }
    }
}
