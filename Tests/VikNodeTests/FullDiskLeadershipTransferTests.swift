import Testing
import VikNode
import VikPlatform
import VikTestSupport
import VikWire

/// A full disk in a cluster: members report it to the leader, and a leader that has one transfers leadership to a
/// member that reports room.
@Suite(.needsReleaseBuild) struct FullDiskLeadershipTransferTests {
    private static let enough: UInt64 = 4_000
    private static let patience = ShellHarness.impatient.raft.electionTimeouts.upperBound.ticks

    private static func node() throws -> ShellHarness {
        var options = ShellHarness.impatient
        options.minFreeBytes = enough
        options.sweepInterval = 1_000
        // Only the test determines the free space.
        options.housekeepingInterval = 1_000_000
        let node = try ShellHarness(members: 3, options: options, meetsOthers: false)
        for number in 2...3 { node.connect(number, features: .own) }
        return node
    }

    private static func leader() throws -> ShellHarness {
        let node = try node()
        node.elect()
        node.acknowledge(from: 2, 3)
        try #require(node.core.isLeader && node.core.commit == node.core.lastIndex)
        return node
    }

    /// The members that the leader asks to take over during this many ticks. None of them does.
    private static func successors(of node: ShellHarness, ticks: Int, full: Set<Int>) -> [Int] {
        var successors: [Int] = []
        for _ in 0..<ticks {
            for number in 2...3 {
                let reply = HeartbeatReply(
                    term: node.core.term, round: 0, verified: node.core.lastIndex, isDiskFull: full.contains(number))
                node.step(.heartbeatReply(reply), from: number)
            }
            node.tick(running: Lane.allCases)
            for number in 2...3 {
                successors += node.peers.take(to: number).filter { $0 == .timeoutNow(node.core.term) }.map { _ in number
                }
            }
        }
        return successors
    }

    @Test func fullLeaderTransfersOnlyToAMemberWithAvailableSpace() throws {
        let node = try Self.leader()
        node.handle(.job(.freeSpace(bytes: 0)))
        #expect(Self.successors(of: node, ticks: 3 * Self.patience, full: [2, 3]).isEmpty)
        #expect(Self.successors(of: node, ticks: 3, full: [2]) == [3])
        // It has not taken over, and is not asked constantly.
        #expect(Self.successors(of: node, ticks: 900, full: [2]).isEmpty)
        #expect(Self.successors(of: node, ticks: 200, full: [2]) == [3])
        #expect(node.core.isLeader)
    }

    /// The voter with the most complete log goes first, but that ranking changes between attempts.
    @Test func leadershipIsOfferedToEveryVoterBeforeAnyIsAskedAgain() throws {
        let node = try Self.leader()
        _ = node.put([1])
        node.run(.log)
        node.acknowledge(from: 3)
        node.handle(.job(.freeSpace(bytes: 0)))
        #expect(Self.successors(of: node, ticks: Self.patience + 3, full: []) == [3])
        node.acknowledge(from: 2)
        // Long enough for two more attempts.
        #expect(Self.successors(of: node, ticks: 2_200, full: []) == [2, 3])
    }

    @Test func brieflyFullDiskDoesNotTransferLeadership() throws {
        let node = try Self.leader()
        for _ in 0..<5 {
            node.handle(.job(.freeSpace(bytes: 0)))
            #expect(Self.successors(of: node, ticks: Self.patience - 1, full: []).isEmpty)
            node.handle(.job(.freeSpace(bytes: Self.enough)))
            #expect(Self.successors(of: node, ticks: 10, full: []).isEmpty)
        }
        node.handle(.job(.freeSpace(bytes: 0)))
        #expect(Self.successors(of: node, ticks: Self.patience + 3, full: []).count == 1)
    }

    /// A follower reports room only once it has a margin; otherwise leadership would flap.
    @Test func followerReportsAFullDiskUntilItHasAMargin() throws {
        let node = try Self.node()
        node.step(node.firstAppend, from: 2)
        node.run(.log, .apply)
        let plenty = Self.enough + Self.enough / 4
        for (free, isFull) in [
            (Self.enough, false), (Self.enough - 1, true), (Self.enough, true), (plenty - 1, true), (plenty, false),
            (Self.enough, false), (0, true),
        ] {
            node.handle(.job(.freeSpace(bytes: free)))
            _ = node.peers.take(to: 2)
            node.step(.heartbeat(1, commit: 1), from: 2)
            let reports = node.peers.take(to: 2).compactMap { message in
                if case .heartbeatReply(let reply) = message { reply.isDiskFull } else { nil }
            }
            #expect(reports == [isFull], "\(free) bytes")
        }
    }
}
