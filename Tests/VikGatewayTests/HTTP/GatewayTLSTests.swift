import NIOCore
import Testing
import VikGateway
import VikNetwork
import VikNetworkTestSupport
import VikTestSupport

/// The HTTP API over TLS. `ClientTLSTests` tests it with curl.
@Suite(.serialized, .ownThreads) struct GatewayTLSTests {
    private static let request = "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n"

    /// The client gets its response, and both sides shut down cleanly.
    @Test func halfClosedTLSClientStillGetsItsResponse() async throws {
        try await GatewayHarness.run(credentials: Rotating(.test())) { gateway in
            let client = try await SecureConnection(port: gateway.port, group: gateway.group)
            try await client.send(Self.request)
            try await client.channel.close(mode: .output)
            try await eventually("the end") { client.recorder.seen.isOver }
            #expect(client.recorder.seen.text.hasPrefix("HTTP/1.1 200 OK\r\n"))
            #expect(client.recorder.seen.errors == [])
        }
    }

    @Test func largeResponseArrivesWholeOverTLS() async throws {
        try await GatewayHarness.run(credentials: Rotating(.test())) { gateway in
            let value = [UInt8](repeating: 7, count: 1 << 20)
            gateway.service.fill([[1]: value])
            let client = try await SecureConnection(port: gateway.port, group: gateway.group)
            try await client.send("GET /kv/AQ HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            try await eventually("the end") { client.recorder.seen.isOver }
            #expect(client.recorder.seen.text.contains(base64(value)))
        }
    }

    /// The server does not wait for a client that has not even started the TLS handshake.
    @Test func clientThatNeverStartsTheHandshakeIsDisconnected() async throws {
        var options = GatewaySocketTests.impatient
        options.writeTimeout = .seconds(600)
        try await GatewayHarness.run(options, credentials: Rotating(.test())) { gateway in
            let client = try await RawPeer.dial(gateway.port)
            try await eventually("the end") { client.isClosed }
            #expect(client.received.readableBytes == 0)
        }
    }

    /// As Go's servers do. TLS itself would close the connection silently.
    @Test func plainHTTPIsRejectedWithAHintToUseHTTPS() async throws {
        try await GatewayHarness.run(credentials: Rotating(.test())) { gateway in
            for method in ["GET", "DELETE"] {
                let client = gateway.client()
                let answer = try #require(client.request(method, "/kv/a2V5"))
                #expect(answer.status == 400)
                #expect(answer.headers["connection"] == "close")
                #expect(answer.text == "this port speaks HTTPS: use https://\n")
                #expect(client.seesEnd())
            }
            #expect(gateway.service.writes == 0)
        }
    }

    @Test func rotatedCertificateAppliesOnlyToNewConnections() async throws {
        let credentials = Rotating(try APICredentials.test())
        try await GatewayHarness.run(credentials: credentials) { gateway in
            let old = try await SecureConnection(port: gateway.port, group: gateway.group)
            try await old.send(Self.request)
            try await eventually("an answer") { old.recorder.seen.text.hasSuffix("ok running\n") }
            credentials.replace(with: try .test("expired.pem"))
            let new = try await SecureConnection(port: gateway.port, group: gateway.group)
            try await new.send(Self.request)
            try await eventually("an answer") { new.recorder.seen.text.hasSuffix("ok running\n") }
            #expect(try await new.certificate() != old.certificate())
            try await old.send(Self.request)
            try await eventually("another answer") { old.recorder.seen.text.ranges(of: "ok running\n").count == 2 }
        }
    }

    @Test func mismatchedCertificateFilesAreRejected() throws {
        let certificate = try Certificates.bytes("node.pem")
        let key = try Certificates.bytes("node.key")
        #expect(throws: CredentialsError.noCertificate) { try APICredentials(certificate: key, key: key) }
        #expect(throws: CredentialsError.noKey) { try APICredentials(certificate: certificate, key: certificate) }
        #expect(throws: CredentialsError.otherKey) {
            try APICredentials(certificate: certificate, key: Certificates.bytes("client.key"))
        }
        #expect(throws: CredentialsError.noAuthority) {
            try APICredentials(certificate: certificate, key: key, clientAuthority: [])
        }
    }
}
