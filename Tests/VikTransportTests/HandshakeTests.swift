import Testing
import VikTransport
import VikWire

/// What a dialler does when a recovered copy of its cluster replies.
struct HandshakeTests {
    private static func identity(_ id: UInt64, at address: String) throws -> MemberIdentity {
        MemberIdentity(
            id: MemberID(rawValue: id), store: StoreID(high: id, low: id), nodeName: "node\(id)",
            address: try HostPort.parse(address), apiAddress: APIAddress("api:1"))
    }

    private static func dial(successorAt announced: String, state: StoreState, hasStoreOnRecord: Bool) throws
        -> Handshake.DiallerDecision
    {
        let dialler = try identity(1, at: "db1:8081")
        let successor = try identity(2, at: announced)
        var local = LocalHello(clusterID: ClusterID(high: 1, low: 7), state: state)
        local.lastPeerAddress = hasStoreOnRecord ? "db2:8081" : nil
        let acceptor = Handshake(
            successor, LocalHello(clusterID: ClusterID(high: 2, low: 7), state: .entries),
            received: dialler.hello(to: successor.id, on: .control, local), isFromPeer: false, storeRejection: nil)
        let reply = try #require(acceptor.reply(for: acceptor.decideAsAcceptor()))
        return Handshake(dialler, local, received: reply, isFromPeer: true, storeRejection: nil)
            .decideAsDialler(of: successor.id, at: "db2:8081", on: .control)
    }

    @Test(arguments: [
        ("db2:8081", true, true), ("DB2.:8081", true, true), ("db2:8081", false, false), ("spare:8081", true, false),
        ("db2:9081", true, false),
    ])
    func nodeRetiresOnlyForASuccessorAtARecordedMembersAddress(announced: String, isRecorded: Bool, retires: Bool)
        throws
    {
        switch try Self.dial(successorAt: announced, state: .entries, hasStoreOnRecord: isRecorded) {
        case .retire: #expect(retires)
        case .close(let reason): #expect(!retires && reason.description.contains("at \(announced)"))
        case let other: Issue.record("\(other)")
        }
    }

    @Test(arguments: [StoreState.empty, .voted]) func nodeWithoutEntriesAsksToJoinASuccessor(state: StoreState) throws {
        let decision = try Self.dial(successorAt: "db2:8081", state: state, hasStoreOnRecord: false)
        if case .unknownToPeer = decision { return }
        Issue.record("\(decision)")
    }

    @Test(arguments: [("db2:8081", true), ("DB2.:8081", true), ("next:8081", true), ("db2:9081", false)])
    func bothSidesAcceptAMemberOnlyAtItsAddress(announced: String, isAccepted: Bool) throws {
        let own = try Self.identity(1, at: "db1:8081")
        var local = LocalHello(clusterID: ClusterID(high: 1, low: 7), state: .entries)
        let hello = try Self.identity(2, at: announced).hello(to: own.id, on: .control, local)
        local.peerAddresses = ["db2:8081", "next:8081"]
        let handshake = Handshake(own, local, received: hello, isFromPeer: true, storeRejection: nil)
        #expect((handshake.decideAsAcceptor() == .accept) == isAccepted)
        #expect((handshake.reply(for: handshake.decideAsAcceptor()) != nil) == isAccepted)
        #expect((handshake.decideAsDialler(of: hello.member, at: "db2:8081", on: .control) == .accept) == isAccepted)
    }
}
