import Synchronization
import Testing
import VikNetwork
import VikNetworkTestSupport
import VikTestSupport
import VikTransport
import VikTransportTestSupport
import VikWire

/// `-accept-plain-peers`: a node that encrypts, among some that do not yet.
@Suite struct TransportPlainPeersTests {
    private static let secret = ClusterSecret(key: [1, 2, 3])

    private static func configure(
        _ plainPeers: Bool, _ secrets: [ClusterSecret] = [secret]
    ) -> @Sendable (inout TransportOptions) -> Void {
        { options in
            options.credentials = .knowing(secrets)
            options.acceptsPlainPeers = plainPeers
        }
    }

    /// Two nodes that dial each other get through.
    private static func connect(
        _ first: @escaping @Sendable (inout TransportOptions) -> Void,
        _ second: @escaping @Sendable (inout TransportOptions) -> Void
    ) async throws {
        let nodes = [TransportNode(1), TransportNode(2)]
        try await TransportNode.running(nodes) {
            try await nodes[0].start(configure: first)
            try await nodes[1].start(configure: second)
            try await nodes[0].setPeers([nodes[1]])
            try await nodes[1].setPeers([nodes[0]])
            try await eventually("both links both ways") {
                nodes.allSatisfy { $0.seen.withLock { $0.up.count == 2 && $0.accepted.count == 2 } }
            }
        }
    }

    @Test func aClusterGetsItsFirstSecretNodeByNode() async throws {
        try await Self.connect(Self.configure(true), Self.configure(false, []))
        try await Self.connect(Self.configure(true), Self.configure(true))
        try await Self.connect(Self.configure(true), Self.configure(false))
    }

    /// Node 1 with the secret, whose peer 3 the test plays.
    private static func accepting(_ plainPeers: Bool, _ body: (TransportNode) async throws -> Void) async throws {
        let node = TransportNode(1)
        try await TransportNode.running([node]) {
            try await node.start(configure: configure(plainPeers))
            try await node.setPeers([(MemberID(rawValue: 3), try HostPort(host: "127.0.0.1", port: 1))])
            try await body(node)
        }
    }

    @Test(arguments: [false, true]) func unauthenticatedHelloIsAcceptedOnlyWithTheFlag(
        plainPeers: Bool
    ) async throws {
        try await Self.accepting(plainPeers) { node in
            let raw = try await RawPeer.dial(node.port)
            try await raw.send(Hello.from(3, to: 1, .control).dialled)
            #expect((try await raw.next(.helloReply) != nil) == plainPeers)
            if !plainPeers {
                #expect(
                    node.log.warnings.contains { $0.contains("this node uses -cluster-secret-file, the peer has none") }
                )
            }
            try await raw.close()
        }
    }
}
