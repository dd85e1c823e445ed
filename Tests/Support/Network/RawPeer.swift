import Glibc
import NIOCore
import NIOPosix
import Synchronization
import Testing
import VikNetwork
import VikTestSupport
import VikWire

/// A raw socket that sends whatever the test specifies: dialled or accepted, encrypted or not.
package final class RawPeer: Sendable {
    private let socket: any Channel
    private let collector: Collector

    private struct State {
        var received = ByteBuffer()
        /// Bytes that ``next(_:)`` has not consumed yet.
        var unread = ByteBuffer()
        /// Of the node's certificate.
        var fingerprint: CertificateFingerprint?
        var isClosed = false
    }

    private final class Collector: ChannelInboundHandler, Sendable {
        typealias InboundIn = ByteBuffer
        let state = Mutex(State())

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            var bytes = unwrapInboundIn(data)
            state.withLock {
                $0.unread.writeImmutableBuffer(bytes)
                _ = $0.received.writeBuffer(&bytes)
            }
        }

        func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
            if let event = event as? SecureChannel.Opened { state.withLock { $0.fingerprint = event.fingerprint } }
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            context.close(promise: nil)
        }
    }

    private init(_ socket: any Channel, _ collector: Collector) {
        self.socket = socket
        self.collector = collector
        // Also applies to a socket that was never active.
        socket.closeFuture.whenComplete { _ in collector.state.withLock { $0.isClosed = true } }
    }

    /// - Parameters:
    ///   - host: the local address to connect from.
    ///   - credentials: the credentials to encrypt with; nil disables encryption.
    package static func dial(
        _ port: Int, from host: String = "127.0.0.1", as credentials: PeerCredentials? = nil
    ) async throws -> RawPeer {
        let collector = Collector()
        let socket = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .bind(to: try SocketAddress(ipAddress: host, port: 0))
            .channelInitializer { socket in
                socket.eventLoop.makeCompletedFuture {
                    if let credentials { try socket.pipeline.syncOperations.addHandlers(credentials.dialling()) }
                    try socket.pipeline.syncOperations.addHandler(collector)
                }
            }
            .connect(host: "127.0.0.1", port: port).get()
        return RawPeer(socket, collector)
    }

    package func send(_ bytes: ByteBuffer) async throws {
        try await socket.writeAndFlush(bytes)
    }

    /// Everything received so far.
    package var received: ByteBuffer { collector.state.withLock { $0.received } }
    package var isClosed: Bool { collector.state.withLock { $0.isClosed } }

    /// Waits for the next frame, which `mode` must allow. Returns nil if the connection closes first.
    package func next(_ mode: FrameDecoder.Mode) async throws -> Frame? {
        var frame: Frame?
        try await eventually("a frame or the end") {
            try collector.state.withLock { state in
                frame = try FrameDecoder(mode: mode).next(from: &state.unread)
                return frame != nil || state.isClosed
            }
        }
        return frame
    }

    /// Waits until the connection is encrypted. Returns nil if it closes first.
    package func certificate() async throws -> CertificateFingerprint? {
        try await eventually("an encrypted connection or the end") {
            collector.state.withLock { $0.fingerprint != nil || $0.isClosed }
        }
        return collector.state.withLock { $0.fingerprint }
    }

    package func stopReading() async throws {
        try await socket.setOption(.autoRead, value: false).get()
    }

    /// Whether ``setDeaf(_:)`` works. Some kernels let only root attach a filter to a TCP socket.
    package static let canBeDeaf: Bool = {
        let descriptor = Glibc.socket(AF_INET, streamType, 0)
        defer { Glibc.close(descriptor) }
        var filter = SocketFilter()
        return withUnsafeMutablePointer(to: &filter) { instructions in
            var program = FilterProgram(instructions: instructions)
            let size = socklen_t(MemoryLayout<FilterProgram>.size)
            return setsockopt(descriptor, SOL_SOCKET, attachFilter, &program, size) == 0
        }
    }()

    // Linux's SOCK_STREAM, SO_ATTACH_FILTER and SO_DETACH_FILTER.
    private static let streamType: Int32 = 1
    private static let attachFilter: Int32 = 26
    private static let detachFilter: Int32 = 27

    /// While the peer is deaf, the kernel drops all packets for this socket, like a network with total loss, so nothing
    /// is acknowledged.
    package func setDeaf(_ isDeaf: Bool) async throws {
        let filter = UnsafeMutablePointer<SocketFilter>.allocate(capacity: 1)
        defer { filter.deallocate() }
        filter.initialize(to: SocketFilter())
        let option = NIOBSDSocket.Option(rawValue: isDeaf ? Self.attachFilter : Self.detachFilter)
        let provider = socket as! any SocketOptionProvider
        try await provider.unsafeSetSocketOption(
            level: .socket, name: option, value: FilterProgram(instructions: filter)
        ).get()
    }

    /// `struct sock_filter`: "accept 0 bytes of the packet".
    private struct SocketFilter {
        var code: UInt16 = 0x06
        var ifTrue: UInt8 = 0
        var ifFalse: UInt8 = 0
        var operand: UInt32 = 0
    }

    /// `struct sock_fprog`. `@unchecked Sendable`: the kernel copies what it points to before the call is over.
    private struct FilterProgram: @unchecked Sendable {
        var count: UInt16 = 1
        var instructions: UnsafeMutablePointer<SocketFilter>
    }

    package func close() async throws {
        if !isClosed { try? await socket.close() }
    }

    /// Listens, and hands over each connection as it is accepted.
    package static func listen(
        as credentials: PeerCredentials? = nil, _ accepted: @escaping @Sendable (RawPeer) -> Void
    ) async throws -> any Channel {
        try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelInitializer { socket in
                socket.eventLoop.makeCompletedFuture {
                    let collector = Collector()
                    if let credentials { try socket.pipeline.syncOperations.addHandlers(credentials.accepting()) }
                    try socket.pipeline.syncOperations.addHandler(collector)
                    accepted(RawPeer(socket, collector))
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
    }
}

extension Hello {
    /// The Hello of member `number`, dialling member `peer`.
    package static func from(_ number: UInt64, to peer: UInt64, _ channel: PeerChannel) -> Hello {
        let sender = Sender(
            member: MemberID(rawValue: number), store: StoreID(high: number, low: number), nodeName: "raw\(number)",
            address: "127.0.0.1:\(9_000 + number)", apiAddress: "127.0.0.1:\(8_000 + number)")
        return Hello(
            features: HelloFeatures.required.rawValue, channel: channel, from: sender, to: MemberID(rawValue: peer),
            clusterID: .zero, state: .empty)
    }

    package var dialled: ByteBuffer { .framing { FrameEncoder.write(hello: self, into: &$0) } }

    package var answered: ByteBuffer { .framing { FrameEncoder.write(helloReply: self, into: &$0) } }
}

extension AuthenticationProof {
    package var frame: ByteBuffer { .framing { FrameEncoder.write(self, into: &$0) } }
}

extension JoinRequest {
    package var frame: ByteBuffer { .framing { FrameEncoder.write(self, into: &$0) } }
}

extension JoinReply {
    package var frame: ByteBuffer { .framing { FrameEncoder.write(self, into: &$0) } }
}

extension ByteBuffer {
    fileprivate static func framing(_ write: (inout ByteBuffer) -> Void) -> ByteBuffer {
        var bytes = ByteBuffer()
        write(&bytes)
        return bytes
    }

    /// With one byte changed.
    package func damaged(at offset: Int) -> ByteBuffer {
        var bytes = self
        bytes.setInteger(getInteger(at: offset, as: UInt8.self)! ^ 1, at: offset)
        return bytes
    }
}

extension Message {
    package var frame: ByteBuffer { .framing { FrameEncoder.write(self, into: &$0) } }

    package static func heartbeat(round: UInt64) -> Message {
        .heartbeat(Heartbeat(term: 1, commit: 0, round: round))
    }

    /// An append of `count` entries, each with `bytes` bytes of values.
    package static func append(after previous: LogIndex, count: Int, bytes: Int) -> Message {
        var command = ByteBuffer()
        let values = stride(from: 0, to: max(1, bytes), by: WireLimits.maxValueBytes).map {
            [UInt8](repeating: 7, count: min(bytes - $0, WireLimits.maxValueBytes))
        }
        Command.writeHeader(operationCount: values.count, into: &command)
        for value in values { Command.writePut(key: [1], value: value, into: &command) }
        let payloads = [ByteBuffer](repeating: command, count: count)
        return .append(
            AppendRequest(
                term: 1, previousIndex: previous, previousTerm: previous == 0 ? 0 : 1, commit: 0,
                entries: Entry.batch(from: previous + 1, term: 1, kind: .command, payloads: payloads)))
    }
}
