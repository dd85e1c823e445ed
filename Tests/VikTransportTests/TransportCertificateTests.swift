import NIOCore
import Synchronization
import Testing
import VikNetwork
import VikNetworkTestSupport
import VikTestSupport
import VikTransport
import VikTransportTestSupport
import VikWire

/// Nodes that authenticate with CA-signed certificates, with and without a secret, and how changing secrets or
/// certificates affects connections.
@Suite struct TransportCertificateTests {
    private static let secret = TransportSecretTests.secret
    private static let authority = CertificateAuthority()
    private static let otherAuthority = CertificateAuthority()

    /// - Parameters:
    ///   - authorities: the CAs that the node trusts; if nil, it checks only secrets.
    private static func credentials(
        of names: [String] = ["127.0.0.1", "node.example"], signedBy isOther: Bool = false,
        trusting authorities: [[UInt8]]? = [authority.files.certificate], secrets: [ClusterSecret] = []
    ) throws -> Rotating<PeerCredentials> {
        let files =
            isOther ? otherAuthority.sign(names: names, validDays: 1) : authority.sign(names: names, validDays: 1)
        return Rotating(
            try PeerCredentials(
                certificate: files.certificate, key: files.key, authorities: authorities.map { $0.flatMap(\.self) },
                secrets: secrets))
    }

    /// Two nodes that dial each other.
    private static func pair(
        _ first: Rotating<PeerCredentials>, _ second: Rotating<PeerCredentials>,
        _ body: ([TransportNode]) async throws -> Void
    ) async throws {
        let nodes = [TransportNode(1), TransportNode(2)]
        try await TransportNode.running(nodes) {
            try await nodes[0].start { $0.credentials = first }
            try await nodes[1].start { $0.credentials = second }
            try await nodes[0].setPeers([nodes[1]])
            try await nodes[1].setPeers([nodes[0]])
            try await body(nodes)
        }
    }

    private static func expectConnected(_ nodes: [TransportNode]) async throws {
        try await eventually("both links both ways") {
            nodes.allSatisfy { $0.seen.withLock { $0.up.count == 2 && $0.accepted.count >= 2 } }
        }
    }

    @Test func nodesOfOneAuthorityConnect() async throws {
        try await Self.pair(try Self.credentials(), try Self.credentials()) { nodes in
            try await Self.expectConnected(nodes)
            try await nodes[0].send([.append(after: 0, count: 3, bytes: 1_000_000)], to: nodes[1].member)
            try await eventually("the message") { nodes[1].seen.withLock { $0.messages.count == 1 } }
        }
    }

    /// How a cluster migrates from a secret to certificates: first all nodes present them, then all verify them.
    @Test func clusterMigratesFromASecretToCertificatesNodeByNode() async throws {
        let shown = try Self.credentials(trusting: nil, secrets: [Self.secret])
        let own = try #require(Rotating.knowing([Self.secret]))
        try await Self.pair(own, shown, Self.expectConnected)
        try await Self.pair(shown, try Self.credentials(secrets: [Self.secret]), Self.expectConnected)
    }

    /// Neither side accepts the other, and one of them logs this reason.
    private static func expectStrangers(
        _ first: Rotating<PeerCredentials>, _ second: Rotating<PeerCredentials>, because text: String
    ) async throws {
        try await pair(first, second) { nodes in
            try await eventually("the reason: \(text)") {
                nodes.contains { $0.log.warnings.contains { $0.contains(text) } }
            }
            try await Task.sleep(for: .milliseconds(200))
            for node in nodes { #expect(node.seen.withLock { $0.greeted.isEmpty && $0.accepted.isEmpty }) }
        }
    }

    @Test func certificateFromAnotherAuthorityIsRejected() async throws {
        let stranger = try Self.credentials(signedBy: true, trusting: [Self.authority.files.certificate])
        try await Self.expectStrangers(try Self.credentials(), stranger, because: "CERTIFICATE_VERIFY_FAILED")
    }

    @Test func selfSignedCertificateIsRejectedWhenAnAuthorityIsSet() async throws {
        let own = try #require(Rotating.knowing([Self.secret]))
        try await Self.expectStrangers(
            try Self.credentials(secrets: [Self.secret]), own, because: "the connection cannot be encrypted")
    }

    /// A certificate is not a substitute for a secret, and is valid only for the host it names.
    @Test func validCertificateDoesNotReplaceTheSecret() async throws {
        try await Self.expectStrangers(
            try Self.credentials(secrets: [Self.secret]), try Self.credentials(secrets: [TransportSecretTests.other]),
            because: "does not hold this node's secret")
    }

    @Test func certificateForAnotherHostIsRejectedInBothDirections() async throws {
        let node = TransportNode(1)
        let other = try Self.credentials(of: ["other.example"]).current
        try await TransportNode.running([node]) {
            let credentials = try Self.credentials()
            try await node.start { $0.credentials = credentials }
            try await node.setPeers([(MemberID(rawValue: 3), try HostPort(host: "127.0.0.1", port: 1))])
            let raw = try await RawPeer.dial(node.port, as: other)
            try await raw.send(Hello.from(3, to: 1, .control).dialled)
            #expect(try await raw.next(.helloReply) == nil)
            #expect(node.seen.withLock { $0.accepted.isEmpty })
            #expect(node.log.warnings.contains { $0.contains("does not name 127.0.0.1") })
        }
        let credentials = try Self.credentials()
        let accepted: @Sendable (RawPeer) async throws -> Void = { raw in _ = try await raw.next(.hello) }
        try await TransportNode.dialling({ $0.credentials = credentials }, as: other, accepted: accepted) {
            node, connections in
            try await eventually("the reason") { node.log.warnings.contains { $0.contains("does not name 127.0.0.1") } }
            #expect(connections().allSatisfy { $0.received.readableBytes == 0 })
        }
    }

    // MARK: Changes while nodes run

    /// Rotating a secret as in docs/security.md. Only the last step closes connections: those opened with the old
    /// secret, which then reconnect.
    @Test func removingASecretClosesTheConnectionsThatUsedIt() async throws {
        let old = Self.secret
        let new = TransportSecretTests.other
        let credentials = [try #require(Rotating.knowing([old])), try #require(Rotating.knowing([old]))]
        try await Self.pair(credentials[0], credentials[1]) { nodes in
            try await Self.expectConnected(nodes)
            for secrets in [[old, new], [new, old]] {
                for (node, credentials) in zip(nodes, credentials) {
                    credentials.replace(with: PeerCredentials(secrets))
                    try await node.endUntrustedConnections()
                }
            }
            try await Task.sleep(for: .milliseconds(100))
            #expect(nodes.allSatisfy { $0.seen.withLock { $0.disconnected.isEmpty } })

            credentials[0].replace(with: PeerCredentials([new]))
            try await nodes[0].endUntrustedConnections()
            try await eventually("the end of all four, and new ones") {
                nodes.allSatisfy { $0.seen.withLock { $0.disconnected.count == 2 && $0.up.count == 2 } }
            }
        }
    }

    @Test func removingAnAuthorityClosesTheConnectionsThatUsedIt() async throws {
        let both = [Self.authority.files.certificate, Self.otherAuthority.files.certificate]
        let first = try Self.credentials()
        try await Self.pair(first, try Self.credentials(trusting: both)) { nodes in
            try await Self.expectConnected(nodes)
            first.replace(with: try Self.credentials(trusting: both).current)
            try await nodes[0].endUntrustedConnections()
            try await Task.sleep(for: .milliseconds(100))
            #expect(nodes.allSatisfy { $0.seen.withLock { $0.disconnected.isEmpty } })

            first.replace(with: try Self.credentials(signedBy: true, trusting: [both[1]]).current)
            try await nodes[0].endUntrustedConnections()
            try await eventually("the end of all four") {
                nodes.allSatisfy { $0.seen.withLock { $0.disconnected.count >= 2 } }
            }
            // The second node's certificate is from the CA that the first no longer trusts.
            try await eventually("the reason") {
                nodes[0].log.warnings.contains { $0.contains("the connection cannot be encrypted") }
            }
        }
    }
}
