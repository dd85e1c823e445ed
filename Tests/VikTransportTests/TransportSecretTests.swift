import NIOCore
import NIOPosix
import Synchronization
import Testing
import VikNetwork
import VikNetworkTestSupport
import VikTestSupport
import VikTransport
import VikTransportTestSupport
import VikWire

/// Nodes with and without the cluster secret.
@Suite struct TransportSecretTests {
    static let secret = ClusterSecret(key: Array("the secret of these tests".utf8))
    static let other = ClusterSecret(key: Array("another secret altogether".utf8))

    /// Two nodes that dial each other.
    private static func pair(
        _ first: [ClusterSecret], _ second: [ClusterSecret], _ body: ([TransportNode]) async throws -> Void
    ) async throws {
        let nodes = [TransportNode(1), TransportNode(2)]
        try await TransportNode.running(nodes) {
            try await nodes[0].start { $0.credentials = .knowing(first) }
            try await nodes[1].start { $0.credentials = .knowing(second) }
            try await nodes[0].setPeers([nodes[1]])
            try await nodes[1].setPeers([nodes[0]])
            try await body(nodes)
        }
    }

    @Test func nodesWithTheSameSecretConnect() async throws {
        try await Self.pair([Self.secret], [Self.secret]) { nodes in
            try await eventually("both links both ways") {
                nodes.allSatisfy { $0.seen.withLock { $0.up.count == 2 && $0.accepted.count == 2 } }
            }
            let messages: [Message] = [.heartbeat(round: 1), .append(after: 0, count: 3, bytes: 1_000_000)]
            try await nodes[0].send(messages, to: nodes[1].member)
            try await nodes[1].send(messages, to: nodes[0].member)
            try await eventually("the messages") {
                nodes.allSatisfy { $0.seen.withLock { $0.messages.count == 2 && $0.unfinished == 0 } }
            }
            #expect(nodes.allSatisfy { !$0.log.warnings.contains { $0.contains("secret") } })
        }
    }

    /// Halfway through each step of rotating a secret: one node has taken the step, and the other has not.
    @Test(arguments: [
        ([secret], [secret, other]), ([secret, other], [other, secret]), ([other, secret], [other]),
    ])
    func secretIsReplacedNodeByNode(before: [ClusterSecret], after: [ClusterSecret]) async throws {
        try await Self.pair(before, after) { nodes in
            try await eventually("both links both ways") {
                nodes.allSatisfy { $0.seen.withLock { $0.up.count == 2 && $0.accepted.count == 2 } }
            }
            #expect(nodes.allSatisfy { !$0.log.warnings.contains { $0.contains("secret") } })
        }
    }

    /// Neither node connects, and both logs say what to check.
    private static func strangers(
        _ first: [ClusterSecret], _ second: [ClusterSecret], firstLogs: [String], secondLogs: [String]
    ) async throws {
        try await pair(first, second) { nodes in
            try await eventually("clear words on both sides") {
                zip(nodes, [firstLogs, secondLogs]).allSatisfy { node, texts in
                    texts.allSatisfy { text in node.log.warnings.contains { $0.contains(text) } }
                }
            }
            try await Task.sleep(for: .milliseconds(200))
            for (node, texts) in zip(nodes, [firstLogs, secondLogs]) {
                #expect(node.seen.withLock { $0.greeted.isEmpty && $0.accepted.isEmpty })
                // One for each of the two links, and one for the listener.
                #expect(node.log.warnings.count <= 3, "\(node.log.warnings)")
                #expect(node.log.warnings.allSatisfy { line in texts.contains { line.contains($0) } })
            }
        }
    }

    @Test func nodesWithDifferentSecretsDoNotConnectAndLogWhy() async throws {
        let texts = ["does not hold this node's secret", "may hold another"]
        try await Self.strangers([Self.secret], [Self.other], firstLogs: texts, secondLogs: texts)
    }

    @Test func nodesWithAndWithoutASecretDoNotConnectAndLogWhy() async throws {
        try await Self.strangers(
            [Self.secret], [],
            firstLogs: [
                "this node uses -cluster-secret-file, the peer has none", "it may have no -cluster-secret-file",
            ],
            secondLogs: [
                "the peer encrypts using -cluster-secret-file or -peer-cert-file, and this node has neither",
                "its log says why",
            ])
    }

    // MARK: The test dials

    /// Encrypts like any node, but does not itself know the secret.
    private static let stranger = PeerCredentials([other])
    private static let hello = Hello.from(3, to: 1, .control)
    private static let nothing = CertificateFingerprint(of: [])

    /// Node 1 with the secret, whose peer 3 the test plays.
    private static func accepting(
        _ configure: @escaping @Sendable (inout TransportOptions) -> Void = { _ in },
        _ body: (TransportNode) async throws -> Void
    ) async throws {
        let node = TransportNode(1)
        try await TransportNode.running([node]) {
            try await node.start {
                $0.credentials = .knowing([secret])
                configure(&$0)
            }
            try await node.setPeers([(MemberID(rawValue: 3), try HostPort(host: "127.0.0.1", port: 1))])
            try await body(node)
        }
    }

    private static func proof(
        by secret: ClusterSecret = secret, of prover: ClusterSecret.Prover = .dialler,
        dialler: CertificateFingerprint = stranger.fingerprint, acceptor: CertificateFingerprint
    ) -> AuthenticationProof {
        AuthenticationProof(proof: secret.proof(of: prover, dialler: dialler, acceptor: acceptor))
    }

    /// The node closes the connection without sending anything.
    private static func expectRejected(_ raw: RawPeer, _ node: TransportNode, _ what: String) async throws {
        try await eventually("the end of a connection with \(what)") { raw.isClosed }
        #expect(raw.received.readableBytes == 0, "\(what)")
        #expect(node.seen.withLock { $0.accepted.isEmpty && $0.joinRequests.isEmpty }, "\(what)")
    }

    @Test func validProofCompletesTheHandshake() async throws {
        try await Self.accepting { node in
            let raw = try await RawPeer.dial(node.port, as: Self.stranger)
            let acceptor = try #require(try await raw.certificate())
            var bytes = Self.proof(acceptor: acceptor).frame
            bytes.writeImmutableBuffer(Self.hello.dialled)
            // A fragmented frame works just like a whole one.
            for byte in bytes.readableBytesView { try await raw.send(ByteBuffer(integer: byte)) }
            let answer = try AuthenticationProof(from: try #require(try await raw.next(.authenticationProof))).proof
            #expect(
                Self.secret.accepts(
                    answer, of: .acceptor, dialler: Self.stranger.fingerprint, acceptor: acceptor))
            let frame = try #require(try await raw.next(.helloReply))
            #expect(try Hello(from: frame).member == node.member)
            try await raw.send(Message.heartbeat(round: 3).frame)
            try await eventually("the message") { node.seen.withLock { $0.messages.count == 1 } }
            try await raw.close()
        }
    }

    /// Sent on unencrypted connections, and on encrypted ones in place of the proof.
    @Test(arguments: [nil, stranger])
    func anythingButAValidProofIsClosedWithoutAReply(credentials: PeerCredentials?) async throws {
        let firsts: [(String, ByteBuffer)] = [
            ("a hello", Self.hello.dialled),
            ("a join request", JoinRequest(store: StoreID(high: 1, low: 1), nodeName: "x").frame),
            ("a heartbeat", Message.heartbeat(round: 1).frame),
            ("a proof", Self.proof(acceptor: Self.nothing).frame),
            ("HTTP", ByteBuffer(string: "GET / HTTP/1.1\r\n\r\n")),
        ]
        try await Self.accepting { node in
            for (what, bytes) in firsts {
                let raw = try await RawPeer.dial(node.port, as: credentials)
                if credentials != nil { _ = try await raw.certificate() }
                try await raw.send(bytes)
                try await Self.expectRejected(raw, node, what)
            }
        }
    }

    @Test func invalidProofsAreRejected() async throws {
        typealias Maker = (CertificateFingerprint) -> AuthenticationProof
        var makers: [(String, Maker)] = [
            ("a proof with another secret", { Self.proof(by: Self.other, acceptor: $0) }),
            ("a proof for another node", { _ in Self.proof(acceptor: Self.nothing) }),
            ("a proof of another node", { Self.proof(dialler: Self.nothing, acceptor: $0) }),
            ("an acceptor's proof", { Self.proof(of: .acceptor, acceptor: $0) }),
            ("a proof of zeros", { _ in AuthenticationProof(proof: [UInt8](repeating: 0, count: 32)) }),
        ]
        for place in 0..<32 {
            makers.append(
                (
                    "byte \(place) of the proof changed",
                    {
                        var changed = Self.proof(acceptor: $0)
                        changed.proof[place] ^= 1
                        return changed
                    }
                ))
        }
        try await Self.accepting { node in
            for (what, make) in makers {
                let raw = try await RawPeer.dial(node.port, as: Self.stranger)
                var bytes = make(try #require(try await raw.certificate())).frame
                bytes.writeImmutableBuffer(Self.hello.dialled)
                try await raw.send(bytes)
                try await Self.expectRejected(raw, node, what)
            }
        }
    }

    @Test func clientWithoutACertificateIsRejected() async throws {
        try await Self.accepting { node in
            let client = try await SecureConnection(port: node.port, group: MultiThreadedEventLoopGroup.singleton)
            try await eventually("the end") { client.recorder.seen.isOver }
            #expect(client.recorder.seen.bytes.isEmpty)
        }
    }

    /// The handshake timeout also covers everything before the handshake.
    @Test func handshakeTimeoutCoversTLSAndAuthentication() async throws {
        try await Self.accepting({ $0.handshakeTimeout = .milliseconds(300) }) { node in
            let silent = try await RawPeer.dial(node.port)
            let encrypted = try await RawPeer.dial(node.port, as: Self.stranger)
            let proven = try await RawPeer.dial(node.port, as: Self.stranger)
            // It may already have timed out, which is correct.
            if let acceptor = try await proven.certificate() {
                try? await proven.send(Self.proof(acceptor: acceptor).frame)
            }
            try await eventually("the end of all") { silent.isClosed && encrypted.isClosed && proven.isClosed }
            #expect(node.seen.withLock { $0.accepted.isEmpty })
        }
    }

    /// One after another, from an address that has no peer.
    @Test func tlsHandshakesFromAnUnknownAddressAllComplete() async throws {
        try await Self.accepting { node in
            var raws: [RawPeer] = []
            for _ in 0..<8 { raws.append(try await RawPeer.dial(node.port, from: "127.0.0.9", as: Self.stranger)) }
            for raw in raws { #expect(try await raw.certificate() != nil) }
            for raw in raws { try await raw.close() }
        }
    }

    @Test func unauthenticatedConnectionsAreLimited() async throws {
        try await Self.accepting({ $0.maxStrangers = 4 }) { node in
            var raws: [RawPeer] = []
            for _ in 0..<12 { raws.append(try await RawPeer.dial(node.port, as: Self.stranger)) }
            try await eventually("the end of all but four") { raws.count { $0.isClosed } == 8 }
            for raw in raws { try await raw.close() }
        }
    }

    // MARK: The test is dialled

    /// Node 1 with the secret dials the test, which encrypts and replies to each proof.
    private static func dialling(
        answer: @escaping @Sendable (AuthenticationProof, _ dialler: CertificateFingerprint) -> ByteBuffer,
        _ body: (TransportNode, _ connections: () -> [RawPeer]) async throws -> Void
    ) async throws {
        let accepted: @Sendable (RawPeer) async throws -> Void = { raw in
            guard let dialler = try await raw.certificate(),
                let frame = try await raw.next(.authenticationProof)
            else { return }
            try await raw.send(answer(try AuthenticationProof(from: frame), dialler))
            guard let frame = try await raw.next(.hello) else { return }
            try await raw.send(Hello.from(3, to: 1, try Hello(from: frame).channel).answered)
        }
        try await TransportNode.dialling(
            { $0.credentials = .knowing([secret]) }, as: stranger, accepted: accepted, body)
    }

    private static func answer(to dialler: CertificateFingerprint) -> AuthenticationProof {
        proof(of: .acceptor, dialler: dialler, acceptor: stranger.fingerprint)
    }

    /// Several attempts, none of which gets more out of the node than its proof.
    private static func expectNoHello(_ node: TransportNode, _ connections: () -> [RawPeer]) async throws {
        try await eventually("several attempts") { connections().count { $0.isClosed } >= 6 }
        for raw in connections() { #expect(raw.received.readableBytes <= 44) }
        #expect(node.seen.withLock { $0.greeted.isEmpty })
    }

    @Test func diallerConnectsToAnAcceptorThatProvesTheSecret() async throws {
        try await Self.dialling(answer: { Self.answer(to: $1).frame }) { node, connections in
            try await eventually("both links") { node.seen.withLock { $0.up.count == 2 } }
        }
    }

    /// Each has a certificate, like a node.
    @Test func diallerSendsNoHelloToAnAcceptorWithoutTheSecret() async throws {
        let answers: [@Sendable (AuthenticationProof, CertificateFingerprint) -> ByteBuffer] = [
            { proof, _ in proof.frame },
            { Self.proof(by: Self.other, of: .acceptor, dialler: $1, acceptor: Self.stranger.fingerprint).frame },
            { Self.proof(of: .acceptor, dialler: $1, acceptor: Self.nothing).frame },
            { _, _ in Hello.from(3, to: 1, .control).answered },
            { _, _ in ByteBuffer(string: "HTTP/1.1 400 Bad Request\r\n\r\n") },
        ]
        for answer in answers {
            try await Self.dialling(answer: answer) { node, connections in
                try await Self.expectNoHello(node, connections)
            }
        }
    }

    @Test func diallerRejectsAProofWithAnyByteChanged() async throws {
        let attempts = Mutex(0)
        try await Self.dialling(answer: { _, dialler in
            let attempt = attempts.withLock { attempts in
                defer { attempts += 1 }
                return attempts
            }
            return Self.answer(to: dialler).frame.damaged(at: attempt % 44)
        }) { node, connections in
            try await eventually("an attempt for each byte") { attempts.withLock { $0 } >= 44 }
            try await Self.expectNoHello(node, connections)
        }
    }

    /// A node reveals no identifying data to a listener that does not respond with TLS.
    @Test func diallerRevealsNothingToAListenerWithoutTLS() async throws {
        let accepted: @Sendable (RawPeer) async throws -> Void = { raw in
            try await eventually("something") { raw.received.readableBytes > 0 || raw.isClosed }
            try await raw.close()
        }
        try await TransportNode.dialling({ $0.credentials = .knowing([Self.secret]) }, accepted: accepted) {
            node, connections in
            try await eventually("several attempts") { connections().count { $0.isClosed } >= 6 }
            for raw in connections() where raw.received.readableBytes > 0 {
                #expect(raw.received.getInteger(at: 0) == UInt8(0x16))
                #expect(!String(buffer: raw.received).contains("node1"))
            }
        }
    }

    /// A man in the middle between two nodes, who encrypts both sides with a separate certificate.
    @Test func manInTheMiddleCannotRelayAProof() async throws {
        let far = TransportNode(3)
        let rejections = Mutex(0)
        let accepted: @Sendable (RawPeer) async throws -> Void = { near in
            guard let frame = try await near.next(.authenticationProof) else { return }
            let relayed = try await RawPeer.dial(far.port, as: Self.stranger)
            _ = try await relayed.certificate()
            try await relayed.send(try AuthenticationProof(from: frame).frame)
            try await eventually("the end of the far connection") { relayed.isClosed }
            if relayed.received.readableBytes == 0 { rejections.withLock { $0 += 1 } }
            try await near.close()
        }
        try await TransportNode.running([far]) {
            try await far.start { $0.credentials = .knowing([Self.secret]) }
            try await TransportNode.dialling(
                { $0.credentials = .knowing([Self.secret]) }, as: Self.stranger, accepted: accepted
            ) { node, _ in
                try await eventually("several refusals") { rejections.withLock { $0 } >= 4 }
                #expect(node.seen.withLock { $0.greeted.isEmpty })
            }
            #expect(far.log.warnings.contains { $0.contains("does not hold this node's secret") })
        }
    }

    @Test func secretNeverAppearsInDescriptionsOrDumps() {
        let text = "sixteen bytes..."
        var options = TransportOptions(seed: 1)
        let secret = ClusterSecret(key: Array(text.utf8))
        let credentials = PeerCredentials([secret])
        options.credentials = Rotating(credentials)
        var dumped = ""
        dump(options, to: &dumped)
        dump(secret, to: &dumped)
        dump(credentials.secrets, to: &dumped)
        let bytes = Array(text.utf8)
        for shown in ["\(secret)", String(reflecting: secret), "\(options)", String(reflecting: options), dumped] {
            #expect(!shown.contains("sixteen") && !shown.contains("\(bytes[0]), \(bytes[1])"), "\(shown)")
        }
    }
}
