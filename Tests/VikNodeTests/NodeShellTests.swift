import Testing
import VikPlatform
import VikService
import VikServiceTestSupport
import VikStorage
import VikTestSupport
import VikWire

/// How the shell responds while one of its stages lags.
@Suite struct NodeShellTests {
    /// While flushes are behind, no write is admitted; heartbeats and reads continue.
    @Test func stalledEngineRejectsWritesButServesReads() throws {
        var options = EngineOptions()
        options.memtableMaxBytes = EngineOptions.minMemtableBytes
        let node = try ShellHarness(engineOptions: options)
        let value = [UInt8](repeating: 7, count: 20_000)
        var writes = 0
        while !node.engine.isStalled, writes < 100 {
            let write = node.put(value)
            node.run(.log, .apply)
            guard case .written? = node.outcome(of: write) else {
                Issue.record("write \(writes) ended as \(String(describing: node.outcome(of: write)))")
                return
            }
            writes += 1
        }
        try #require(node.engine.isStalled)
        node.tick()
        let rejected = node.put(value)
        let read = node.get()
        node.tick(29)
        #expect(node.metrics.pressure.current == .stall)
        #expect(node.metrics.pressure.stalls.count == 1 && node.metrics.pressure.stalls.duration == .milliseconds(300))
        guard case .notApplied(.engineBehind)? = node.outcome(of: rejected) else {
            Issue.record("a write at a stalled engine ended as \(String(describing: node.outcome(of: rejected)))")
            return
        }
        guard case .served? = node.outcome(of: read) else {
            Issue.record("a read at a stalled engine ended as \(String(describing: node.outcome(of: read)))")
            return
        }
        node.run(.background)
        let accepted = node.put(value)
        node.run(.log, .apply)
        guard case .written? = node.outcome(of: accepted) else {
            Issue.record("a write after the flush ended as \(String(describing: node.outcome(of: accepted)))")
            return
        }
        node.tick()
        #expect(node.metrics.pressure.current == .none && node.metrics.pressure.stalls.duration == .milliseconds(300))
        #expect(node.metrics.pressure.slowdowns.count == 0)
    }

    @Test func metricsCountEngineWorkAndLogBytes() throws {
        let node = try ShellHarness()
        node.tick()
        let before = node.metrics.logWrittenBytes
        let write = node.put([UInt8](repeating: 7, count: 1_000))
        node.run(.log, .apply)
        #expect(node.isWritten(write))
        node.engine.requestFlush()
        node.run(.background)
        node.tick()
        #expect(node.metrics.work == node.engine.statistics.counters)
        #expect(node.metrics.work.flushes == 1 && node.metrics.work.appliedBytes == 1_003)
        #expect((1_050...1_150).contains(node.metrics.logWrittenBytes - before))
    }

    /// An election does not count as contact with members that did not take part.
    @Test func lastContactIsReportedOnlyForMembersThatHaveReplied() throws {
        let node = try ShellHarness(members: 3)
        node.elect()
        node.tick(20, answeredBy: [2])
        func member(_ number: Int) throws -> MemberStatus {
            try #require(node.status.members.first { $0.id == ShellHarness.member(number) })
        }
        #expect(try member(2).sinceLastContact != nil)
        let silent = try member(3)
        #expect(silent.sinceLastContact == nil && silent.silence ?? .zero >= .milliseconds(190))
        node.acknowledge(from: 3)
        node.tick()
        #expect(try #require(try member(3).sinceLastContact) <= .milliseconds(20))
    }

    /// A read whose index a majority has confirmed was waiting for the engine, not for a majority.
    @Test func readThatTimesOutWaitingForApplyReportsBehind() throws {
        let node = try ShellHarness()
        let write = node.put([1])
        node.run(.log)
        let read = node.get()
        node.run(.log, .read, .disk, .fetch)
        #expect(node.outcome(of: read) == nil)
        node.waitInVain()
        guard case .notServed(.behind)? = node.outcome(of: read) else {
            Issue.record("the read ended as \(String(describing: node.outcome(of: read)))")
            return
        }
        guard case .unknown(.timedOut)? = node.outcome(of: write) else {
            Issue.record("the write ended as \(String(describing: node.outcome(of: write)))")
            return
        }
    }

    /// A few plain entries are applied without the apply lane, and the requests waiting for them complete without it
    /// too.
    @Test func onlyCheapEntriesBypassTheApplyLane() throws {
        let node = try ShellHarness(appliesAtOnce: true)
        let write = node.put([1])
        let read = node.get()
        node.run(.log)
        #expect(node.isWritten(write) && node.waitingJobs(.apply) == 0)
        node.run(.read, .disk, .fetch)
        guard case .served(.value(let value?), _)? = node.outcome(of: read) else {
            Issue.record("the read ended as \(String(describing: node.outcome(of: read)))")
            return
        }
        #expect(value.bytes == [1])

        // Entries that take longer must not delay heartbeats.
        let dear: [() -> [UInt64]] = [
            { [node.put([UInt8](repeating: 0, count: 9_000))] },
            { (0..<17).map { node.put([$0]) } },
            { [node.delete((0..<17).map { "key\($0)" })] },
            { [node.propose(Proposal(Transaction(then: [.deleteRange(start: [1], end: [], limit: 1)])))] },
        ]
        for write in dear {
            let requestIDs = write()
            node.run(.log)
            #expect(node.waitingJobs(.apply) == 1 && !requestIDs.contains(where: node.isWritten))
            node.run(.apply)
            #expect(requestIDs.allSatisfy(node.isWritten))
        }
    }
}
