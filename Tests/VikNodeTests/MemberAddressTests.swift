import Testing
import VikNode
import VikPlatform
import VikWire

/// What a node concludes from where a member replies: where a successor can replace it (invariant 54), and whether it
/// has a move pending (invariant 57).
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

    private enum MoveStep: CaseIterable {
        case committedMove, uncommittedMove
        /// The member accepts a dial, and announces the dialled address.
        case arrival
        /// The dialled address is a name for the member's old machine.
        case replyThroughAlias
    }

    @Test func addressIsConfirmedOnlyOnceTheMemberHasAnnouncedTheNewestOne() throws {
        var histories: [[MoveStep]] = [[]]
        for _ in 0..<4 { histories = histories.flatMap { history in MoveStep.allCases.map { history + [$0] } } }
        for history in histories {
            let node = try ShellHarness(members: 3, meetsOthers: false)
            node.connect(2)
            node.step(node.firstAppend, from: 2)
            node.run(.log, .apply)
            var newest = ShellHarness.address(3)
            var dialled = newest
            var expected = false
            for (number, step) in history.enumerated() {
                var reply = node.hello(of: 3)
                switch step {
                case .committedMove, .uncommittedMove:
                    // A configuration is appended only once the one before it is committed.
                    dialled = newest
                    newest = "machine\(number):7000"
                    if step == .committedMove { dialled = newest }
                    Self.record(newest, isCommitted: step == .committedMove, in: node)
                    expected = false
                case .arrival:
                    reply.sender.address = dialled
                    node.handle(.peer(.peerConnected(reply, at: dialled)))
                    expected = dialled == newest
                case .replyThroughAlias:
                    reply.sender.address = "old:7000"
                    node.handle(.peer(.peerConnected(reply, at: dialled)))
                }
                try #require(node.localHello(to: 3).isPeerAddressConfirmed == expected, "\(history)")
            }
        }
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
