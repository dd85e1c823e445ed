import NIOCore
import Testing
import VikGateway
import VikTestSupport
import VikWire

/// Request bodies and responses may outlast every timeout if they average 16 KiB a second.
@Suite struct GatewayRateTests {
    private let minimumRate = 16 << 10
    private let value = [UInt8](repeating: 9, count: 1 << 20)

    private func head(_ request: String, length: Int) -> String {
        "\(request) HTTP/1.1\r\nHost: x\r\nContent-Length: \(length)\r\n\r\n"
    }

    @Test(arguments: [false, true]) func bodyAtTheMinimumRateIsAccepted(isChunked: Bool) throws {
        try EmbeddedGateway.run { gateway in
            let client = try gateway.client()
            let body = Array(#"{"value":"\#(base64(value))"}"#.utf8)
            let framing = isChunked ? "Transfer-Encoding: chunked" : "Content-Length: \(body.count)"
            client.send("PUT /kv/a2V5 HTTP/1.1\r\nHost: x\r\n\(framing)\r\n\r\n")
            if isChunked { client.send("\(String(body.count, radix: 16))\r\n") }
            #expect(client.send(body, perSecond: minimumRate))
            if isChunked { client.send("\r\n0\r\n\r\n") }
            #expect(client.response()?.status == 200)
            #expect(gateway.service.contents[Array("key".utf8)]?.bytes == value)
        }
    }

    @Test func slowBodyAfterAnEarlyResponseKeepsTheConnectionOpen() throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.status = ScriptedService.follower(of: "h:1")
            let client = try gateway.client()
            client.send(head("PUT /kv/a2V5", length: 2 * value.count))
            #expect(client.response()?.status == 307)
            #expect(client.send(value + value, perSecond: minimumRate))
            #expect(client.request("GET", "/health")?.status == 200)
        }
    }

    /// Closing earlier would reset the connection, and discard the response before the client has read it.
    @Test func oversizedBodyIsReadToItsEndAfterThe413() throws {
        try EmbeddedGateway.run { gateway in
            let client = try gateway.client()
            let body = [UInt8](repeating: 65, count: 8 << 20)
            client.send(head("PUT /kv/a2V5", length: body.count))
            #expect(client.send(body, perSecond: 4 * minimumRate))
            let response = try #require(client.response())
            #expect(response.status == 413)
            #expect(response.headers["connection"] == "close")
            #expect(client.seesEnd())
        }
    }

    @Test(arguments: [("PUT /kv/a2V5", 408), ("PUT /kv/!", 400), ("GET /kv/a2V5", 408)])
    func bodyBelowTheMinimumRateIsDisconnected(request: String, status: Int) throws {
        try EmbeddedGateway.run { gateway in
            let client = try gateway.client()
            client.send(head(request, length: 100_000))
            #expect(!client.send([UInt8](repeating: 65, count: 99_999), perSecond: 100))
            #expect(client.response()?.status == status)
            #expect(gateway.service.writes == 0)
        }
    }

    @Test func bodyThatExceedsTheMaximumTransferTimeIsRejected() throws {
        var options = GatewayOptions()
        options.maxTransferTime = .seconds(70)
        try EmbeddedGateway.run(options) { gateway in
            let client = try gateway.client()
            let body = Array(#"{"value":"\#(base64(value))"}"#.utf8)
            client.send(head("PUT /kv/a2V5", length: body.count))
            _ = client.send(body, perSecond: minimumRate)
            #expect(client.response()?.status == 408)
            #expect(gateway.service.writes == 0)
        }
    }

    @Test(arguments: ["keep-alive", "close"])
    func readerAtTheMinimumRateGetsTheWholeResponse(connection: String) throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.fill([[1]: value, [2]: value])
            let client = try gateway.client()
            client.send("GET /kv/range HTTP/1.1\r\nHost: x\r\nConnection: \(connection)\r\n\r\n")
            while client.receiveMore() {
                gateway.advance(by: .seconds(Int64(EmbeddedClient.bufferBytes / minimumRate)))
            }
            #expect((client.response()?.json["items"] as? [Any])?.count == 2)
        }
    }

    @Test func readersBelowTheMinimumRateAreDisconnectedAndLoggedOnce() throws {
        let log = LogRecorder()
        try EmbeddedGateway.run(logger: log.logger) { gateway in
            gateway.service.fill([[1]: value])
            let clients = try (0..<2).map { _ in try gateway.client() }
            for client in clients { client.send("GET /kv/range HTTP/1.1\r\nHost: x\r\n\r\n") }
            while clients.count(where: { $0.receiveMore() }) > 0 { gateway.advance(by: .seconds(20)) }
            for client in clients {
                #expect(client.isClosed)
                #expect(client.response() == nil)
            }
            #expect(log.warnings.count == 1, "\(log.warnings)")
        }
    }
}
