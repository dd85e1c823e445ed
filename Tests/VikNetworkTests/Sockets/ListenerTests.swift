import Glibc
import Logging
import NIOCore
import NIOPosix
import Testing
import VikNetwork
import VikTestSupport

@Suite struct ListenerTests {
    /// Sends a word to each client, and closes the connection.
    private final class Greeting: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        static let word = "hello"

        func channelActive(context: ChannelHandlerContext) {
            context.writeAndFlush(NIOAny(ByteBuffer(string: Self.word)), promise: nil)
            context.close(promise: nil)
        }
    }

    private static func listener(
        at addresses: [SocketAddress], _ group: MultiThreadedEventLoopGroup
    ) throws -> Listener {
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        return try Listener("test", at: addresses, on: group.next(), logger: logger) { descriptor in
            ServerBootstrap(group: group)
                .serverChannelOption(.autoRead, value: false)
                .childChannelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try channel.pipeline.syncOperations.addHandler(Greeting())
                    }
                }
                .withBoundSocket(descriptor)
        }
    }

    private static func running(_ body: (MultiThreadedEventLoopGroup) async throws -> Void) async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 2)
        do {
            try await body(group)
        } catch {
            try await group.shutdownGracefully()
            throw error
        }
        try await group.shutdownGracefully()
    }

    /// As NIO does after an unknown error.
    @Test func listenerKeepsAcceptingAfterItsChannelIsClosed() async throws {
        try await Self.running { group in
            // The kernel could give an ephemeral port to another listener as soon as this one has closed.
            let address = try SocketAddress(ipAddress: "127.0.0.1", port: Ports.take())
            let listener = try Self.listener(at: [address], group)
            var channel = try await listener.start().get()
            let port = try #require(channel.localAddress?.port)
            // Waits in the backlog.
            let early = TestClient(port: port)
            listener.accept()
            #expect(String(decoding: early.everything(), as: UTF8.self) == Greeting.word)
            for _ in 0..<3 {
                try await channel.close().get()
                // No connection is refused in the meantime.
                let client = TestClient(port: port)
                #expect(String(decoding: client.everything(), as: UTF8.self) == Greeting.word)
                channel = try #require(listener.channel)
            }
            try await listener.close().get()
            #expect(TestClient(host: "127.0.0.1", port: port, timeout: 5) == nil)
        }
    }

    /// The next address is for machines that lack the first one, not for a port that is taken.
    @Test func listenerSkipsNonLocalAddressesButNotAPortInUse() async throws {
        try await Self.running { group in
            let own = try SocketAddress(ipAddress: "127.0.0.1", port: 0)
            let listener = try Self.listener(at: [try SocketAddress(ipAddress: "192.0.2.1", port: 0), own], group)
            let taken = try #require(try await listener.start().get().localAddress)
            #expect(taken.ipAddress == "127.0.0.1")
            let error = #expect(throws: IOError.self) { _ = try Self.listener(at: [taken, own], group) }
            #expect(error?.errnoCode == EADDRINUSE)
            try await listener.close().get()
        }
    }
}
