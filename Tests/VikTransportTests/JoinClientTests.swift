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

/// A node that asks a member for its own member id.
@Suite struct JoinClientTests {
    /// Node 1, which responds with `reply`.
    private static func member(
        secrets: [ClusterSecret] = [], reply: JoinReply = JoiningNode.reply,
        _ body: (TransportNode) async throws -> Void
    ) async throws {
        let node = TransportNode(1)
        try await TransportNode.running([node]) {
            try await node.start { $0.credentials = .knowing(secrets) }
            node.joinReply.withLock { $0 = reply }
            try await body(node)
        }
    }

    @Test func knownNodeReceivesItsMemberID() async throws {
        try await Self.member { node in
            let answer = try await JoiningNode.ask(node.port)
            #expect(answer.reply == JoiningNode.reply)
            #expect(answer.ownHost == "127.0.0.1")
            #expect(node.seen.withLock { $0.joinRequests } == [JoiningNode.request])
            #expect(node.seen.withLock { $0.accepted.isEmpty } && node.log.warnings.isEmpty)
        }
    }

    @Test func unknownNodeGetsAnUnknownReplyAndIsLoggedOnce() async throws {
        try await Self.member(reply: .unknown) { node in
            for _ in 0..<5 {
                let answer = try await JoiningNode.ask(node.port)
                #expect(answer.reply == .unknown)
            }
            #expect(node.log.warnings.count == 1 && node.log.warnings[0].contains("node4"), "\(node.log.warnings)")
        }
    }

    /// The reply is sent once it is known. A client that disconnects earlier, or keeps sending, costs nothing.
    @Test func delayedReplyReachesOnlyAClientThatWaitsQuietly() async throws {
        try await Self.member { node in
            node.holdsJoinReplies.withLock { $0 = true }
            let hasty = try await RawPeer.dial(node.port)
            try await hasty.send(JoiningNode.request.frame)
            let talkative = try await RawPeer.dial(node.port)
            try await talkative.send(JoiningNode.request.frame)
            try await eventually("both asked") { node.seen.withLock { $0.joinRequests.count == 2 } }
            try await hasty.close()
            // The connection may be closed before all of it is written.
            try? await talkative.send(JoiningNode.request.frame)
            try await eventually("the end") { talkative.isClosed }
            #expect(talkative.received.readableBytes == 0)
            let port = node.port
            let patient = Task { try await JoiningNode.ask(port) }
            try await eventually("the third request") { node.seen.withLock { $0.joinRequests.count >= 3 } }
            try await node.releaseJoinReplies()
            let answer = try await patient.value
            #expect(answer.reply == JoiningNode.reply)
            #expect(node.seen.withLock { $0.joinRequests.count } == 3)
        }
    }

    @Test func memberWithoutAMajorityClosesWithoutReplying() async throws {
        try await Self.member { node in
            node.joinReply.withLock { $0 = nil }
            #expect(await JoiningNode.failure(node.port)?.contains("its log says why") == true)
            #expect(node.log.warnings.count { $0.contains("no majority has confirmed") } == 1, "\(node.log.warnings)")
        }
    }

    @Test func joinRequestRequiresTheSameClusterSecret() async throws {
        let secret = TransportSecretTests.secret
        let other = TransportSecretTests.other
        try await Self.member(secrets: [secret]) { node in
            let answer = try await JoiningNode.ask(node.port, secrets: [secret])
            #expect(answer.reply == JoiningNode.reply)
            #expect(await JoiningNode.failure(node.port, secrets: [other])?.contains("may hold another") == true)
            #expect(await JoiningNode.failure(node.port)?.contains("its log says why") == true)
            #expect(node.seen.withLock { $0.joinRequests.count } == 1)
        }
        try await Self.member { node in
            let failure = await JoiningNode.failure(node.port, secrets: [secret])
            #expect(failure?.contains("it may have no -cluster-secret-file") == true)
            #expect(node.seen.withLock { $0.joinRequests.isEmpty })
        }
    }

    @Test func timeoutAndRefusedConnectionAreReportedByCause() async throws {
        let silent = try await RawPeer.listen { _ in }
        let port = try #require(silent.localAddress?.port)
        #expect(await JoiningNode.failure(port, within: .milliseconds(500)) == "the handshake took too long")
        try await silent.close()
        #expect(await JoiningNode.failure(Ports.take()) == "Connection refused")
    }

    @Test func malformedRepliesAreRejected() async throws {
        let answers: [ByteBuffer] = [
            ByteBuffer(string: "HTTP/1.1 400 Bad Request\r\n\r\n"),
            Hello.from(3, to: 1, .control).answered,
            JoiningNode.reply.frame.damaged(at: 30),
        ]
        for answer in answers {
            let listener = try await RawPeer.listen { raw in Task { try await raw.send(answer) } }
            let port = try #require(listener.localAddress?.port)
            #expect(await JoiningNode.failure(port)?.hasPrefix("broke the protocol") == true)
            try await listener.close()
        }
    }
}
