import Glibc
import NIOCore
import NIOSSL
import NIOTLS

/// Sits between TLS and the handlers that use a connection, so that they need not know whether it is encrypted.
///
/// Bound to its loop.
package final class SecureChannel: ChannelDuplexHandler {
    package typealias InboundIn = ByteBuffer
    package typealias InboundOut = ByteBuffer
    package typealias OutboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer

    /// Four TLS records, which fit in a 64 KiB buffer with their overhead.
    private static let maxPieceBytes = 64_000

    /// Fired once the connection is encrypted and the other side has proved that it holds its certificate's key.
    package struct Opened: Sendable {
        package let certificate: PeerCertificate

        package var fingerprint: CertificateFingerprint { certificate.fingerprint }
    }

    /// Linux's TCP_QUICKACK, for which NIO has no constant. Without it, the kernel delays the ACK for the end of the
    /// handshake by 40 ms, and some clients wait for that ACK before they send a request.
    private static let acknowledgeNow = NIOBSDSocket.Option(rawValue: 12)

    private let tls: NIOSSLHandler
    /// Nil if the TLS library does the verification, or if there is none.
    private let verification: PeerVerification?
    private var isOpen = false
    private let isServer: Bool
    private var isClosing = false
    /// Whether the first pieces of a large write are being flushed.
    private var isSplitting: Bool = false

    private init(_ tls: NIOSSLHandler, _ verification: PeerVerification? = nil) {
        self.tls = tls
        isServer = tls is NIOSSLServerHandler
        self.verification = verification
    }

    /// The first handlers of an encrypted connection. Add them in one call: on an open socket the handshake begins at
    /// once.
    package static func handlers(_ tls: NIOSSLHandler) -> [any ChannelHandler] {
        [SocketWrites(), tls, SecureChannel(tls)]
    }

    /// Like ``handlers(_:)``, but one of `authorities` must have signed the other side's certificate.
    ///
    /// - Parameters:
    ///   - role: the other side's role.
    ///   - make: creates the TLS handler with the given verification callback.
    package static func handlers(
        trusting authorities: TrustedAuthorities, as role: TrustedAuthorities.CertificateUse,
        _ make: (@escaping NIOSSLCustomVerificationCallback) throws -> NIOSSLHandler
    ) rethrows -> [any ChannelHandler] {
        let verification = PeerVerification(authorities, role)
        let tls = try make(verification.verify)
        return [SocketWrites(), tls, SecureChannel(tls, verification)]
    }

    /// Copies the bytes, because TLS decrypts into one large buffer that a slice would keep alive.
    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        // If close_notify cannot be sent, NIO reads the remaining input, which later handlers no longer expect.
        guard !isClosing else { return }
        let bytes = context.channel.allocator.buffer(buffer: unwrapInboundIn(data))
        context.fireChannelRead(wrapInboundOut(bytes))
    }

    /// Splits large writes, because TLS keeps a buffer as large as the largest write it has encrypted.
    package func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        // Before the handshake, a server writes only to say why it is closing. That write would wait for a handshake
        // that may never finish.
        guard isOpen || !isServer else {
            promise?.fail(ChannelError.ioOnClosedChannel)
            return close(context: context, mode: .all, promise: nil)
        }
        var bytes = unwrapOutboundIn(data)
        while bytes.readableBytes > Self.maxPieceBytes, let piece = bytes.readSlice(length: Self.maxPieceBytes) {
            isSplitting = true
            context.writeAndFlush(wrapOutboundOut(piece), promise: nil)
            isSplitting = false
        }
        context.write(wrapOutboundOut(bytes), promise: promise)
    }

    /// A plain socket never becomes writable during a write. A handler that heard of it then would flush before the
    /// last piece, or send its next message between two pieces.
    package func channelWritabilityChanged(context: ChannelHandlerContext) {
        guard isSplitting, context.channel.isWritable else { return context.fireChannelWritabilityChanged() }
        context.eventLoop.assumeIsolated().execute { context.fireChannelWritabilityChanged() }
    }

    /// Sends close_notify and closes the socket without waiting for a reply. TLS would wait for seconds and keep
    /// reading, which is unsafe once the kernel may time out the socket (``KernelTimeout``).
    package func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        guard mode == .all, let socket = try? context.pipeline.syncOperations.context(handler: tls) else {
            return context.close(mode: mode, promise: promise)
        }
        isClosing = true
        context.close(mode: .output, promise: nil)
        socket.close(promise: promise)
    }

    package func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .handshakeCompleted? = event as? TLSUserEvent else {
            return context.fireUserInboundEventTriggered(event)
        }
        isOpen = true
        try? context.channel.syncOptions?.setOption(.tcpOption(Self.acknowledgeNow), value: 1)
        guard let certificate = tls.peerCertificate, let bytes = try? certificate.toDERBytes() else { return }
        // Nothing is verified when a client resumes an earlier session.
        if verification != nil, certificate.notValidAfter < time(nil) {
            return context.fireErrorCaught(SecureChannelError.expired)
        }
        context.fireUserInboundEventTriggered(Opened(certificate: PeerCertificate(bytes)))
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        switch error {
        // The other side closed without close_notify. The close itself is reported next.
        case NIOSSLError.uncleanShutdown, NIOSSLError.handshakeFailed(.sslError([.eofDuringHandshake])): break
        case is NIOSSLError, is NIOSSLExtraError, is BoringSSLError:
            context.fireErrorCaught(SecureChannelError(error, because: verification?.objection))
        default: context.fireErrorCaught(error)
        }
    }
}

/// Verifies the certificate chain presented on one connection, and records why it was rejected.
///
/// Bound to the connection's loop.
private final class PeerVerification {
    private let authorities: TrustedAuthorities
    private let role: TrustedAuthorities.CertificateUse
    private(set) var objection: CertificateObjection?

    init(_ authorities: TrustedAuthorities, _ role: TrustedAuthorities.CertificateUse) {
        self.authorities = authorities
        self.role = role
    }

    func verify(_ shown: [NIOSSLCertificate], _ verified: EventLoopPromise<NIOSSLVerificationResult>) {
        let chain = shown.map { certificate in
            (try? certificate.toDERBytes()).flatMap { ParsedCertificate(der: $0) }
        }
        objection =
            chain.contains { $0 == nil }
            ? .unreadable : authorities.objection(to: chain.compactMap(\.self), as: role)
        verified.succeed(objection == nil ? .certificateVerified : .failed)
    }
}

/// Why TLS ended a connection.
package struct SecureChannelError: Error, CustomStringConvertible {
    /// BoringSSL's reason code, such as `CERTIFICATE_VERIFY_FAILED`, or else the error's text.
    package let cause: String
    /// Why the other side's certificate was rejected, if it was.
    package let objection: CertificateObjection?

    fileprivate static let expired = SecureChannelError(cause: "the certificate has expired", objection: nil)

    package var description: String { "TLS failed: \(cause)" + (objection.map { ": \($0)" } ?? "") }
}

extension SecureChannelError {
    fileprivate init(_ error: any Error, because objection: CertificateObjection?) {
        let text = "\(error)"
        // The reason code precedes a file name and line number.
        let code = text.firstMatch(of: #/:([A-Z][A-Z0-9_]+) at /#).map { String($0.1) }
        self.init(cause: code ?? text, objection: objection)
    }
}

/// Sits between TLS and the socket and shrinks oversized buffers. TLS emits each write in a buffer as large as its
/// largest so far, and the socket would queue hundreds of them for a client that does not read.
///
/// Bound to its loop.
final class SocketWrites: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// A buffer is copied if less than 1/`minimumUse` of it is in use.
    private static let minimumUse = 4

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let bytes = unwrapOutboundIn(data)
        guard bytes.readableBytes * Self.minimumUse < bytes.storageCapacity else {
            return context.write(data, promise: promise)
        }
        context.write(wrapOutboundOut(context.channel.allocator.buffer(buffer: bytes)), promise: promise)
    }
}
