import NIOCore
import NIOPosix
import NIOSSL
import Testing
import VikClient
import VikTestSupport

/// Tests a connection against a server that sends arbitrary bytes in pieces.
@Suite struct NodeConnectionTests {
    /// Responds to the first bytes it receives by sending its pieces, with a delay between them.
    private final class PieceSender: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer
        private var pieces: ArraySlice<String>

        init(_ pieces: [String]) { self.pieces = pieces[...] }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) { send(context) }

        private func send(_ context: ChannelHandlerContext) {
            guard let piece = pieces.popFirst() else { return context.close(promise: nil) }
            context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: piece)), promise: nil)
            context.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(15)) { self.send(context) }
        }
    }

    /// The body that the client reads if a server sends these pieces. It throws unless the status is 200.
    private func body(from pieces: [String]) async throws -> String {
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(PieceSender(pieces))
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        let target = try APITarget(url: "127.0.0.1:\(server.localAddress!.port!)")
        let limit = WaitLimit(silence: .seconds(30))
        let connection = try await VikClient([target.description])
            .openStream("/", at: target, connectLimit: limit, responseLimit: limit)
        return String(buffer: try await connection.body(limit))
    }

    /// The client keeps reading even when a read yields no complete part of the response.
    @Test(.timeLimit(.minutes(1))) func aResponseMayArriveInPiecesOfAnySize() async throws {
        let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
        let chunks = "5\r\nhello\r\n6\r\n there\r\n0\r\n\r\n"
        let whole = try await body(from: [head + chunks])
        #expect(whole == "hello there")
        let single = try await body(from: (head + chunks).map { String($0) })
        #expect(single == "hello there")
        #expect(try await body(from: [head, "5\r\nhello", "\r\n", "0\r\n", "\r\n"]) == "hello")
    }

    /// The server completes the handshake, and then never reads again, so it sends no close_notify.
    @Test(.tags(.realTime)) func aTLSConnectionToAHungNodeClosesAtOnce() async throws {
        let context = try NIOSSLContext(
            configuration: .makeServerConfiguration(
                certificateChain: NIOSSLCertificate.fromPEMFile(Certificates.path("node.pem")).map { .certificate($0) },
                privateKey: .privateKey(NIOSSLPrivateKey(file: Certificates.path("node.key"), format: .pem))))
        let serverLoops = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let server = try await ServerBootstrap(group: serverLoops)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandlers(NIOSSLServerHandler(context: context), Freezer())
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        var configuration = VikClient.Configuration(tls: try .init(caFile: Certificates.path("authority.pem")))
        let loops = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        configuration.eventLoopGroup = loops
        let url = "https://127.0.0.1:\(server.localAddress!.port!)"
        let error = await #expect(throws: VikError.self) {
            try await VikClient([url], timeout: .milliseconds(400), configuration: configuration).get("a")
        }
        #expect(error?.message.contains("does not answer") == true)
        let time = try await ContinuousClock().measure { try await loops.shutdownGracefully() }
        // TLS would wait five seconds for the close_notify.
        #expect(time < .seconds(4))
        Task { try await serverLoops.shutdownGracefully() }
    }

    private final class Freezer: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            try? context.channel.syncOptions?.setOption(.autoRead, value: false)
        }
    }

    @Test func aTruncatedResponseIsAnError() async throws {
        let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
        await #expect(throws: ConnectionError.self) { try await body(from: [head, "5\r\nhello\r\n"]) }
        let failure = await #expect(throws: StreamFailure.self) { try await body(from: []) }
        #expect(failure?.isTemporary == true)
    }

    @Test(arguments: [400, 401, 403, 410, 429, 500, 501, 502, 503, 504])
    func aRejectedStreamIsTemporaryOnlyIfTheServerIsBusy(status: Int) async throws {
        let response = "HTTP/1.1 \(status) Rejected\r\nContent-Length: 0\r\n\r\n"
        let failure = await #expect(throws: StreamFailure.self) { try await body(from: [response]) }
        let busyStatuses: [Int] = [429, 502, 503, 504]
        #expect(failure?.isTemporary == busyStatuses.contains(status))
    }
}
