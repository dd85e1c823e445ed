import NIOCore
import NIOPosix
import Testing
import VikClient
import VikTestSupport

/// Tests the commands' HTTP client against a server that sends arbitrary bytes in pieces.
@Suite(.ownThreads) struct APIClientTests {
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

    private func answer(_ pieces: [String]) throws -> (status: Int, text: String) {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        defer { try? group.syncShutdownGracefully() }
        let server = try ServerBootstrap(group: group)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(PieceSender(pieces))
                }
            }
            .bind(host: "127.0.0.1", port: 0).wait()
        let client = try APIClient(to: APITarget(url: "127.0.0.1:\(server.localAddress!.port!)"), nil)
        defer { client.close() }
        let answer = try client.send(APIRequest(.get, "/"))
        return (answer.status, String(buffer: try client.body()))
    }

    /// The client keeps reading even when a read yields no complete part of the response.
    @Test(.timeLimit(.minutes(1))) func piecesOfAnySize() throws {
        let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
        let chunks = "5\r\nhello\r\n6\r\n there\r\n0\r\n\r\n"
        let whole = try answer([head + chunks])
        #expect(whole.status == 200 && whole.text == "hello there")
        let single = try answer((head + chunks).map { String($0) })
        #expect(single.status == 200 && single.text == "hello there")
        #expect(try answer([head, "5\r\nhello", "\r\n", "0\r\n", "\r\n"]).text == "hello")
    }

    @Test func answersThatEndEarly() throws {
        let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
        #expect(throws: ConnectionError.self) { try answer([head, "5\r\nhello\r\n"]) }
        #expect(throws: ConnectionError.self) { try answer([]) }
    }
}
