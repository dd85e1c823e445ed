import NIOCore
import Testing
import VikGateway
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// Connections that are slow, idle or gone. A timeout may fire up to two ticks late, and never early.
@Suite struct GatewayTimeoutTests {
    private let options = GatewayOptions()
    private let early = TimeAmount.milliseconds(1)
    private let late = TimeAmount.milliseconds(300)

    @Test func silentConnectionIsClosedAtTheHeaderTimeout() throws {
        try EmbeddedGateway.run { gateway in
            let client = try gateway.client()
            gateway.advance(by: options.headerTimeout - early)
            #expect(!client.isDisconnected)
            gateway.advance(by: late)
            #expect(client.seesEnd())
        }
    }

    @Test func tricklingDoesNotExtendTheHeaderTimeout() throws {
        try EmbeddedGateway.run { gateway in
            let client = try gateway.client()
            client.send("GET /health HTTP/1.1\r\nHost: x\r\nA: ")
            #expect(client.send([UInt8](repeating: 65, count: 9), perSecond: 1))
            #expect(!client.send([UInt8](repeating: 65, count: 3), perSecond: 1))
        }
    }

    @Test func stalledRequestBodyTimesOutWith408() throws {
        try EmbeddedGateway.run { gateway in
            let client = try gateway.client()
            client.send("PUT /kv/a2V5 HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n{")
            gateway.advance(by: options.bodyTimeout - late)
            #expect(client.response() == nil)
            gateway.advance(by: 2 * late)
            let response = try #require(client.response())
            #expect(response.status == 408)
            #expect(response.outcome == "not_applied")
            #expect(client.seesEnd())
            #expect(gateway.service.writes == 0)
        }
    }

    @Test func stalledBodyAfterAnEarlyResponseClosesTheConnection() throws {
        try EmbeddedGateway.run { gateway in
            let client = try gateway.client()
            client.send("PUT /kv/! HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n{")
            #expect(client.response()?.status == 400)
            gateway.advance(by: options.bodyTimeout + late)
            #expect(client.seesEnd())
        }
    }

    @Test func idleTimeoutRunsFromTheLastRequest() throws {
        try EmbeddedGateway.run { gateway in
            let client = try gateway.client()
            for _ in 0..<3 {
                #expect(client.request("GET", "/health")?.status == 200)
                gateway.advance(by: options.idleTimeout - early)
                #expect(!client.isDisconnected)
            }
            gateway.advance(by: late)
            #expect(client.seesEnd())
        }
    }

    @Test func connectionWaitingForTheNodeIsNotIdle() throws {
        var options = options
        options.idleTimeout = .seconds(1)
        try EmbeddedGateway.run(options) { gateway in
            gateway.service.hold()
            let client = try gateway.client()
            client.send(GatewayFramingTests.put)
            gateway.advance(by: .seconds(30))
            gateway.service.release()
            #expect(client.response()?.status == 200)
        }
    }

    @Test func clientThatNeverReadsIsDisconnected() throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.fill([[1]: [UInt8](repeating: 9, count: 1 << 20)])
            let client = try gateway.client()
            client.send("GET /kv/range HTTP/1.1\r\nHost: x\r\n\r\n")
            gateway.advance(by: options.writeTimeout - early)
            #expect(!client.isDisconnected)
            // What the kernel has taken counts as progress.
            gateway.advance(by: .seconds(5))
            #expect(client.isDisconnected)
        }
    }

    /// Some clients close their side right after the request, and still wait for the response.
    @Test(arguments: [(0, 0), (1_000, 1)])
    func requestIsAbandonedIfItsClientClosesAfterAWait(milliseconds: Int64, abandoned: Int) throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.hold()
            let client = try gateway.client()
            client.send(GatewayFramingTests.put)
            gateway.advance(by: .milliseconds(milliseconds))
            client.closeOutput()
            #expect(gateway.connectionsAndAbandonedRequests == 1 + abandoned)
            client.disconnect()
            #expect(gateway.connectionsAndAbandonedRequests == 1)
            gateway.service.release()
            gateway.advance(by: early)
            #expect(gateway.connectionsAndAbandonedRequests == 0)
        }
    }

    @Test func lateReplyIsNotDeliveredToAnotherConnection() throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.hold()
            let first = try gateway.client()
            first.send(GatewayFramingTests.put)
            first.disconnect()
            // It takes over the first client's slot.
            let second = try gateway.client()
            gateway.service.dictated = .notApplied(.overloaded)
            second.send(GatewayFramingTests.put)
            #expect(gateway.service.heldCount == 2)
            gateway.service.release()
            #expect(second.response()?.code == "overloaded")
        }
    }

    /// The client's kernel accepts a buffer at once, and then nothing for much longer than the write timeout.
    @Test func steadyReaderWithALargeReceiveBufferStaysConnected() throws {
        var options = options
        options.writeTimeout = .milliseconds(200)
        try EmbeddedGateway.run(options) { gateway in
            gateway.service.fill([[1]: [UInt8](repeating: 9, count: 1 << 20)])
            let client = try gateway.client()
            client.send("GET /kv/range HTTP/1.1\r\nHost: x\r\n\r\n")
            for _ in 0..<16 {
                gateway.advance(by: .seconds(3))
                #expect(client.receiveMore())
            }
            #expect((client.response()?.json["items"] as? [Any])?.count == 1)
        }
    }
}
