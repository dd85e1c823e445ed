import NIOCore
import Testing
import VikGateway
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// `GET /cluster/backup`: a response of any length, whose parts the node produces as the client reads them.
@Suite(.serialized, .ownThreads) struct GatewayBackupTests {
    private static let parts = (0..<5).map { ByteBuffer(repeating: UInt8($0), count: 300_000) }
    private static let whole = parts.flatMap { Array($0.readableBytesView) }

    @Test func backupIsStreamedInPartsAndArrivesWhole() async throws {
        try await GatewayHarness.run { gateway in
            gateway.service.offerBackup(Self.parts)
            let answer = try #require(gateway.client().request("GET", "/cluster/backup"))
            #expect(answer.status == 200)
            #expect(answer.body == Self.whole)
            #expect(answer.headers["content-type"] == "application/octet-stream")
            #expect(answer.headers["vik-index"] == "1")
            #expect(answer.headers["connection"] == "close")
            #expect(
                gateway.service.backupSteps == [.begin(isStale: false)] + Array(repeating: .next(7), count: 4))
            gateway.service.offerBackup([ByteBuffer(string: "all")])
            let stale = try #require(gateway.client().request("GET", "/cluster/backup?consistency=stale"))
            #expect(stale.text == "all")
            #expect(gateway.service.backupSteps == [.begin(isStale: true)])
        }
    }

    /// Without chunked encoding, only closing the connection ends the body.
    @Test func http10ClientsGetTheBackupWithoutChunkedEncoding() async throws {
        try await GatewayHarness.run { gateway in
            gateway.service.offerBackup(Self.parts)
            let client = gateway.client()
            client.send("GET /cluster/backup HTTP/1.0\r\n\r\n")
            let bytes = client.everything()
            let end = try #require(bytes.firstRange(of: Array("\r\n\r\n".utf8)))
            #expect(Array(bytes[end.upperBound...]) == Self.whole)
        }
    }

    /// Only the head, and the node keeps nothing.
    @Test func headRequestReturnsHeadersAndAbandonsTheBackup() async throws {
        try await GatewayHarness.run { gateway in
            gateway.service.offerBackup(Self.parts)
            let client = gateway.client()
            #expect(client.request("HEAD", "/cluster/backup")?.headers["vik-index"] == "1")
            #expect(client.seesEnd())
            #expect(gateway.service.backupSteps == [.begin(isStale: false), .abandon(7)])
        }
    }

    /// A body that ends early must not look complete.
    @Test func failedBackupNeverLooksComplete() async throws {
        try await GatewayHarness.run { gateway in
            gateway.service.offerBackup([Self.parts[0], Self.parts[1], nil, Self.parts[3]])
            let client = gateway.client()
            #expect(client.request("GET", "/cluster/backup") == nil)
            #expect(client.isClosed)
            // If nothing has been sent yet, the client gets an error response.
            gateway.service.dictated = .notServed(.backupUnderWay)
            let rejection = try #require(gateway.client().request("GET", "/cluster/backup"))
            #expect(rejection.status == 503)
            #expect(rejection.json["code"] as? String == "busy")
            #expect(rejection.headers["retry-after"] == "1")
        }
    }

    /// The node releases its state soon after a client disconnects, at any point in the backup.
    @Test func backupIsAbandonedWhenItsClientDisconnects() throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.offerBackup(Self.parts)
            do {
                let client = try gateway.client()
                client.send("GET /cluster/backup HTTP/1.1\r\nHost: localhost\r\n\r\n")
                #expect(client.receiveMore())
                client.disconnect()
            }
            #expect(gateway.service.backupSteps.last == .abandon(7))
            gateway.service.offerBackup(Self.parts)
            gateway.service.hold()
            do {
                let client = try gateway.client()
                client.send("GET /cluster/backup HTTP/1.1\r\nHost: localhost\r\n\r\n")
                #expect(gateway.service.heldCount == 1)
                client.disconnect()
            }
            gateway.service.release()
            gateway.advance(by: .zero)
            #expect(gateway.service.backupSteps.last == .abandon(7))
        }
    }

    @Test func backupRequiresAdminAccess() async throws {
        var options = GatewayOptions()
        options.adminAccess = .nobody
        try await GatewayHarness.run(options) { gateway in
            gateway.service.offerBackup(Self.parts)
            let answer = try #require(gateway.client().request("GET", "/cluster/backup"))
            #expect(answer.status == 403)
            #expect(answer.error.contains("-admin-addr"))
            #expect(gateway.service.backupSteps.isEmpty)
            let admin = TestClient(port: gateway.admin.port)
            #expect(admin.request("GET", "/cluster/backup")?.body == Self.whole)
        }
    }
}
