import NIOCore
import NIOPosix
import NIOSSL
import Synchronization
import Testing
import VikNetwork
import VikNetworkTestSupport
import VikTestSupport

/// What ``SecureChannel`` adds to TLS, over real sockets.
@Suite(.ownThreads) struct SecureChannelTests {
    private struct Pair {
        let client: SecureConnection
        let server: any Channel
        let atServer: ChannelRecorder
        let writes: LargestWrite
    }

    /// The largest piece that TLS hands to the socket.
    private final class LargestWrite: ChannelOutboundHandler, Sendable {
        typealias OutboundIn = ByteBuffer

        private let largest = Mutex(0)
        var bytes: Int { largest.withLock { $0 } }

        func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
            let count = unwrapOutboundIn(data).readableBytes
            largest.withLock { $0 = max($0, count) }
            context.write(data, promise: promise)
        }
    }

    /// Runs `body` with both ends of a connection whose handshake is done.
    private static func connected(_ body: (Pair) async throws -> Void) async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let credentials = try APICredentials.test()
        let recorder = ChannelRecorder()
        let writes = LargestWrite()
        let accepted = group.next().makePromise(of: (any Channel).self)
        let listener = try await ServerBootstrap(group: group)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(writes)
                    try channel.pipeline.syncOperations.addHandlers(credentials.accepting())
                    try channel.pipeline.syncOperations.addHandler(recorder)
                    accepted.succeed(channel)
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let client = try await SecureConnection(port: listener.localAddress!.port!, group: group)
        let server = try await accepted.futureResult.get()
        try await client.send("hello")
        try await eventually("the first word") { recorder.seen.text == "hello" }
        try await body(Pair(client: client, server: server, atServer: recorder, writes: writes))
        try await group.shutdownGracefully()
    }

    @Test func smallReadIsDeliveredInASmallBuffer() async throws {
        try await Self.connected { pair in
            #expect(pair.atServer.seen.capacity <= 64)
        }
    }

    @Test func largeWriteIsSentInBoundedPieces() async throws {
        try await Self.connected { pair in
            let text = String(repeating: "0123456789", count: 1 << 20)
            try await pair.server.writeAndFlush(ByteBuffer(string: text))
            try await eventually("all of it") { pair.client.recorder.seen.bytes.count == text.utf8.count }
            #expect(pair.client.recorder.seen.text == text)
            #expect((60_000...65_536).contains(pair.writes.bytes), "\(pair.writes.bytes)")
        }
    }

    /// Both ends share a loop, so the client cannot respond before `close` returns.
    @Test func closeDoesNotWaitForThePeersTLSShutdown() async throws {
        try await Self.connected { pair in
            let isOpen = try await pair.server.eventLoop.submit { [server = pair.server] in
                server.close(promise: nil)
                return server.isActive
            }.get()
            #expect(!isOpen)
            try await eventually("the client's end") { pair.client.recorder.seen.isOver }
            // Closing without a TLS shutdown would be an error.
            #expect(pair.client.recorder.seen.errors == [])
        }
    }

    @Test func peerClosingWithoutTLSShutdownIsNotAnError() async throws {
        try await Self.connected { pair in
            try await pair.client.channel.eventLoop.submit { [channel = pair.client.channel] in
                // Bypasses TLS.
                try channel.pipeline.syncOperations.context(handlerType: NIOSSLClientHandler.self).close(promise: nil)
            }.get()
            try await eventually("the server's end") { pair.atServer.seen.isOver }
            #expect(pair.atServer.seen.errors == [])
        }
    }

    @Test func invalidTLSRecordIsReportedAsAnError() async throws {
        try await Self.connected { pair in
            try await pair.client.channel.eventLoop.submit { [channel = pair.client.channel] in
                // Not a TLS record.
                let socket = try channel.pipeline.syncOperations.context(handlerType: NIOSSLClientHandler.self)
                socket.writeAndFlush(NIOAny(ByteBuffer(string: "GET / HTTP/1.1\r\n\r\n")), promise: nil)
            }.get()
            try await eventually("the server's end") { pair.atServer.seen.isOver }
            #expect(pair.atServer.seen.errors == ["TLS failed: WRONG_VERSION_NUMBER"])
        }
    }
}
