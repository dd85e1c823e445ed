import Testing
import VikNode
import VikPlatform
import VikService
import VikTestSupport
import VikWire

/// The level of a cluster, while some of its members run an earlier build (invariant 38).
@Suite struct ClusterLevelTests {
    private static let createsKey = Proposal(
        Transaction(conditions: [.init(key: [1], .number(.version, .equal, [0]))], then: [.put(key: [1], value: [2])]))
    private static let needsNewestLevel = Proposal(
        Transaction(conditions: [.init(key: [1], .number(.etcdVersion, .equal, [1]))], then: [.delete(key: [1])]))

    /// Ticks between attempts to raise the level: enough to detect a silent member.
    private static let interval = 1_000

    /// The leader of three nodes, whose others speak these protocol versions.
    private static func leader(others versions: UInt16..., holding level: Level = .newest) throws -> ShellHarness {
        var options = ShellHarness.impatient
        options.housekeepingInterval = .ticks(interval)
        options.heldLevel = level
        let node = try ShellHarness(members: 3, options: options, meetsOthers: false)
        for (number, version) in zip(2..., versions) { node.connect(number, version: version) }
        node.elect()
        node.acknowledge(from: 2, 3)
        try #require(node.core.isLeader && node.core.commit == node.core.lastIndex)
        return node
    }

    private static func pass(_ ticks: Int, _ node: ShellHarness, answering numbers: [Int]) {
        for _ in 0..<ticks {
            node.tick(1, answeredBy: numbers)
            for number in numbers { node.acknowledge(from: number) }
        }
    }

    @Test func newClusterStartsAtTheHighestLevelItsMembersSupport() throws {
        let node = try Self.leader(others: 14, 14)
        #expect(node.core.configuration?.level == .newest)
        let requestID = node.propose(Self.createsKey)
        node.run(.log)
        node.acknowledge(from: 2)
        #expect(node.isWritten(requestID))
    }

    @Test func standaloneNodeAcceptsTransactionsImmediately() throws {
        let node = try ShellHarness()
        let requestID = node.propose(Self.createsKey)
        node.run(.log, .apply)
        #expect(node.isWritten(requestID))
    }

    @Test(.needsReleaseBuild) func levelRisesOnceAllMembersSupportIt() throws {
        let node = try Self.leader(others: 12, 12)
        #expect(node.core.configuration?.level == .oldest)
        let rejected = node.propose(Self.needsNewestLevel)
        node.run()
        #expect(node.rejection(of: rejected) == .notEnabled)
        node.connect(2, version: 14)
        Self.pass(Self.interval, node, answering: [2, 3])
        #expect(node.core.configuration?.level == .oldest)
        #expect(node.localHello(to: 3).level == .oldest)
        node.connect(3, version: 14)
        Self.pass(Self.interval, node, answering: [2, 3])
        #expect(node.core.committedConfiguration?.configuration.level == .newest)
        #expect(node.localHello(to: 3).level == .newest)
        let requestID = node.propose(Self.createsKey)
        node.run(.log)
        node.acknowledge(from: 2)
        #expect(node.isWritten(requestID))
    }

    /// `-hold-level` at any member.
    @Test func levelDoesNotRiseWhileANodeHoldsIt() throws {
        let node = try Self.leader(others: 14, 14, holding: .oldest)
        #expect(node.core.configuration?.level == .oldest && node.localHello(to: 2).highestLevel == .oldest)
        Self.pass(Self.interval, node, answering: [2, 3])
        #expect(node.core.configuration?.level == .oldest)
    }

    /// A node that holds back the level must not be locked out of a cluster that is already past it.
    @Test func holdIsIgnoredOnceTheClusterIsPastThatLevel() throws {
        let node = try Self.leader(others: 12, 12, holding: .oldest)
        var hello = node.hello(of: 2, version: 14)
        hello.minVersion = 14
        node.handle(.peer(.peerAccepted(hello)))
        #expect(node.localHello(to: 2).highestLevel == .newest)
    }

    /// A member that is down may come back with its older build.
    @Test(.needsReleaseBuild) func levelDoesNotRiseWhileAMemberIsDown() throws {
        let node = try Self.leader(others: 12, 14)
        node.connect(2, version: 14)
        Self.pass(Self.interval, node, answering: [3])
        #expect(node.core.isLeader && node.core.configuration?.level == .oldest)
        Self.pass(Self.interval, node, answering: [2, 3])
        #expect(node.core.configuration?.level == .newest)
    }

    /// The member's inbound connection is the first to reveal its version.
    @Test func levelDoesNotRiseIfAMemberReturnsWithAnOlderBuild() throws {
        let node = try Self.leader(others: 12, 14)
        node.connect(2, version: 14)
        node.handle(.peer(.peerAccepted(node.hello(of: 2, version: 12))))
        Self.pass(Self.interval, node, answering: [2, 3])
        #expect(node.core.configuration?.level == .oldest)
    }

    /// A new leader assumes that all members are up, but has not heard from them.
    @Test func levelDoesNotRiseUntilEveryMemberHasReplied() throws {
        var options = ShellHarness.impatient
        options.housekeepingInterval = 1
        let node = try ShellHarness(members: 3, options: options, meetsOthers: false)
        node.connect(2, version: 12)
        node.connect(3, version: 12)
        node.elect()
        node.handle(.peer(.peerAccepted(node.hello(of: 2, version: 14))))
        node.handle(.peer(.peerAccepted(node.hello(of: 3, version: 14))))
        node.tick(3, answeredBy: [2])
        #expect(node.core.configuration?.level == .oldest)
        node.tick(3, answeredBy: [2, 3])
        #expect(node.core.configuration?.level == .newest)
    }

    /// There is no telling which build it will come back with.
    @Test(.needsReleaseBuild) func levelDoesNotRiseWhileAConnectionIsBroken() throws {
        let node = try Self.leader(others: 12, 14)
        node.handle(.peer(.peerAccepted(node.hello(of: 2, version: 14))))
        node.handle(.peer(.peerDisconnected(ShellHarness.member(2))))
        Self.pass(Self.interval, node, answering: [2, 3])
        #expect(node.core.configuration?.level == .oldest)
        node.connect(2, version: 14)
        Self.pass(Self.interval, node, answering: [2, 3])
        #expect(node.core.configuration?.level == .newest)
    }

    @Test func newClusterStartsAtTheOldestLevelThoughAFounderHoldsALowerOne() throws {
        #expect(try Self.leader(others: 1, 14).core.configuration?.level == .oldest)
    }

    @Test func oldStoreRisesWithOnlyAMajorityAndBeforeAnyWrite() throws {
        let node = try ShellHarness(members: 3)
        let stored = Entry(index: 1, term: 1, kind: .configuration, payload: node.configuration.encoded())
        node.step(
            .append(AppendRequest(term: 1, previousIndex: 0, previousTerm: 0, commit: 1, entries: [stored])), from: 2)
        node.run(.log, .apply)
        try #require(node.core.configuration?.level == .first)

        while node.core.role == .follower { node.tick() }
        for isPreVote in [true, false] {
            node.step(.voteReply(VoteReply(term: 2, isPreVote: isPreVote, isGranted: true)), from: 2)
            node.run(.log)
        }
        let writes = [node.put([1]), node.propose(Self.createsKey)]
        node.run(.log)
        #expect(node.core.isLeader && node.core.lastIndex == 2)

        for _ in 0..<3 { node.acknowledge(from: 2) }
        let raised = try #require(node.core.committedConfiguration)
        #expect(raised.index == 3 && raised.configuration.level == .oldest)
        #expect(writes.allSatisfy(node.isWritten))
    }
}
