import Testing
import VikNode
import VikPlatform
import VikWire

/// What a node concludes from where a member replies: where a successor can replace it (invariant 54), and which
/// address it has (invariant 57).
struct MemberAddressTests {
    private enum Event {
        case moves(to: String)
        /// At its recorded address, while it still announces its first one.
        case acceptsDial
    }

    private static let events: [Event] = [
        .moves(to: ShellHarness.address(3)), .moves(to: "spare:7000"), .moves(to: "alias:7000"), .acceptsDial,
    ]

    /// The node starts empty, and has not reached member 3.
    @Test func addressChangesOnlyWhenTheMemberAcceptsADial() throws {
        var histories: [[Event]] = [[]]
        for _ in 0..<4 { histories = histories.flatMap { history in Self.events.map { history + [$0] } } }
        for history in histories {
            let node = try ShellHarness(members: 3, meetsOthers: false)
            node.connect(2)
            node.step(node.firstAppend, from: 2)
            node.run(.log, .apply)
            var recorded = ShellHarness.address(3)
            var expected = recorded
            for event in history {
                switch event {
                case .moves(let address):
                    recorded = address
                    Self.record(address, in: node)
                case .acceptsDial:
                    expected = recorded
                    node.handle(.peer(.peerConnected(node.hello(of: 3), at: recorded)))
                }
                try #require(node.core.configuration?.member(ShellHarness.member(3))?.address == recorded)
                try #require(node.localHello(to: 3).lastPeerAddress == expected, "\(history)")
            }
        }
    }

    private static func follower() throws -> ShellHarness {
        let node = try ShellHarness(members: 3, meetsOthers: false)
        node.connect(2, features: .own)
        node.step(node.firstAppend, from: 2)
        node.run(.log, .apply)
        record(ShellHarness.address(3), in: node)
        return node
    }

    private static func tell(_ node: ShellHarness, _ address: String, at index: LogIndex, cluster: ClusterID? = nil) {
        let reply = AddressReply(
            clusterID: cluster ?? node.configuration.clusterID, configurationIndex: index, lastIndex: index,
            lastTerm: 1, places: [.init(member: ShellHarness.member(3), address: address)])
        node.handle(.peer(.addresses(reply)))
        node.tick()
    }

    @Test func replyCountsOnlyWhileItIsNewerThanTheLogAndEveryOtherReply() throws {
        let node = try Self.follower()
        let index = node.core.lastIndex
        Self.tell(node, "older:1", at: index - 1)
        Self.tell(node, "foreign:1", at: index + 9, cluster: ClusterID(high: 77, low: 77))
        #expect(node.localHello(to: 3).peerAddresses == [ShellHarness.address(3)])
        Self.tell(node, "newest:1", at: index + 2)
        Self.tell(node, "newer:1", at: index + 1)
        #expect(node.localHello(to: 3).peerAddresses == ["newest:1"])
        for address in ["newer:1", "newest:1", "later:1"] { Self.record(address, in: node) }
        #expect(node.localHello(to: 3).peerAddresses == ["later:1"])
    }

    @Test func fetchedAddressNeverCountsForRetiring() throws {
        let node = try Self.follower()
        Self.tell(node, "fetched:1", at: node.core.lastIndex + 1)
        node.handle(.peer(.peerConnected(node.hello(of: 3), at: "fetched:1")))
        #expect(node.localHello(to: 3).lastPeerAddress == ShellHarness.address(3))
    }

    @Test func uncommittedMoveCountsOnceTheMemberCallsFromItsNewAddress() throws {
        let node = try Self.follower()
        Self.record("new:1", isCommitted: false, in: node)
        #expect(node.localHello(to: 3).peerAddresses == [ShellHarness.address(3), "new:1"])
        var hello = node.hello(of: 3)
        hello.sender.address = "new:1"
        node.handle(.peer(.peerAccepted(hello)))
        #expect(!node.localHello(to: 3).admitsPeer(at: ShellHarness.address(3)))
    }

    /// The old machines of a moved majority can elect a leader among themselves.
    @Test(arguments: [false, true]) func nodeWithALeaderAsksOnlyIfAMemberRejectsIt(isRejected: Bool) throws {
        let node = try Self.follower()
        let state = LinkState.failed(isRejected ? .rejected : .refused, error: "")
        let link = PeerLinks(
            member: ShellHarness.member(3), address: ShellHarness.address(3), nodeName: nil, outgoing: state,
            incoming: .unexplained)
        node.handle(.peer(.linksChanged([link])))
        node.tick()
        #expect(node.core.leader != nil && node.peers.asked.isEmpty != isRejected)
    }

    @Test func movedMemberCountsForNoFurtherMoveUntilItRespondsAgain() throws {
        let node = try ShellHarness(members: 3)
        node.elect()
        node.acknowledge(from: 2, 3)
        for _ in 0..<3 {
            node.tick(2, answeredBy: [2, 3])
            node.acknowledge(from: 2, 3)
        }
        func isProposed(_ name: String) -> Bool {
            let before = node.core.lastIndex
            _ = node.administer(.setMember(nodeName: name, address: "new-\(name):1", becomesVoter: true))
            return node.core.lastIndex > before
        }
        try #require(isProposed("node2"))
        node.run(.log)
        node.acknowledge(from: 2, 3)
        #expect(!isProposed("node3"))
        node.tick(1, answeredBy: [2])
        #expect(isProposed("node3"))
    }

    private static func record(_ address: String, isCommitted: Bool = true, in node: ShellHarness) {
        var members = node.configuration.members
        for position in members.indices where members[position].id == ShellHarness.member(3) {
            members[position].address = address
        }
        let configuration = Configuration(clusterID: node.configuration.clusterID, members: members)
        let last = node.core.lastIndex
        let entry = Entry(index: last + 1, term: 1, kind: .configuration, payload: configuration.encoded())
        let commit = isCommitted ? last + 1 : last
        let request = AppendRequest(term: 1, previousIndex: last, previousTerm: 1, commit: commit, entries: [entry])
        node.step(.append(request), from: 2)
        node.run(.log, .apply)
    }
}
