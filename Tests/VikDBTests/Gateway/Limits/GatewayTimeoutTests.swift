import Foundation
import NIOCore
import Testing
import VikDB
import VikTestSupport
import VikWire

/// Connections that are slow, idle, too many, gone, or still there when the node stops.
@Suite struct GatewayTimeoutTests {
    static var impatient: GatewayOptions {
        var options = GatewayOptions()
        options.headerTimeout = .milliseconds(200)
        options.idleTimeout = .milliseconds(200)
        options.bodyTimeout = .milliseconds(200)
        options.writeTimeout = .milliseconds(200)
        options.lingerTimeout = .milliseconds(200)
        options.maxTransferPause = .milliseconds(200)
        options.reservedHeadTimeout = .milliseconds(200)
        return options
    }

    /// It keeps sending, which resets every other timeout, but no response reaches it.
    @Test func clientThatAcknowledgesNoPacketsIsDisconnected() async throws {
        var options = GatewayOptions()
        options.maxRepetitions = 2
        options.acknowledgementInterval = .milliseconds(100)
        try await GatewayHarness.run(options) { gateway in
            let client = try await RawPeer.dial(gateway.port)
            let request = ByteBuffer(string: "GET /health HTTP/1.1\r\nHost: x\r\n\r\n")
            try await client.send(request)
            try await eventually("an answer") { client.received.readableBytes > 0 }
            try await client.setDeaf(true)
            for _ in 0..<30 {
                try? await client.send(request)
                try await Task.sleep(for: .milliseconds(100))
            }
            // Now it can detect that the connection is gone.
            try await client.setDeaf(false)
            try? await client.send(request)
            try await eventually("the end") { client.isClosed }
        }
    }

    @Test func slowRequestHeadTimesOut() async throws {
        try await GatewayHarness.run(Self.impatient) { gateway in
            let client = gateway.client()
            client.send("GET /health HTTP/1.1\r\nHost: x\r\nA: ")
            // A trickle does not keep it open.
            #expect(await client.isCutOff(within: 250, piecesOf: 2))
            let silent = gateway.client()
            #expect(silent.seesEnd())
        }
    }

    @Test func stalledRequestBodyTimesOutWith408() async throws {
        try await GatewayHarness.run(Self.impatient) { gateway in
            let client = gateway.client()
            client.send("PUT /kv/a2V5 HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n{")
            let answer = client.response()
            #expect(answer?.status == 408)
            #expect(answer?.outcome == "not_applied")
            #expect(client.seesEnd())
            let early = gateway.client()
            early.send("PUT /kv/! HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n{")
            #expect(early.response()?.status == 400)
            #expect(early.seesEnd())
            #expect(gateway.service.writes == 0)
        }
    }

    @Test func idleTimeoutRunsFromTheLastRequest() async throws {
        var options = Self.impatient
        options.idleTimeout = .seconds(1)
        try await GatewayHarness.run(options) { gateway in
            let client = gateway.client()
            let start = ContinuousClock.now
            // Each request resets the timeout.
            while ContinuousClock.now - start < .milliseconds(1_500) {
                #expect(client.request("GET", "/health")?.status == 200)
            }
            #expect(client.seesEnd())
            #expect(ContinuousClock.now - start > .milliseconds(2_400))
        }
    }

    /// Time spent in the node does not count against the client: a pending request is not idle.
    @Test func connectionWaitingForTheNodeIsNotIdle() async throws {
        try await GatewayHarness.run(Self.impatient) { gateway in
            gateway.service.hold()
            let client = gateway.client()
            client.send(GatewayFramingTests.put)
            try await Task.sleep(for: .milliseconds(700))
            gateway.service.release()
            #expect(client.response()?.status == 200)
        }
    }

    @Test func clientThatNeverReadsIsDisconnected() async throws {
        try await GatewayHarness.run(Self.impatient) { gateway in
            let value = [UInt8](repeating: 9, count: 1 << 20)
            gateway.service.fill(Dictionary(uniqueKeysWithValues: (0..<4).map { ([UInt8($0)], value) }))
            let client = gateway.client(receiveBuffer: 4_096)
            for _ in 0..<20 { client.send("GET /kv/range HTTP/1.1\r\nHost: x\r\n\r\n") }
            // Never reads: the server gives up, and another client is served meanwhile.
            #expect(gateway.client().request("GET", "/health")?.status == 200)
            try await eventually(within: 5) {
                !client.send("x") || !client.send("x")
            }
        }
    }

    @Test func lateReplyIsNotDeliveredToAnotherConnection() async throws {
        try await GatewayHarness.run { gateway in
            gateway.service.hold()
            for number in 1...20 {
                let client = gateway.client()
                client.send(GatewayFramingTests.put)
                try await eventually(within: 5) { gateway.service.heldCount == number }
                client.resetsOnClose = true
            }
            try await Task.sleep(for: .milliseconds(50))
            // The slots are reused; the old replies must not be mistaken for responses to these requests.
            let clients = (0..<20).map { _ in gateway.client() }
            gateway.service.dictated = .notServed(.overloaded)
            for client in clients { client.send("GET /kv/a2V5 HTTP/1.1\r\nHost: x\r\n\r\n") }
            try await eventually(within: 5) { gateway.service.heldCount >= 40 }
            gateway.service.release()
            for client in clients { #expect(client.response()?.status == 429) }
        }
    }

    /// Shutdown completes the requests that have reached the node, drops the rest, and accepts no more.
    @Test func shutdownCompletesRequestsThatHaveReachedTheNode() async throws {
        try await GatewayHarness.run { gateway in
            gateway.service.hold()
            let idle = gateway.client()
            #expect(idle.request("GET", "/health")?.status == 200)
            let busy = gateway.client()
            busy.send(GatewayFramingTests.put + GatewayFramingTests.put)
            try await eventually(within: 5) { gateway.service.heldCount == 1 }
            async let stopped: Void = gateway.server.stop(within: .seconds(20))
            #expect(idle.seesEnd())
            gateway.service.release()
            let answer = busy.response()
            #expect(answer?.status == 200)
            #expect(answer?.headers["connection"] == "close")
            #expect(busy.seesEnd())
            let start = ContinuousClock.now
            await stopped
            #expect(ContinuousClock.now - start < .seconds(5))
            #expect(gateway.service.writes == 1)
        }
    }

    /// A busy client learns from its next response that the node is stopping, and loses no request.
    @Test func shutdownIsAnnouncedInEachClientsNextResponse() async throws {
        var options = GatewayOptions()
        options.farewellTimeout = .seconds(20)
        try await GatewayHarness.run(options) { gateway in
            let clients = (0..<3).map { _ in gateway.client() }
            for client in clients { #expect(client.request("GET", "/health")?.headers["connection"] == nil) }
            async let stopped: Void = gateway.server.stop(within: .seconds(20))
            try await eventually(within: 5) {
                TestClient(host: "127.0.0.1", port: gateway.port, timeout: 1) == nil
            }
            for client in clients {
                // Its loop learns of the stop a moment after the listener has closed.
                try await eventually(within: 5) {
                    let answer = client.request("PUT", "/kv/YQ", #"{"value":""}"#)
                    return answer?.status == 200 && answer?.headers["connection"] == "close"
                }
                #expect(client.seesEnd())
            }
            await stopped
        }
    }

    /// A node that never replies does not keep the gateway from stopping.
    @Test func shutdownClosesPendingConnectionsAtItsDeadline() async throws {
        try await GatewayHarness.run { gateway in
            gateway.service.hold()
            let client = gateway.client()
            client.send(GatewayFramingTests.put)
            try await eventually(within: 5) { gateway.service.heldCount == 1 }
            await gateway.server.stop(within: .milliseconds(50))
            #expect(client.seesEnd())
        }
    }

    @Test func bindingAPortInUseFails() async throws {
        try await GatewayHarness.run { gateway in
            await #expect(throws: GatewayError.self) {
                _ = try await GatewayServer.bind(
                    host: "127.0.0.1", port: gateway.port, options: GatewayOptions(),
                    budget: ConnectionBudget(maxConnections: 1), group: gateway.group, logger: gateway.logger)
            }
        }
    }
}
