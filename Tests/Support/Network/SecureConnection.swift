import NIOCore
import NIOPosix
import NIOSSL
import Synchronization
import VikNetwork
import VikTestSupport

/// Records the events that reach a connection's last handler.
package final class ChannelRecorder: ChannelInboundHandler, Sendable {
    package typealias InboundIn = ByteBuffer

    package struct Seen {
        package var bytes: [UInt8] = []
        /// The capacity of the largest buffer.
        package var capacity = 0
        package var errors: [String] = []
        package var isOver = false

        package var text: String { String(decoding: bytes, as: UTF8.self) }
    }

    private let state = Mutex(Seen())
    package var seen: Seen { state.withLock { $0 } }

    package init() {}

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let buffer = unwrapInboundIn(data)
        state.withLock { seen in
            seen.bytes += buffer.readableBytesView
            seen.capacity = max(seen.capacity, buffer.storageCapacity)
        }
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        state.withLock { $0.errors.append("\(error)") }
    }

    package func channelInactive(context: ChannelHandlerContext) {
        state.withLock { $0.isOver = true }
    }
}

/// An encrypted client connection to 127.0.0.1 that uses only NIOSSLHandler. It accepts any certificate.
package struct SecureConnection {
    package let channel: any Channel
    package let recorder = ChannelRecorder()

    /// - Parameters:
    ///   - receiveBuffer: bytes that the kernel buffers before they are read; nil means the default.
    ///   - name: the certificate in `Tests/Fixtures/Certificates` that the client presents, if it has one.
    package init(
        port: Int, group: any EventLoopGroup, receiveBuffer: Int? = nil, showing name: String? = nil
    ) async throws {
        var bootstrap = ClientBootstrap(group: group)
        if let receiveBuffer {
            bootstrap = bootstrap.channelOption(.socketOption(.so_rcvbuf), value: SocketOptionValue(receiveBuffer))
        }
        channel =
            try await bootstrap
            .channelInitializer { [recorder] channel in
                channel.eventLoop.makeCompletedFuture {
                    var configuration = TLSConfiguration.makeClientConfiguration()
                    configuration.certificateVerification = .none
                    if let name {
                        let certificates = try NIOSSLCertificate.fromPEMBytes(Certificates.bytes(name + ".pem"))
                        configuration.certificateChain = certificates.map { .certificate($0) }
                        configuration.privateKey = .privateKey(
                            try NIOSSLPrivateKey(bytes: Certificates.bytes(name + ".key"), format: .pem))
                    }
                    let tls = try NIOSSLClientHandler(
                        context: NIOSSLContext(configuration: configuration), serverHostname: nil)
                    try channel.pipeline.syncOperations.addHandlers([tls, recorder])
                }
            }
            .connect(host: "127.0.0.1", port: port).get()
    }

    package func send(_ text: String) async throws {
        try await channel.writeAndFlush(ByteBuffer(string: text))
    }

    /// The certificate that the server presented.
    package func certificate() async throws -> [UInt8]? {
        try await channel.eventLoop.submit { [channel] in
            try channel.pipeline.syncOperations.nioSSL_peerCertificate()?.toDERBytes()
        }.get()
    }
}

extension APICredentials {
    /// - Parameters:
    ///   - certificate: a file in `Tests/Fixtures/Certificates`.
    ///   - key: its key.
    ///   - clientAuthority: a CA file there; if nil, clients need no certificate.
    package static func test(
        _ certificate: String = "node.pem", key: String = "node.key", clientAuthority: String? = nil
    ) throws -> APICredentials {
        try APICredentials(
            certificate: Certificates.bytes(certificate), key: Certificates.bytes(key),
            clientAuthority: clientAuthority.map { try Certificates.bytes($0) })
    }
}
