import NIOCore
import NIOEmbedded
import NIOSSL
import NIOTLS

/// A TLS handshake in memory. Certificates are parsed by OpenSSL and used by BoringSSL, which accepts less.
package enum TrialHandshake {
    private final class Completion: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        private(set) var isDone: Bool = false

        func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
            if case .handshakeCompleted? = event as? TLSUserEvent { isDone = true }
        }
    }

    /// TLS 1.3 takes two round trips if the server asks for another key share.
    private static let maxRoundTrips: Int = 4

    /// Whether a client of ours can verify a signature of this key.
    ///
    /// - Parameter name: the host name that the certificate must also match, if any.
    static func succeeds(_ own: CertifiedKey, name: String? = nil) -> Bool {
        (try? run(own, name: name)) == true
    }

    /// Whether a client of ours could match a certificate for this host name.
    package static func canMatch(_ name: String) -> Bool {
        let files: CertificateAuthority.Files = CertificateAuthority().sign(names: [name], validDays: 1)
        return (try? CertifiedKey(certificate: files.certificate, key: files.key)).map { succeeds($0, name: name) }
            == true
    }

    /// A pipeline keeps its channel and its handlers alive until it is closed.
    private static func discard(_ channel: EmbeddedChannel) {
        // Otherwise TLS would wait for the other side to confirm the close.
        channel.pipeline.fireChannelInactive()
        channel.close(promise: nil)
        channel.embeddedEventLoop.run()
    }

    private static func run(_ own: CertifiedKey, name: String?) throws -> Bool {
        let serving = TLSConfiguration.makeServerConfiguration(
            certificateChain: try own.sources, privateKey: .privateKey(own.key))
        var dialling = TLSConfiguration.makeClientConfiguration()
        dialling.trustRoots = .certificates([])
        if name == nil { dialling.certificateVerification = .noHostnameVerification }
        let completion = Completion()
        let server = EmbeddedChannel(handler: NIOSSLServerHandler(context: try CertifiedKey.context(serving)))
        let client = EmbeddedChannel()
        defer { [client, server].forEach(discard) }
        let handler = try NIOSSLClientHandler(
            context: CertifiedKey.context(dialling), serverHostname: name,
            customVerificationCallback: { $1.succeed(.certificateVerified) })
        try client.pipeline.syncOperations.addHandlers([handler, completion])
        let address = try SocketAddress(ipAddress: "0.0.0.0", port: 0)
        for channel in [server, client] { channel.connect(to: address, promise: nil) }
        for _ in 0..<maxRoundTrips {
            for (sender, receiver) in [(client, server), (server, client)] {
                sender.embeddedEventLoop.run()
                while let bytes = try sender.readOutbound(as: ByteBuffer.self) { try receiver.writeInbound(bytes) }
            }
        }
        return completion.isDone
    }
}

extension CertifiedKey {
    /// Like the initializer, for a node. Its old connections would hide for days that no new one can be made.
    static func tried(certificate: [UInt8], key: [UInt8]) throws(CredentialsError) -> CertifiedKey {
        let own = try CertifiedKey(certificate: certificate, key: key)
        _ = try own.sources
        guard TrialHandshake.succeeds(own) else { throw .unusableKey }
        return own
    }
}
