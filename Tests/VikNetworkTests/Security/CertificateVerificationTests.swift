import Foundation
import Testing
import VikNetwork
import VikNetworkTestSupport
import VikTestSupport

/// Which certificates are valid for whom, tested with handshakes over real sockets.
@Suite(.ownThreads) struct CertificateVerificationTests {
    /// The errors of two nodes that present the same certificate and trust the same CAs.
    private static func errorsOfPeers(showing chain: [String], trusting authorities: [String]) async throws -> [String]
    {
        let credentials = try PeerCredentials(
            certificate: Certificates.joined(chain), key: Certificates.bytes("node.key"),
            authorities: Certificates.joined(authorities),
            secrets: [])
        return try await TLSHandshake.errors(
            server: { credentials.accepting() }, client: { try credentials.dialling() })
    }

    @Test(arguments: TLSHandshake.trustedChains)
    func trustedChainsCompleteTheHandshake(chain: [String], authorities: [String]) async throws {
        #expect(try await Self.errorsOfPeers(showing: chain, trusting: authorities) == [])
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
    @Test(
        .needs(.openssl),
        arguments: [
            ["node.pem"], ["expired.pem"], ["future.pem"], ["by-intermediate.pem"],
            ["by-intermediate.pem", "intermediate.pem"], ["node.pem", "former-authority.pem"],
        ])
    func verificationAgreesWithOpenSSL(chain: [String]) async throws {
        let directory = TemporaryDirectory()
        defer { extendLifetime(directory) }
        func file(_ names: ArraySlice<String>, as name: String) throws -> String {
            let path = "\(directory.path)/\(name)"
            try Data(Certificates.joined(Array(names))).write(to: URL(filePath: path))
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
}
