import NIOCore
import Synchronization
import Testing
import VikNetworkTestSupport
import VikTestSupport
import VikTransportTestSupport
import VikWire

/// Peers that present a different store from the one on record, and what handshakes report about logs.
@Suite struct TransportStoresTests {
    private static let clusterID = ClusterID(high: 1, low: 1)

    /// Both sides log the reason once; the dialler is told, and keeps retrying.
    @Test func peerWithARejectedStoreIsNotifiedAndKeepsRetrying() async throws {
        let node = TransportNode(1)
        let former = TransportNode(3)
        try await TransportNode.running([node, former]) {
            try await node.start(clusterID: Self.clusterID, state: .entries)
            try await former.start(clusterID: Self.clusterID, state: .entries)
            node.stores.withLock { $0.rejected = former.store }
            try await node.setPeers([former])
            try await former.setPeers([node])
            try await eventually("several answers") { former.seen.withLock { $0.rejectedBy.count >= 6 } }
            for hello in former.seen.withLock({ $0.rejectedBy }) {
                #expect(hello.member == node.member && hello.isStoreRejected && hello.clusterID == Self.clusterID)
            }
            #expect(node.seen.withLock { $0.connected.isEmpty && $0.accepted.isEmpty })
            #expect(former.seen.withLock { $0.connected.isEmpty })
            #expect(former.log.warnings.count { $0.contains("others are on record for this member") } == 2)
            // Two rejected links, and the inbound dialler.
            #expect(node.log.warnings.count { $0.contains("a store that the test refuses") } == 3)

            node.stores.withLock { $0.rejected = nil }
            try await eventually("its links") {
                [node, former].allSatisfy { $0.seen.withLock { $0.up.count == 2 } }
            }
        }
    }

    /// What a raw dialler with a rejected store receives before the connection closes.
    private static func answer(_ change: (inout Hello) -> Void) async throws -> Hello? {
        let node = TransportNode(1)
        let other = TransportNode(3)
        var answer: Hello?
        try await TransportNode.running([node]) {
            try await node.start(clusterID: clusterID, state: .entries)
            node.stores.withLock { $0.rejected = StoreID(high: 3, low: 3) }
            try await node.setPeers([(other.member, try HostPort(host: "127.0.0.1", port: Ports.take()))])
            var hello = Hello.from(3, to: 1, .bulk)
            hello.clusterID = clusterID
            change(&hello)
            answer = try await node.rejection(of: hello)
        }
        return answer
    }

    @Test func rejectedStoreIsFlaggedInTheReply() async throws {
        let answer = try #require(try await Self.answer { $0.features = HelloFeatures.own.rawValue })
        #expect(answer.isStoreRejected && answer.channel == .bulk && answer.peer == MemberID(rawValue: 3))
    }

    @Test func peerWithoutTheFeaturesOfTheLastReleaseIsOutdated() async throws {
        let node = TransportNode(1)
        try await TransportNode.running([node]) {
            try await node.start()
            try await node.setPeers([(MemberID(rawValue: 3), try HostPort(host: "127.0.0.1", port: Ports.take()))])
            var hello = Hello.from(3, to: 1, .control)
            hello.features = HelloFeatures.own.subtracting(.checks).rawValue
            _ = try await node.rejection(of: hello)
            #expect(node.log.warnings.contains { $0.contains("runs an outdated release") }, "\(node.log.warnings)")
        }
    }

    /// A reply has the end of the log, and only the features that the dialler knows.
    @Test func helloReplyUsesOnlyFeaturesThatTheDiallerSupports() async throws {
        let end = LogEnd(term: 3, durableIndex: 9, durableTerm: 2, commitIndex: 8, commitTerm: 2)
        for (features, isTold) in [
            (HelloFeatures.required.rawValue, false), (HelloFeatures.own.rawValue, true), (.max, true),
        ] {
            let node = TransportNode(1)
            let other = TransportNode(3)
            try await TransportNode.running([node]) {
                try await node.start(clusterID: Self.clusterID, state: .entries, logEnd: end)
                try await node.setPeers([(other.member, try HostPort(host: "127.0.0.1", port: Ports.take()))])
                var hello = Hello.from(3, to: 1, .control)
                hello.features = features
                let raw = try await RawPeer.dial(node.port)
                try await raw.send(hello.dialled)
                let frame = try #require(try await raw.next(.helloReply))
                let answer = try Hello(from: frame)
                #expect(answer.logEnd == (isTold ? end : nil))
                #expect(answer.features & ~features == 0)
                try await raw.close()
            }
        }
    }

    /// This node's knowledge is captured at the time it sends its Hello.
    @Test func connectionReportsTheAcknowledgedLogCapturedAtItsHello() async throws {
        try await TransportNode.cluster(2) { nodes in
            for (node, peer) in zip(nodes, nodes.reversed()) {
                #expect(
                    node.seen.withLock { $0.acknowledged }.allSatisfy {
                        $0 == AcknowledgedLog(term: 1, store: node.store, index: LogIndex(peer.member.rawValue))
                    })
            }
        }
    }

    /// A connection from another store does not displace one from the store on record, but the reverse does happen.
    @Test func recordedStoreEvictsConnectionsOfOtherStores() async throws {
        let node = TransportNode(1)
        let other = TransportNode(3)
        try await TransportNode.running([node]) {
            try await node.start(clusterID: Self.clusterID, state: .entries)
            try await node.setPeers([(other.member, try HostPort(host: "127.0.0.1", port: Ports.take()))])
            let recorded = StoreID(high: 8, low: 8)
            node.stores.withLock { $0.onRecord = recorded }
            func dial(_ store: StoreID) async throws -> RawPeer {
                var hello = Hello.from(3, to: 1, .control)
                hello.sender.store = store
                let raw = try await RawPeer.dial(node.port)
                try await raw.send(hello.dialled)
                _ = try #require(try await raw.next(.helloReply))
                return raw
            }
            func heartbeats(_ raw: RawPeer, _ round: UInt64) async throws {
                let before = node.seen.withLock { $0.messages.count }
                try await raw.send(Message.heartbeat(round: round).frame)
                try await eventually("a message") { node.seen.withLock { $0.messages.count == before + 1 } }
            }
            let first = try await dial(recorded)
            let zombie = try await dial(StoreID(high: 9, low: 9))
            try await heartbeats(first, 1)
            try await heartbeats(zombie, 2)
            let secondZombie = try await dial(StoreID(high: 7, low: 7))
            try await eventually("one of them is enough") { zombie.isClosed }
            try await heartbeats(first, 3)
            let second = try await dial(recorded)
            try await eventually("the end of both") { first.isClosed && secondZombie.isClosed }
            try await heartbeats(second, 4)
            try await second.close()
        }
    }

    /// The store on record dials while this node is connected to another one at that address.
    @Test func linksToAnotherStoreCloseWhenTheRecordedStoreDials() async throws {
        let node = TransportNode(1)
        let zombie = TransportNode(3)
        try await TransportNode.running([node, zombie]) {
            try await node.start(clusterID: Self.clusterID, state: .entries)
            try await zombie.start(clusterID: Self.clusterID, state: .entries)
            try await zombie.setPeers([node])
            try await node.setPeers([zombie])
            try await eventually("its links") { node.seen.withLock { $0.up.count == 2 } }
            let recorded = StoreID(high: 8, low: 8)
            node.stores.withLock { $0 = (zombie.store, recorded) }
            var hello = Hello.from(3, to: 1, .control)
            hello.sender.store = recorded
            let raw = try await RawPeer.dial(node.port)
            try await raw.send(hello.dialled)
            try await eventually("no link to the other") {
                node.seen.withLock { $0.up.isEmpty && $0.disconnected.count == 2 }
            }
            try await raw.close()
        }
    }
}
