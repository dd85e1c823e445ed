import NIOCore
import NIOPosix
import Testing
import VikTestSupport

/// A handshake over real sockets.
package enum TLSHandshake {
    package typealias Handlers = @Sendable () throws -> [any ChannelHandler]

    /// A certificate renewed with the same name and key, together with the old one, in either order.
    package static let trustedChains: [(chain: [String], authorities: [String])] = [
        (["node.pem"], ["former-authority.pem", "authority.pem"]),
        (["node.pem"], ["authority.pem", "former-authority.pem"]),
        // Without its parent CA, as operators intend.
        (["by-intermediate.pem"], ["intermediate.pem"]),
        (["by-intermediate.pem", "intermediate.pem"], ["intermediate.pem"]),
        (["by-intermediate.pem", "intermediate.pem"], ["authority.pem"]),
        (["by-intermediate.pem", "intermediate.pem", "authority.pem"], ["authority.pem"]),
    ]

    /// Connects a client to a server.
    ///
    /// - Returns: the errors on both sides; empty if the client's message arrived.
    package static func errors(server: @escaping Handlers, client: @escaping Handlers) async throws -> [String] {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let atServer = ChannelRecorder()
        let atClient = ChannelRecorder()
        let listener = try await ServerBootstrap(group: group)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandlers(server())
                    try channel.pipeline.syncOperations.addHandler(atServer)
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let socket = try await ClientBootstrap(group: group)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandlers(client())
                    try channel.pipeline.syncOperations.addHandler(atClient)
                }
            }
            .connect(host: "127.0.0.1", port: listener.localAddress!.port!).get()
        socket.writeAndFlush(ByteBuffer(string: "hello"), promise: nil)
        try await eventually("the word, or the end") {
            atServer.seen.text == "hello" || atServer.seen.isOver && atClient.seen.isOver
        }
        let errors = atServer.seen.errors + atClient.seen.errors
        #expect(errors.isEmpty == (atServer.seen.text == "hello"))
        try await group.shutdownGracefully()
        return errors
    }
}
