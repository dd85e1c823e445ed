import Synchronization
import Testing
import VikNetworkTestSupport
import VikTestSupport
import VikTransport
import VikTransportTestSupport
import VikWire

/// Silent connections lock out neither members nor each other.
@Suite struct TransportStrangersTests {
    /// From another machine, or from the peers' machine.
    @Test(arguments: ["127.0.0.9", "127.0.0.1"])
    func membersConnectDespiteAFloodOfSilentConnections(host: String) async throws {
        let nodes = [TransportNode(1), TransportNode(2)]
        try await TransportNode.running(nodes) {
            var strangers: [RawPeer] = []
            for node in nodes {
                try await node.start()
                // A member at 127.0.0.1 that is not running.
                try await node.setPeers([(MemberID(rawValue: 3), try HostPort(host: "127.0.0.1", port: 1))])
                for _ in 0..<70 { strangers.append(try await RawPeer.dial(node.port, from: host)) }
            }
            for node in nodes { try await node.setPeers(nodes.filter { $0 !== node }) }
            try await eventually("both links both ways") {
                nodes.allSatisfy { $0.seen.withLock { $0.up.count == 2 && $0.accepted.count == 2 } }
            }
            for stranger in strangers { try await stranger.close() }
        }
    }

    @Test func addressWithTheMostSilentConnectionsIsEvictedFirst() async throws {
        let node = TransportNode(1)
        try await TransportNode.running([node]) {
            try await node.start(configure: { $0.maxStrangers = 4 })
            let first = try await RawPeer.dial(node.port, from: "127.0.0.8")
            var crowd: [RawPeer] = []
            for _ in 0..<10 { crowd.append(try await RawPeer.dial(node.port, from: "127.0.0.9")) }
            try await eventually("the end of all but the last three") { crowd.count { $0.isClosed } == 7 }
            #expect(crowd.suffix(3).allSatisfy { !$0.isClosed } && !first.isClosed)
            for stranger in crowd + [first] { try await stranger.close() }
        }
    }
}
