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

    /// Ticks between attempts to raise the level: enough to detect a silent member.
    private static let interval = 1_000

    /// The leader of three nodes; the others use protocol versions 1 and 2.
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
        let node = try Self.leader(others: 2, 2)
        #expect(node.core.configuration?.level == .transactions)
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
        let node = try Self.leader(others: 1, 1)
        #expect(node.core.configuration?.level == .first)
        let rejected = node.propose(Self.createsKey)
        node.run()
        #expect(node.rejection(of: rejected) == .notEnabled)
        node.connect(2, version: 2)
        Self.pass(Self.interval, node, answering: [2, 3])
        #expect(node.core.configuration?.level == .first)
        #expect(node.localHello(to: 3).level == .first)
        node.connect(3, version: 2)
        Self.pass(Self.interval, node, answering: [2, 3])
        #expect(node.core.committedConfiguration?.configuration.level == .transactions)
        #expect(node.localHello(to: 3).level == .transactions)
        let requestID = node.propose(Self.createsKey)
        node.run(.log)
        node.acknowledge(from: 2)
        #expect(node.isWritten(requestID))
    }

    /// `-hold-level` at any member.
    @Test func levelDoesNotRiseWhileANodeHoldsIt() throws {
        let node = try Self.leader(others: 2, 2, holding: .first)
        #expect(node.core.configuration?.level == .first && node.localHello(to: 2).highestLevel == .first)
        Self.pass(Self.interval, node, answering: [2, 3])
        #expect(node.core.configuration?.level == .first)
    }

    /// A node that holds back the level must not be locked out of a cluster that is already past it.
    @Test func holdIsIgnoredOnceTheClusterIsPastThatLevel() throws {
        let node = try Self.leader(others: 1, 1, holding: .first)
        var hello = node.hello(of: 2, version: 2)
        hello.minVersion = 2
        node.handle(.peer(.peerAccepted(hello)))
        #expect(node.localHello(to: 2).highestLevel == .transactions)
    }

    /// A member that is down may come back with its older build.
    @Test(.needsReleaseBuild) func levelDoesNotRiseWhileAMemberIsDown() throws {
        let node = try Self.leader(others: 1, 2)
        node.connect(2, version: 2)
        Self.pass(Self.interval, node, answering: [3])
        #expect(node.core.isLeader && node.core.configuration?.level == .first)
        Self.pass(Self.interval, node, answering: [2, 3])
        #expect(node.core.configuration?.level == .transactions)
    }

    /// The member's inbound connection is the first to reveal its version.
    @Test func levelDoesNotRiseIfAMemberReturnsWithAnOlderBuild() throws {
        let node = try Self.leader(others: 1, 2)
        node.connect(2, version: 2)
        node.handle(.peer(.peerAccepted(node.hello(of: 2, version: 1))))
        Self.pass(Self.interval, node, answering: [2, 3])
        #expect(node.core.configuration?.level == .first)
    }

    /// A new leader assumes that all members are up, but has not heard from them.
    @Test func levelDoesNotRiseUntilEveryMemberHasReplied() throws {
        var options = ShellHarness.impatient
        options.housekeepingInterval = 1
        let node = try ShellHarness(members: 3, options: options, meetsOthers: false)
        node.connect(2, version: 1)
        node.connect(3, version: 1)
        node.elect()
        node.handle(.peer(.peerAccepted(node.hello(of: 2, version: 2))))
        node.handle(.peer(.peerAccepted(node.hello(of: 3, version: 2))))
        node.tick(3, answeredBy: [2])
        #expect(node.core.configuration?.level == .first)
        node.tick(3, answeredBy: [2, 3])
        #expect(node.core.configuration?.level == .transactions)
    }

    /// There is no telling which build it will come back with.
    @Test(.needsReleaseBuild) func levelDoesNotRiseWhileAConnectionIsBroken() throws {
        let node = try Self.leader(others: 1, 2)
        node.handle(.peer(.peerAccepted(node.hello(of: 2, version: 2))))
        node.handle(.peer(.peerDisconnected(ShellHarness.member(2))))
        Self.pass(Self.interval, node, answering: [2, 3])
        #expect(node.core.configuration?.level == .first)
        node.connect(2, version: 2)
        Self.pass(Self.interval, node, answering: [2, 3])
        #expect(node.core.configuration?.level == .transactions)
    }
}
