import NIOCore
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
    private static let secret = ClusterSecret(key: [1, 2, 3], line: Array("the line of the file".utf8))
    private static let nonce = [UInt8](repeating: 7, count: 32)

    private static func configure(
        _ plainPeers: PlainPeers?, _ secrets: [ClusterSecret] = [secret]
    ) -> @Sendable (inout TransportOptions) -> Void {
        { options in
            options.credentials = .knowing(secrets)
            options.plainPeers = plainPeers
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
        try await Self.connect(Self.configure(.any), Self.configure(nil, []))
        try await Self.connect(Self.configure(.any), Self.configure(.any))
        try await Self.connect(Self.configure(.any), Self.configure(nil))
    }

    /// Node 1 with the secret, whose peer 3 the test plays.
    private static func accepting(_ plainPeers: PlainPeers?, _ body: (TransportNode) async throws -> Void) async throws
    {
        let node = TransportNode(1)
        try await TransportNode.running([node]) {
            try await node.start(configure: configure(plainPeers))
            try await node.setPeers([(MemberID(rawValue: 3), try HostPort(host: "127.0.0.1", port: 1))])
            try await body(node)
        }
    }

    @Test func earlierBuildsProveTheSecretWhenTheyDial() async throws {
        try await Self.accepting(.proved) { node in
            for (secret, isKnown) in [(Self.secret, true), (TransportSecretTests.other, false)] {
                let raw = try await RawPeer.dial(node.port)
                try await raw.send(AuthenticationChallenge(nonce: Self.nonce).frame)
                let reply = try AuthenticationReply(from: try #require(try await raw.next(.authenticationReply)))
                #expect(Self.secret.accepts(reply.proof, of: .acceptor, dialler: Self.nonce, acceptor: reply.nonce))
                let proof = secret.proof(of: .dialler, dialler: Self.nonce, acceptor: reply.nonce)
                var bytes = AuthenticationProof(proof: proof).frame
                bytes.writeImmutableBuffer(Hello.from(3, to: 1, .control).dialled)
                try await raw.send(bytes)
                #expect((try await raw.next(.helloReply) != nil) == isKnown)
                try await raw.close()
            }
        }
    }

    @Test func earlierBuildsProveTheSecretWhenTheyAreDialled() async throws {
        let accepted: @Sendable (RawPeer) async throws -> Void = { raw in
            try await eventually("something") { raw.received.readableBytes > 0 || raw.isClosed }
            // As an older build does with input that it does not recognize.
            guard raw.received.getInteger(at: 0) != UInt8(0x16) else { return try await raw.close() }
            guard let frame = try await raw.next(.authenticationChallenge) else { return }
            let nonce = try AuthenticationChallenge(from: frame).nonce
            let proof = Self.secret.proof(of: .acceptor, dialler: nonce, acceptor: Self.nonce)
            try await raw.send(AuthenticationReply(nonce: Self.nonce, proof: proof).frame)
            guard let answer = try await raw.next(.authenticationProof) else { return }
            #expect(
                Self.secret.accepts(
                    try AuthenticationProof(from: answer).proof, of: .dialler, dialler: nonce, acceptor: Self.nonce))
            guard let hello = try await raw.next(.hello) else { return }
            try await raw.send(Hello.from(3, to: 1, try Hello(from: hello).channel).answered)
        }
        try await TransportNode.dialling(Self.configure(.proved), accepted: accepted) { node, _ in
            try await eventually("both links") { node.seen.withLock { $0.up.count == 2 } }
        }
    }

    /// Only `any` accepts an unauthenticated peer, and without the flag no unencrypted peer is accepted.
    @Test(arguments: [nil, .proved, .any] as [PlainPeers?]) func unauthenticatedHelloIsAcceptedOnlyInModeAny(
        plainPeers: PlainPeers?
    ) async throws {
        try await Self.accepting(plainPeers) { node in
            let raw = try await RawPeer.dial(node.port)
            try await raw.send(Hello.from(3, to: 1, .control).dialled)
            #expect((try await raw.next(.helloReply) != nil) == (plainPeers == .any))
            if plainPeers != .any {
                #expect(
                    node.log.warnings.contains { $0.contains("this node uses -cluster-secret-file, the peer has none") }
                )
            }
            try await raw.close()
        }
    }
}
