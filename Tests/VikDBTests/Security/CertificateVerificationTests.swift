import Foundation
import NIOCore
import NIOPosix
import Testing
import VikDB
import VikTestSupport

/// Which certificates are valid for whom, tested with handshakes over real sockets.
@Suite(.ownThreads) struct CertificateVerificationTests {
    typealias Handlers = @Sendable () throws -> [any ChannelHandler]

    /// Connects a client to a server.
    ///
    /// - Returns: the errors on both sides; empty if the client's message arrived.
    private static func errors(server: @escaping Handlers, client: @escaping Handlers) async throws -> [String] {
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

    /// Concatenates files from `Tests/Certificates`.
    private static func joined(_ files: [String]) throws -> [UInt8] { try files.flatMap { try Certificates.bytes($0) } }

    /// The errors of two nodes that present the same certificate and trust the same CAs.
    private static func errorsOfPeers(showing chain: [String], trusting authorities: [String]) async throws -> [String]
    {
        let credentials = try PeerCredentials(
            certificate: joined(chain), key: Certificates.bytes("node.key"), authorities: joined(authorities),
            secrets: [])
        return try await errors(server: { credentials.accepting() }, client: { try credentials.dialling() })
    }

    /// A certificate renewed with the same name and key, together with the old one, in either order.
    @Test(arguments: [
        (["node.pem"], ["former-authority.pem", "authority.pem"]),
        (["node.pem"], ["authority.pem", "former-authority.pem"]),
        // Without its parent CA, as operators intend.
        (["by-intermediate.pem"], ["intermediate.pem"]),
        (["by-intermediate.pem", "intermediate.pem"], ["intermediate.pem"]),
        (["by-intermediate.pem", "intermediate.pem"], ["authority.pem"]),
        (["by-intermediate.pem", "intermediate.pem", "authority.pem"], ["authority.pem"]),
    ])
    func trustedChainsCompleteTheHandshake(chain: [String], authorities: [String]) async throws {
        #expect(try await Self.errorsOfPeers(showing: chain, trusting: authorities) == [])
        let server = try APICredentials(
            certificate: Self.joined(chain), key: Certificates.bytes("node.key"),
            clientAuthority: Self.joined(authorities))
        let directory = TemporaryDirectory()
        defer { extendLifetime(directory) }
        for (name, files) in [("ca", authorities), ("own", chain)] {
            try Data(Self.joined(files)).write(to: URL(filePath: "\(directory.path)/\(name)"))
        }
        let client = try APIClientCredentials(
            authorityFile: directory.path + "/ca", client: (directory.path + "/own", Certificates.path("node.key")))
        #expect(
            try await Self.errors(server: { server.accepting() }, client: { try client.dialling(name: nil) }) == [])
    }

    /// One side reports a readable reason.
    @Test(arguments: [
        (["expired.pem"], ["authority.pem"], "the certificate of CN=VikDB tests: expired expired on 2021-01-01 00:00"),
        (["future.pem"], ["authority.pem"], "is not valid until 2110-01-01 00:00 UTC, and it is 20"),
        (["node.pem"], ["former-authority.pem"], "the certificate of CN=VikDB tests: authority expired on 2021-01-01"),
        (["node.pem"], ["other-authority.pem"], "is signed by CN=VikDB tests: authority, which is not trusted"),
        (["by-intermediate.pem"], ["authority.pem"], "is signed by CN=VikDB tests: intermediate, which is not trusted"),
    ])
    func expiredOrUntrustedChainsFailWithAReadableReason(chain: [String], authorities: [String], reason: String)
        async throws
    {
        let errors = try await Self.errorsOfPeers(showing: chain, trusting: authorities)
        #expect(
            errors.contains { $0.hasPrefix("TLS failed: CERTIFICATE_VERIFY_FAILED: ") && $0.contains(reason) },
            "\(errors)")
    }

    /// Accepts exactly what `openssl verify` accepts.
    @Test(arguments: [
        ["node.pem"], ["expired.pem"], ["future.pem"], ["by-intermediate.pem"],
        ["by-intermediate.pem", "intermediate.pem"], ["node.pem", "former-authority.pem"],
    ])
    func verificationAgreesWithOpenSSL(chain: [String]) async throws {
        let directory = TemporaryDirectory()
        defer { extendLifetime(directory) }
        func file(_ names: ArraySlice<String>, as name: String) throws -> String {
            let path = "\(directory.path)/\(name)"
            try Data(Self.joined(Array(names))).write(to: URL(filePath: path))
            return path
        }
        for authorities in [
            ["authority.pem"], ["former-authority.pem"], ["intermediate.pem"], ["other-authority.pem"],
            ["expired-authority.pem"], ["former-authority.pem", "authority.pem"],
            ["authority.pem", "former-authority.pem"], ["former-authority.pem", "intermediate.pem"],
        ] {
            let openssl = Process()
            openssl.executableURL = URL(filePath: "/usr/bin/env")
            openssl.arguments = [
                "openssl", "verify", "-partial_chain", "-purpose", "sslserver", "-CAfile",
                try file(authorities[...], as: "ca"),
                "-untrusted", try file(chain.dropFirst() + ["other-authority.pem"], as: "untrusted"),
                Certificates.path(chain[0]),
            ]
            openssl.standardOutput = FileHandle.nullDevice
            openssl.standardError = FileHandle.nullDevice
            try openssl.run()
            let errors = try await Self.errorsOfPeers(showing: chain, trusting: authorities)
            openssl.waitUntilExit()
            #expect((openssl.terminationStatus == 0) == errors.isEmpty, "\(chain) by \(authorities): \(errors)")
        }
    }

    /// Found by its subject hash, the file name that `openssl rehash` gives it.
    @Test func authorityIsFoundInAHashedDirectory() async throws {
        let directory = TemporaryDirectory()
        defer { extendLifetime(directory) }
        try Data(Certificates.bytes("authority.pem")).write(to: URL(filePath: "\(directory.path)/d3008787.0"))
        let server = try APICredentials.test()
        let client = try APIClientCredentials(authorityFile: directory.path)
        #expect(
            try await Self.errors(server: { server.accepting() }, client: { try client.dialling(name: nil) }) == [])
    }

    /// The dialled address must be in the certificate, regardless of who signed it.
    @Test func clientsVerifyTheServersHostName() async throws {
        let server = try APICredentials.test("client.pem", key: "client.key")
        let client = try APIClientCredentials(authorityFile: Certificates.path("authority.pem"))
        let errors = try await Self.errors(
            server: { server.accepting() }, client: { try client.dialling(name: nil) })
        #expect(errors.contains { $0.contains(", not for 127.0.0.1: ") }, "\(errors)")
    }
}
