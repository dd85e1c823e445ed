import Testing
import VikNode
import VikPlatform
import VikService
import VikTestSupport
import VikWire

/// How a node behaves if its store is not the one on record or has changed, and how it treats such a peer.
@Suite struct StoreMismatchTests {
    private static func hello(
        _ number: Int, store: StoreID? = nil, state: StoreState = .entries, end: LogEnd? = nil
    ) -> Hello {
        let sender = Hello.Sender(
            member: ShellHarness.member(number), store: store ?? ShellHarness.store(number),
            nodeName: "node\(number)", address: ShellHarness.address(number),
            apiAddress: ShellHarness.apiAddress(number))
        var hello = Hello(
            features: HelloFeatures.own.rawValue, channel: .control, from: sender, to: ShellHarness.member(1),
            clusterID: ClusterID(high: 7, low: 7), state: state)
        hello.logEnd = end
        return hello
    }

    private static func leader() throws -> ShellHarness {
        let node = try ShellHarness(members: 3)
        node.elect()
        node.acknowledge(from: 3)
        return node
    }

    @Test func nodeWhoseStoreIsRejectedReportsTheReason() throws {
        let node = try ShellHarness(members: 3)
        node.step(node.firstAppend, from: 2)
        node.run(.log, .apply)
        // It loses its leader, and is then told.
        node.tick(61)
        node.handle(.peer(.storeRejected(Self.hello(3))))
        node.tick(1)
        let trouble = try #require(node.status.trouble)
        #expect(trouble.contains("node3 refuses this node: other directories are on record"), "\(trouble)")
        #expect(trouble.contains("60 s"), "\(trouble)")
        // A leader contacts it, so it counts after all.
        node.step(.heartbeat(node.core.term), from: 2)
        node.tick(1)
        #expect(node.status.trouble == nil, "\(node.status.trouble ?? "")")
    }

    @Test(arguments: [false, true]) func nodeThatIsShutOutEndsItsWatches(isRemoved: Bool) throws {
        let node = try ShellHarness(members: 3)
        node.step(node.firstAppend, from: 2)
        node.run(.log, .apply)
        node.tick(101)
        #expect(!node.status.endsWatches)

        node.handle(.peer(isRemoved ? .unknownToPeer(Self.hello(3)) : .storeRejected(Self.hello(3))))
        node.tick(1)

        // A new store is rejected for a minute, and then recorded.
        #expect(node.status.endsWatches == isRemoved)
        node.tick(12_000)
        #expect(node.status.endsWatches)
        node.step(.heartbeat(node.core.term), from: 2)
        node.tick(1)
        #expect(!node.status.endsWatches)
    }

    @Test func leaderRejectsAnotherStoreWhileTheRecordedOneIsActive() throws {
        let node = try Self.leader()
        let zombie = Self.hello(2, store: StoreID(high: 2, low: 9))
        #expect(node.storeRejection(of: zombie)?.contains("which are in use: it was replaced") == true)
        #expect(node.storeRejection(of: Self.hello(2)) == nil)
        node.tick(60, answeredBy: [3])
        #expect(node.storeRejection(of: zombie)?.contains("have been silent for 60 s") == true)
        // An inbound connection from the recorded store also counts as contact.
        node.handle(.peer(.peerAccepted(Self.hello(2))))
        #expect(node.storeRejection(of: zombie)?.contains("which are in use") == true)
    }

    @Test func leaderNotifiesAMemberThatHasLostAcknowledgedEntries() throws {
        let node = try Self.leader()
        let last = node.core.lastIndex
        let known = node.core.acknowledgedLog(of: ShellHarness.member(2))
        _ = node.peers.take(to: 2)
        let end = LogEnd(term: node.core.term, durableIndex: 0, durableTerm: 0, commitIndex: 0, commitTerm: 0)
        node.handle(.peer(.peerConnected(Self.hello(2, end: end), at: ShellHarness.address(2), acknowledged: known)))
        node.tick(5, answeredBy: [3])
        let verdict = Message.storeVerdict(StoreVerdict(term: node.core.term, finding: .lost(last)))
        // Immediately, and instead of a heartbeat.
        #expect(node.peers.take(to: 2) == [verdict, verdict])
    }

    @Test(arguments: [false, true])
    func sharedAPIAddressIsReportedUnlessTheOtherMemberWasRemoved(isRemoved: Bool) throws {
        let node = try Self.leader()
        node.acknowledge(from: 2)
        if isRemoved { _ = node.administer(.remove(nodeName: "node2")) }
        var hello = Self.hello(3)
        hello.sender.apiAddress = ShellHarness.apiAddress(2)
        node.handle(.peer(.peerConnected(hello, at: hello.address)))
        #expect(node.lines.contains { $0.contains("the same API address") } == !isRemoved)
    }

    @Test func nodeThatHasLostAcknowledgedEntriesStops() throws {
        let node = try ShellHarness(members: 3)
        node.step(node.firstAppend, from: 2)
        node.run(.log, .apply)
        let write = node.put([1])
        node.step(.storeVerdict(StoreVerdict(term: 1, finding: .lost(9))), from: 2)
        guard case .rolledBack(_, let reason)? = node.failure else {
            Issue.record("the node did not stop: \(String(describing: node.failure))")
            return
        }
        #expect(reason.contains("acknowledged entries up to 9 to node2, which leads in term 1"), "\(reason)")
        #expect(reason.contains("its log ends at 1") && reason.contains("docs/"), "\(reason)")
        #expect(node.status.trouble?.contains("an older copy") == true && node.outcome(of: write) != nil)
        // It no longer votes.
        _ = node.peers.take(to: 3)
        node.step(.voteRequest(9, last: (9, 9)), from: 3)
        node.tick(200)
        #expect(node.peers.take(to: 3).isEmpty)
    }

    @Test func nodeStopsIfTheLeaderContradictsACommittedEntry() throws {
        let node = try ShellHarness(members: 3)
        node.step(node.firstAppend, from: 2)
        node.step(.append(term: 1, after: (1, 1), [1, 1], commit: 3), from: 2)
        node.run(.log, .apply)
        #expect(node.core.commit == 3)
        _ = node.peers.take(to: 3)
        node.step(.append(term: 2, after: (1, 1), [2], commit: 1), from: 3)
        node.run(.log, .apply)
        guard case .rolledBack(_, let reason)? = node.failure else {
            Issue.record("the node did not stop: \(String(describing: node.failure))")
            return
        }
        #expect(reason.contains("entry 2 of term 1 is committed here, and node3, which leads, has one of term 2"))
        #expect(reason.contains("Keep these directories"), "\(reason)")
        #expect(node.peers.take(to: 3).isEmpty)
    }
}
