import Glibc
import Logging
import NIOCore
import NIOPosix
import Synchronization
import VikNetwork
import VikPlatform
import VikService
import VikWire

package struct GatewayError: Error, Equatable, CustomStringConvertible {
    package let description: String
}

/// The HTTP server: a listening socket, and a ``GatewayLoop`` for each event loop. May be used from any thread.
///
/// Binding and serving are two steps, because a node announces the port that was bound before it can take requests.
/// Clients that connect in between wait in the kernel's backlog.
package final class GatewayServer: Sendable {
    /// The loops by the identity of their event loop; empty until ``serve(_:announcedAs:alsoAt:)``.
    private final class LoopTable: Sendable {
        let loops = Mutex<[ObjectIdentifier: GatewayLoop]>([:])
    }

    private let listener: Listener
    private let boundAddress: SocketAddress?
    private let group: any EventLoopGroup
    private let options: GatewayOptions
    private let budget: ConnectionBudget
    private let isSecure: Bool
    private let auditLog: AuditLog?
    private let rootToken: Rotating<Token?>?
    private let peerCredentials: Rotating<PeerCredentials>?
    private let logger: Logger
    private let table: LoopTable

    private init(
        listener: Listener, boundAddress: SocketAddress?, group: any EventLoopGroup, options: GatewayOptions,
        budget: ConnectionBudget, isSecure: Bool, auditLog: AuditLog?, rootToken: Rotating<Token?>?,
        peerCredentials: Rotating<PeerCredentials>?, logger: Logger,
        table: LoopTable
    ) {
        self.listener = listener
        self.boundAddress = boundAddress
        self.group = group
        self.options = options
        self.budget = budget
        self.isSecure = isSecure
        self.auditLog = auditLog
        self.rootToken = rootToken
        self.peerCredentials = peerCredentials
        self.logger = logger
        self.table = table
    }

    /// Listens, without accepting yet.
    ///
    /// - Parameters:
    ///   - host: an address, or a name, whose first address is used. Nil: all interfaces.
    ///   - port: 0 picks a free port.
    ///   - budget: shared with the node's other listener.
    ///   - credentials: for HTTPS; nil: HTTP.
    /// - Throws: ``GatewayError`` if the address cannot be bound.
    package static func bind(
        host: String?, port: Int, options: GatewayOptions, budget: ConnectionBudget,
        credentials: Rotating<APICredentials>? = nil, auditLog: AuditLog? = nil, rootToken: Rotating<Token?>? = nil,
        peerCredentials: Rotating<PeerCredentials>? = nil,
        group: any EventLoopGroup,
        logger: Logger
    ) async throws(GatewayError) -> GatewayServer {
        let table = LoopTable()
        do {
            let listener = try Listener(
                "client", at: try addresses(host, port), on: group.next(), logger: logger
            ) { socket in
                bootstrap(group, table, credentials).withBoundSocket(socket)
            }
            let channel = try await listener.start().get()
            return GatewayServer(
                listener: listener, boundAddress: channel.localAddress, group: group, options: options,
                budget: budget, isSecure: credentials != nil, auditLog: auditLog, rootToken: rootToken,
                peerCredentials: peerCredentials, logger: logger,
                table: table)
        } catch let error as SocketAddressError.UnknownHost {
            throw GatewayError(description: "its name cannot be looked up: \(error.errorDescription)")
        } catch {
            throw GatewayError(description: errorText(of: error))
        }
    }

    /// Resolves a host name to its first address. IP addresses bypass the resolver, which fails even for `::` on a
    /// machine without IPv6.
    private static func addresses(_ host: String?, _ port: Int) throws -> [SocketAddress] {
        guard let host else { return try ["::", "0.0.0.0"].map { try SocketAddress(ipAddress: $0, port: port) } }
        if let address = try? SocketAddress(ipAddress: host, port: port) { return [address] }
        return [try SocketAddress.makeAddressResolvingHost(host, port: port)]
    }

    private static func bootstrap(
        _ group: any EventLoopGroup, _ table: LoopTable, _ credentials: Rotating<APICredentials>?
    ) -> ServerBootstrap {
        ClientSocket.configure(ServerBootstrap(group: group))
            .serverChannelOption(.autoRead, value: false)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(.tcpOption(.notSentLowWaterMark), value: GatewayOptions.maxUnsentInKernel)
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelOption(.maxMessagesPerRead, value: 1)
            .childChannelOption(.recvAllocator, value: ReceiveBuffers(isSecure: credentials != nil))
            .childChannelInitializer { channel in
                let loop = table.loops.withLock { $0[ObjectIdentifier(channel.eventLoop)] }
                return channel.eventLoop.makeCompletedFuture {
                    guard let loop else { throw ChannelError.operationUnsupported }
                    if let credentials {
                        try channel.pipeline.syncOperations.addHandlers(
                            [PlainHTTPRejection()] + credentials.current.accepting())
                    }
                    try loop.accept(channel)
                }
            }
    }

    /// The port that was bound.
    package var port: Int {
        boundAddress?.port ?? 0
    }

    /// Starts accepting connections. Connections to a previous service close after their pending responses.
    ///
    /// - Parameters:
    ///   - address: this node's advertised API address, to which it never redirects.
    ///   - other: another address of this node, whose host name operators may use to reach it.
    package func serve(_ service: any KeyValueService, announcedAs address: String?, alsoAt other: String? = nil) {
        var options = options
        for address in [address, other].compactMap(\.self) { options.browserRules.addHost(of: address) }
        var loops: [ObjectIdentifier: GatewayLoop] = [:]
        for eventLoop in group.makeIterator() {
            loops[ObjectIdentifier(eventLoop)] = GatewayLoop(
                eventLoop: eventLoop, service: service, options: options,
                redirect: LeaderRedirect(ownAddress: address.map { APIAddress($0, isSecure: isSecure) }),
                budget: budget, auditLog: auditLog, rootToken: rootToken, peerCredentials: peerCredentials,
                isSecure: isSecure, logger: logger)
        }
        let before = table.loops.withLock { table in
            defer { table = loops }
            return table
        }
        for loop in before.values { loop.eventLoop.execute { _ = loop.stop() } }
        listener.accept()
        logger.info(
            "serving clients",
            metadata: [
                "address": "\(boundAddress?.ipAddress ?? "")", "port": "\(port)",
                "scheme": "\(isSecure ? "https" : "http")",
            ])
    }

    /// Stops accepting, lets each connection finish its request in progress, and completes once all are closed. Those
    /// still open after `limit` are cut off.
    ///
    /// This is not `async`, because a task may need a new thread, which the process may not be allowed to start.
    package func stop(within limit: TimeAmount) -> EventLoopFuture<Void> {
        let loops = table.loops.withLock { Array($0.values) }
        let closed = listener.close().recover { _ in }
        return closed.flatMap {
            let stopping = loops.map { loop in
                let cutOff = loop.eventLoop.scheduleTask(in: limit) { loop.closeAll() }
                return loop.eventLoop.flatSubmit { loop.stop() }.always { _ in cutOff.cancel() }
            }
            return EventLoopFuture.andAllComplete(stopping, on: closed.eventLoop)
        }
    }
}

extension NIOBSDSocket.Option {
    /// TCP_NOTSENT_LOWAT of Linux, which Glibc does not name.
    fileprivate static let notSentLowWaterMark = NIOBSDSocket.Option(rawValue: 25)
}

/// The sizes of a connection's reads. They follow what the client sends, but only a small buffer is kept between reads;
/// NIO's own allocator has each channel keep the largest one that it ever used.
package struct ReceiveBuffers: RecvByteBufferAllocator {
    private static let keptBytes = 2 << 10
    private static let maxBytes = 64 << 10
    /// TLS keeps a buffer as large as the most it ever decrypted at once. This is the maximum size of a record.
    private static let maxSecureBytes = 16 << 10

    private var sizes: AdaptiveRecvByteBufferAllocator

    package init(isSecure: Bool = false) {
        sizes = AdaptiveRecvByteBufferAllocator(
            minimum: Self.keptBytes, initial: Self.keptBytes, maximum: isSecure ? Self.maxSecureBytes : Self.maxBytes)
    }

    package func buffer(allocator: ByteBufferAllocator) -> ByteBuffer {
        sizes.buffer(allocator: allocator)
    }

    /// - Returns: whether the next read gets a buffer of its own. The channel keeps the first one, and uses it for all
    ///   others.
    package mutating func record(actualReadBytes: Int) -> Bool {
        _ = sizes.record(actualReadBytes: actualReadBytes)
        return sizes.nextBufferSize() != Self.keptBytes
    }
}

/// Sends an error response to a client that speaks plain HTTP to an HTTPS port. TLS would close the connection
/// silently.
///
/// Sits in front of the TLS handler until the first bytes arrive. Bound to its event loop.
final class PlainHTTPRejection: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The record type of a handshake, which is the first byte of a TLS connection.
    private static let handshake: UInt8 = 0x16

    private var hasRejected = false

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        // Keep reading, or the kernel would send a reset that may overtake the response.
        guard !hasRejected else { return }
        let bytes = unwrapInboundIn(data)
        if bytes.getInteger(at: bytes.readerIndex) == Self.handshake {
            context.fireChannelRead(data)
            return context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
        }
        hasRejected = true
        var response = Response(.badRequest)
        response.content = .text
        response.body.writeStaticString("this port speaks HTTPS: use https://\n")
        let answer = response.encoded(ResponseFraming(.close), CommonFields())
        context.writeAndFlush(wrapOutboundOut(answer), promise: nil)
        // The connection ends when the client closes its side, or when its first request times out.
        context.close(mode: .output, promise: nil)
    }
}
