import Testing
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikStorage
import VikTestSupport
import VikWire

/// A job that hangs on any lane is noticed, reported, and costs a leader its leadership (invariant 46).
@Suite(.needsReleaseBuild) struct NodeHealthTests {
    private static let limit = NodeOptions().laneStallTime.ticks

    /// Gives the lane a job.
    private static func occupy(_ lane: Lane, of node: ShellHarness) {
        // Otherwise the first scan for deadlines would open the table.
        node.tick(5)
        _ = node.put("key", bytes: 5_000)
        node.run(.log, .apply)
        if lane == .background || lane == .disk { node.engine.requestFlush() }
        if lane == .disk { node.run(.background) }
        if lane == .fetch { _ = node.propose(Proposal(LeaseCommand.grant(ttl: .seconds(1)))) }
        _ = lane == .watch ? node.read(.changes(after: node.core.lastIndex - 1, maxBytes: 1 << 20)) : node.get()
    }

    @Test(arguments: [Lane.background, .read, .disk, .fetch, .watch])
    func hungJobIsReportedUntilItFinishes(lane: Lane) throws {
        let node = try ShellHarness()
        let others = Lane.allCases.filter { $0 != lane }
        Self.occupy(lane, of: node)
        node.tick(Self.limit - 5, running: others)
        #expect(node.status.diskStall == nil)
        node.tick(105, running: others)
        #expect(node.status.diskStall?.hasPrefix("a job of the \(lane) lane has made no progress for") == true)
        #expect(node.metrics.laneIdleTimes[lane.rawValue] >= .seconds(5))
        node.tick(2, running: Lane.allCases)
        #expect(node.status.diskStall == nil && node.metrics.laneIdleTimes.allSatisfy { $0 <= .tick })
        #expect(node.lines.count { $0.contains("a job makes no progress") } == 1)
    }

    @Test func watchStartsWhileReadsOfTheLogAndTheTablesHang() throws {
        let node = try ShellHarness()
        Self.occupy(.watch, of: node)
        let starts = [nil, node.core.lastIndex - 1].map { node.read(.changes(after: $0, maxBytes: 0)) }
        node.tick(running: [.log, .apply, .read])
        #expect(starts.allSatisfy { if case .served? = node.outcome(of: $0) { true } else { false } })
        #expect(node.waitingJobs(.watch) == 1)
    }

    @Test func laneWithALongQueueIsNotHung() throws {
        let node = try ShellHarness()
        for _ in 0..<30 {
            for _ in 0..<2 {
                _ = node.get()
                node.tick(50, running: [.log, .fetch])
            }
            node.runNewest(.read)
            #expect(node.status.diskStall == nil)
        }
    }

    /// A leader whose flush hangs, among followers that report their health.
    ///
    /// - Returns: the members that it asked to take over.
    private static func successors(unhealthy: [Int]) throws -> [Int] {
        let node = try ShellHarness(members: 3)
        node.elect()
        node.engine.requestFlush()
        var asked: [Int] = []
        for tick in 0..<limit + 500 {
            node.tick()
            for number in [2, 3] {
                let health = HealthReport(isUnhealthy: unhealthy.contains(number))
                let reply = HeartbeatReply(
                    term: node.core.term, round: 0, verified: node.core.lastIndex, health: health)
                node.step(.heartbeatReply(reply), from: number)
                node.acknowledge(from: number)
                if node.peers.take(to: number).contains(where: { $0.type == .timeoutNow }) { asked.append(number) }
            }
            if tick < limit - 2 { #expect(asked.isEmpty) }
        }
        return asked
    }

    @Test(arguments: [2, 3]) func stalledLeaderTransfersToTheVoterThatIsHealthy(healthy: Int) throws {
        #expect(Set(try Self.successors(unhealthy: [5 - healthy])) == [healthy])
    }

    @Test func stalledLeaderTriesEachVoterThatDeclines() throws {
        #expect(Set(try Self.successors(unhealthy: [])) == [2, 3])
    }

    @Test func leadershipStaysIfAllVotersAreStalled() throws {
        #expect(try Self.successors(unhealthy: [2, 3]).isEmpty)
    }

    @Test func followerReportsItsHealth() throws {
        let node = try ShellHarness(members: 3)
        node.step(node.firstAppend, from: 2)
        node.run(.log, .apply)
        func report(after ticks: Int, running lanes: [Lane]) -> HealthReport? {
            for _ in 0..<ticks {
                node.tick(running: lanes)
                node.step(.heartbeat(1), from: 2)
            }
            guard case .heartbeatReply(let reply)? = node.peers.take(to: 2).last(where: { $0.type == .heartbeatReply })
            else { return nil }
            return reply.health
        }
        #expect(report(after: 5, running: Lane.allCases) == HealthReport())
        node.engine.requestFlush()
        let hung = try #require(report(after: Self.limit + 5, running: [.log]))
        #expect(hung.isUnhealthy && hung.pace != nil)
        // A disk that has just hung may do so again.
        #expect(report(after: 5, running: Lane.allCases)?.isUnhealthy == true)
        #expect(report(after: 1_000, running: Lane.allCases) == HealthReport())
    }
}
