import Logging
import NIOCore
import NIOEmbedded
import VikGateway
import VikTestSupport
import VikWire

/// A gateway on embedded channels, in front of a ``ScriptedService``. Time passes only when the test advances it, so
/// the production timeouts apply. Bound to the test's thread.
final class EmbeddedGateway {
    let service = ScriptedService()
    fileprivate let eventLoop = EmbeddedEventLoop()
    fileprivate let loop: GatewayLoop
    private var clients: [EmbeddedClient] = []

    private init(_ options: GatewayOptions, logger: Logger) {
        loop = GatewayLoop(
            eventLoop: eventLoop, service: service, options: options,
            redirect: LeaderRedirect(ownAddress: APIAddress("127.0.0.1:9999")),
            budget: ConnectionBudget(maxConnections: options.maxConnections), auditLog: nil, logger: logger)
    }

    static func run(
        _ options: GatewayOptions = GatewayOptions(), logger: Logger = GatewayHarness.silent,
        _ body: (EmbeddedGateway) throws -> Void
    ) throws {
        let gateway = EmbeddedGateway(options, logger: logger)
        defer {
            for client in gateway.clients { client.disconnect() }
            _ = gateway.loop.stop()
            gateway.eventLoop.run()
            try? gateway.eventLoop.syncShutdownGracefully()
        }
        try body(gateway)
    }

    func client(from address: String = "127.0.0.1") throws -> EmbeddedClient {
        let client = try EmbeddedClient(self, from: address)
        clients.append(client)
        return client
    }

    /// Open connections, and requests that the node is told to drop.
    var connectionsAndAbandonedRequests: Int { loop.usage.connections }

    /// What counts against the limits on bodies and responses.
    var heldBytes: Int { loop.usage.bytes }

    func advance(by time: TimeAmount) { eventLoop.advanceTime(by: time) }

    fileprivate func runPendingWork() { eventLoop.run() }
}

/// A client of an ``EmbeddedGateway``. It stands in for the socket, whose kernel buffer takes only so many bytes until
/// the client reads them.
final class EmbeddedClient: HTTPTestClient, ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer

    /// The size of the kernel's buffer, and therefore the most that one ``receiveMore()`` reads.
    static let bufferBytes = 64 << 10

    let authority = "localhost"
    var received: [UInt8] = []
    private(set) var isClosed = false
    /// Whether the gateway has released the connection, and no longer reads from it.
    var isDisconnected: Bool { !channel.isActive }

    private unowned let gateway: EmbeddedGateway
    private let channel: EmbeddedChannel
    private var unsent = CircularBuffer<(bytes: ByteBuffer, promise: EventLoopPromise<Void>?)>()
    private var kernel: [UInt8] = []
    private var isOutputClosed = false

    fileprivate init(_ gateway: EmbeddedGateway, from host: String) throws {
        self.gateway = gateway
        channel = EmbeddedChannel(loop: gateway.eventLoop)
        let address = try SocketAddress(ipAddress: host, port: 40_000)
        channel.remoteAddress = address
        try channel.pipeline.syncOperations.addHandler(self)
        try gateway.loop.accept(channel)
        channel.connect(to: address, promise: nil)
        gateway.runPendingWork()
    }

    // MARK: The client's side

    @discardableResult
    func send(_ bytes: some Collection<UInt8>) -> Bool {
        guard !isDisconnected else { return false }
        sendWithinTurn(bytes)
        gateway.runPendingWork()
        return true
    }

    /// Leaves the loop's scheduled work undone, as when several sockets are readable at once.
    func sendWithinTurn(_ bytes: some Collection<UInt8>) {
        channel.pipeline.fireChannelRead(ByteBuffer(bytes: bytes))
        channel.pipeline.fireChannelReadComplete()
    }

    /// Sends `bytes` at a steady rate. Returns false if the gateway disconnects first.
    func send(_ bytes: [UInt8], perSecond rate: Int) -> Bool {
        stride(from: 0, to: bytes.count, by: rate).allSatisfy { start in
            gateway.advance(by: .seconds(1))
            return send(bytes[start...].prefix(rate))
        }
    }

    func receiveMore() -> Bool {
        // Pipelined requests take turns, with a short pause between them.
        if kernel.isEmpty { gateway.advance(by: .milliseconds(1)) }
        guard !kernel.isEmpty else {
            isClosed = isOutputClosed || isDisconnected
            return false
        }
        received += kernel
        kernel = []
        fillKernel()
        gateway.runPendingWork()
        return true
    }

    func closeOutput() {
        channel.pipeline.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        gateway.runPendingWork()
    }

    func disconnect() {
        channel.close(promise: nil)
        gateway.runPendingWork()
    }

    // MARK: The gateway's side

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard !isOutputClosed, !isDisconnected else { return promise?.fail(ChannelError.ioOnClosedChannel) ?? () }
        unsent.append((unwrapOutboundIn(data), promise))
        reportUnsentBytes()
    }

    func flush(context: ChannelHandlerContext) { fillKernel() }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        isOutputClosed = true
        guard mode == .all else { return promise?.succeed() ?? () }
        context.close(promise: promise)
        while let write = unsent.popFirst() { write.promise?.fail(ChannelError.ioOnClosedChannel) }
    }

    private func fillKernel() {
        while !unsent.isEmpty, kernel.count < Self.bufferBytes {
            let count = min(unsent[offset: 0].bytes.readableBytes, Self.bufferBytes - kernel.count)
            kernel += unsent[offset: 0].bytes.readBytes(length: count) ?? []
            if unsent[offset: 0].bytes.readableBytes == 0 { unsent.removeFirst().promise?.succeed() }
        }
        reportUnsentBytes()
    }

    /// An embedded channel derives `bufferedWritableBytes` from its unflushed writes, so those mirror `unsent`.
    private func reportUnsentBytes() {
        guard !isDisconnected, let context = try? channel.pipeline.syncOperations.context(handler: self) else { return }
        context.flush()
        while (try? channel.readOutbound(as: ByteBuffer.self)) != nil {}
        for write in unsent { context.write(NIOAny(write.bytes), promise: nil) }
        let isWritable = unsent.reduce(0) { $0 + $1.bytes.readableBytes } <= Self.bufferBytes
        guard channel.isWritable != isWritable else { return }
        channel.isWritable = isWritable
        channel.pipeline.fireChannelWritabilityChanged()
    }
}
