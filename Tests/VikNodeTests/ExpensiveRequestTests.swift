import Testing
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikStorage
import VikTestSupport
import VikWire

/// A few requests can cause a lot of work. Both the cost of applying them and the memory they hold must be bounded.
@Suite struct ExpensiveRequestTests {
    private static let transaction = Proposal(Transaction(then: [.put(key: [1], value: [1])]))

    /// The apply lane stays busy until the test releases it.
    private static func busyNode() throws -> ShellHarness {
        let node = try ShellHarness(members: 3, options: NodeOptions())
        node.elect()
        _ = node.put([1])
        node.run(.log)
        node.step(.appendReply(AppendReply(term: node.core.term, outcome: .matched(node.core.lastIndex))), from: 2)
        return node
    }

    private static func wait(_ ticks: Int, _ node: ShellHarness) {
        for _ in 0..<ticks {
            node.tick(running: [.log, .read, .disk, .fetch])
            for number in [2, 3] {
                node.step(
                    .heartbeatReply(HeartbeatReply(term: node.core.term, round: 0, verified: node.core.lastIndex)),
                    from: number)
            }
        }
    }

    @Test func applyBacklogRejectsWritesUntilItIsWorkedOff() throws {
        let node = try Self.busyNode()
        Self.wait(40, node)
        let early = [node.propose(Self.transaction), node.put([2])]
        Self.wait(NodeOptions().maxQueueTime.ticks, node)
        let late = [node.propose(Self.transaction), node.put([4])]
        node.run(.log)
        #expect(late.allSatisfy { node.rejection(of: $0) == .overloaded })
        node.acknowledge(from: 2)
        #expect(early.allSatisfy { node.isWritten($0) })
        // At once, not after the next tick.
        let next = [node.propose(Self.transaction), node.put([5])]
        node.run(.log)
        node.acknowledge(from: 2)
        #expect(next.allSatisfy { node.isWritten($0) })
    }

    @Test func oneTokenCannotTakeAllPinnedStates() throws {
        let node = try ShellHarness()
        _ = [node.put([1], key: "a"), node.put([1], key: "b")]
        node.run(.log, .apply)
        func pins(as token: TokenID) -> Bool {
            let read = node.read(.pinned(.new, RangeQuery(start: [], end: [], limit: 1, maxBytes: 1 << 20)), as: token)
            node.run(.log, .read)
            return if case .served? = node.outcome(of: read) { true } else { false }
        }
        #expect([1, 1, 1, 1, 1].map(pins) == [true, true, true, true, false])
        #expect([2, 2, 2, 1, 3].map(pins) == [true, true, false, false, true])
    }

    private static func nodeWithSmallMemtables() throws -> ShellHarness {
        var engineOptions = EngineOptions()
        engineOptions.memtableMaxBytes = 1 << 20
        return try ShellHarness(engineOptions: engineOptions)
    }

    private func write(_ bytes: Int, to node: ShellHarness) {
        for _ in 0..<bytes / 50_000 {
            let write = node.put([UInt8](repeating: 7, count: 50_000), key: "\(UInt64.random(in: 0 ... .max))")
            node.run(.log, .apply, .background)
            #expect(node.isWritten(write))
        }
    }

    private func page(_ pin: Pin, from start: [UInt8] = [], of node: ShellHarness) -> RangePage? {
        let query = RangeQuery(start: start, end: [], limit: 1, maxBytes: 1 << 20, content: .keys)
        let read = node.read(.pinned(pin, query))
        node.run(.log, .read, .disk, .fetch)
        guard case .served(.page(let page), _)? = node.outcome(of: read) else { return nil }
        return page
    }

    @Test func finishedScansAreEvictedBeforeOneThatIsBeingRead() throws {
        let node = try Self.nodeWithSmallMemtables()
        write(900_000, to: node)
        let first = try #require(page(.new, of: node))
        for _ in 0..<3 {
            node.tick(2)
            write(900_000, to: node)
            let pin = try #require(page(.new, of: node)?.pin)
            #expect(page(.kept(pin), from: [0xff], of: node)?.items.isEmpty == true)
        }
        node.tick(2)
        #expect(node.metrics.pinnedStates < 4)
        #expect(page(.kept(try #require(first.pin)), from: try #require(first.next), of: node)?.items.count == 1)
    }

    /// The memtables of pinned states count the same as the engine's own.
    @Test func oldestPinnedStatesAreEvictedAtTheMemtableLimit() throws {
        let node = try Self.nodeWithSmallMemtables()
        var pages: [RangePage] = []
        for _ in 0..<4 {
            write(900_000, to: node)
            pages.append(try #require(page(.new, of: node)))
            node.tick(2)
        }
        #expect(node.metrics.pinnedStates < 4 && node.metrics.pinnedStates > 0)
        // The newest is still there, with the same contents.
        let newest = pages[3]
        #expect(page(.kept(try #require(newest.pin)), from: try #require(newest.next), of: node)?.items.count == 1)
        #expect(page(.kept(try #require(pages[0].pin)), from: try #require(pages[0].next), of: node) == nil)
        // The table disk hangs, and no work piles up behind it.
        node.tick(10, running: [.log, .apply])
        #expect(node.waitingJobs(.read) + node.waitingJobs(.fetch) < 5)
    }
}
