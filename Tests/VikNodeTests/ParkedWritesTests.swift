import Testing
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// Writes that arrive while there is no known leader, or during a leadership transfer, wait briefly in a bounded queue.
@Suite struct ParkedWritesTests {
    private static func node(_ change: (inout NodeOptions) -> Void = { _ in }) throws -> ShellHarness {
        var options = ShellHarness.impatient
        change(&options)
        return try ShellHarness(members: 3, options: options)
    }

    @Test func parkedWritesAreProposedOnceThisNodeLeads() throws {
        let node = try Self.node()
        let writes = (0..<3).map { _ in node.put([1]) }
        node.run()
        #expect(writes.allSatisfy { node.outcome(of: $0) == nil })
        node.elect()
        node.acknowledge(from: 2)
        #expect(writes.allSatisfy { node.isWritten($0) })
        // In arrival order.
        #expect(node.core.lastIndex == 4)
    }

    @Test func parkedWritesAreRedirectedToTheNewLeader() throws {
        let node = try Self.node()
        let writes = (0..<3).map { _ in node.put([1]) }
        node.run()
        node.step(.heartbeat(1), from: 3)
        for write in writes {
            #expect(node.rejection(of: write) == .notLeader(leader: APIAddress(ShellHarness.apiAddress(3))))
        }
        // And so is the next one, at once.
        #expect(node.rejection(of: node.putAndRun([1])) == .notLeader(leader: APIAddress(ShellHarness.apiAddress(3))))
    }

    @Test func parkedWritesTimeOutWithoutALeader() throws {
        let node = try Self.node { $0.leaderWait = 20 }
        let early = node.put([1])
        node.tick(10)
        let late = node.put([1])
        node.tick(9)
        #expect(node.outcome(of: early) == nil)
        node.tick(1)
        #expect(node.rejection(of: early) == .noQuorum && node.outcome(of: late) == nil)
        node.tick(9)
        #expect(node.outcome(of: late) == nil)
        node.tick(1)
        #expect(node.rejection(of: late) == .noQuorum)
    }

    @Test func parkedWritesAreBoundedInNumber() throws {
        let node = try Self.node {
            $0.leaderWait = 20
            $0.maxWaitingWrites = 3
        }
        let early = node.put([1])
        node.tick(10)
        let late = (0..<2).map { _ in node.put([1]) }
        #expect(node.rejection(of: node.putAndRun([1])) == .overloaded)
        #expect(([early] + late).allSatisfy { node.outcome(of: $0) == nil })
        // The first one has timed out, which frees one slot.
        node.tick(10)
        #expect(node.rejection(of: early) == .noQuorum)
        #expect(node.outcome(of: node.putAndRun([1])) == nil)
        #expect(node.rejection(of: node.putAndRun([1])) == .overloaded)
    }

    @Test func parkedWritesAreBoundedInBytes() throws {
        let node = try Self.node {
            $0.leaderWait = 20
            $0.raft.maxUncommittedBytes = 100_000
        }
        // While the total is under the limit, a write is accepted whole.
        let value = [UInt8](repeating: 7, count: 60_000)
        for _ in 0..<2 {
            let parked = [node.put(value), node.put(value)]
            #expect(node.rejection(of: node.putAndRun(value)) == .overloaded)
            #expect(parked.allSatisfy { node.outcome(of: $0) == nil })
            // Writes that have timed out no longer count.
            node.tick(20)
            #expect(parked.allSatisfy { node.rejection(of: $0) == .noQuorum })
        }
    }

    @Test func parkedWritesAreRejectedWhenTheNodeStops() throws {
        let node = try Self.node()
        let write = node.putAndRun([1])
        node.handle(.stop)
        #expect(node.rejection(of: write) == .noQuorum)
    }

    // MARK: During a leadership transfer

    private static func handingOver() throws -> (node: ShellHarness, change: UInt64) {
        let node = try node()
        node.elect()
        node.acknowledge(from: 3)
        let change = node.administer(.transferLeadership(to: "node2"))
        node.run()
        #expect(node.core.isTransferringLeadership)
        return (node, change)
    }

    @Test func parkedWritesAreRedirectedAfterALeadershipTransfer() throws {
        let (node, change) = try Self.handingOver()
        let write = node.putAndRun([1])
        #expect(node.outcome(of: write) == nil)
        let request = VoteRequest(
            term: 2, isPreVote: false, isLeadershipTransfer: true, lastIndex: node.core.lastIndex, lastTerm: 1)
        node.step(.voteRequest(request), from: 2)
        node.run(.log)
        #expect(node.peers.take(to: 2).contains(.vote(2, granted: true)) && node.outcome(of: write) == nil)
        node.step(.heartbeat(2), from: 2)
        #expect(node.rejection(of: write) == .notLeader(leader: APIAddress(ShellHarness.apiAddress(2))))
        guard case .changed? = node.outcome(of: change) else {
            Issue.record("the hand-over ended as \(String(describing: node.outcome(of: change)))")
            return
        }
    }

    @Test func parkedWritesAreProposedIfTheLeadershipTransferFails() throws {
        let (node, change) = try Self.handingOver()
        let write = node.putAndRun([1])
        node.tick(29, answeredBy: [2, 3])
        #expect(node.outcome(of: write) == nil && node.core.isTransferringLeadership)
        node.tick(1, answeredBy: [2, 3])
        #expect(!node.core.isTransferringLeadership && node.core.isLeader)
        node.acknowledge(from: 2)
        #expect(node.isWritten(write))
        guard case .notChanged(.busy)? = node.outcome(of: change) else {
            Issue.record("the hand-over ended as \(String(describing: node.outcome(of: change)))")
            return
        }
    }

    @Test func parkedWritesAreBoundedDuringALeadershipTransfer() throws {
        let node = try Self.node { $0.maxWaitingWrites = 2 }
        node.elect()
        // A proposed but uncommitted write also counts.
        let proposed = node.putAndRun([1])
        _ = node.administer(.transferLeadership(to: "node2"))
        let parked = node.putAndRun([1])
        #expect(node.rejection(of: node.putAndRun([1])) == .overloaded)
        #expect(node.outcome(of: proposed) == nil && node.outcome(of: parked) == nil)
    }
}

extension ShellHarness {
    fileprivate func putAndRun(_ value: [UInt8]) -> UInt64 {
        let requestID = put(value)
        run()
        return requestID
    }
}
