import Foundation
import NIOCore
import Testing
import VikGateway
import VikNetwork
import VikNetworkTestSupport
import VikTestSupport
import VikWire

/// What only real sockets and real time can show: the kernel's buffers and retransmissions, and the listener.
@Suite struct GatewaySocketTests {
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
    @Test(.tags(.realTime), .enabled(if: RawPeer.canBeDeaf, "needs root with socket filters"))
    func clientThatAcknowledgesNoPacketsIsDisconnected() async throws {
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

    /// TLS writes a large response in pieces. The transfer outlasts every timeout.
    @Test(.tags(.realTime)) func slowReaderOverHTTPSGetsTheWholeResponse() async throws {
        var options = GatewayOptions()
        options.writeTimeout = .milliseconds(200)
        options.maxTransferPause = .seconds(1)
        try await GatewayHarness.run(options, credentials: Rotating(.test())) { gateway in
            let value = [UInt8](repeating: 9, count: 1 << 20)
            gateway.service.fill(Dictionary(uniqueKeysWithValues: (0..<3).map { ([UInt8($0)], value) }))
            let client = try await SecureConnection(port: gateway.port, group: gateway.group, receiveBuffer: 65_536)
            try await client.send("GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
            try await eventually("an answer") { client.recorder.seen.text.hasSuffix("ok running\n") }
            try await client.channel.setOption(.autoRead, value: false).get()
            try await client.send("GET /kv/range HTTP/1.1\r\nHost: localhost\r\n\r\n")
            let start = ContinuousClock.now
            while client.recorder.seen.bytes.count < 3 * value.count * 4 / 3, !client.recorder.seen.isOver {
                try #require(ContinuousClock.now - start < .seconds(60))
                client.channel.read()
                try await Task.sleep(for: .milliseconds(30))
            }
            let isOver = client.recorder.seen.isOver
            #expect(!isOver)
            #expect(ContinuousClock.now - start > .milliseconds(500), "too fast to show anything")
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
            try await eventually { gateway.service.heldCount == 1 }
            let stopped = gateway.server.stop(within: .seconds(120))
            #expect(idle.seesEnd())
            gateway.service.release()
            let answer = busy.response()
            #expect(answer?.status == 200)
            #expect(answer?.headers["connection"] == "close")
            #expect(busy.seesEnd())
            let start = ContinuousClock.now
            try await stopped.get()
            #expect(ContinuousClock.now - start < .seconds(hangTimeout), "the stop waited for its limit")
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
            let stopped = gateway.server.stop(within: .seconds(20))
            try await eventually {
                TestClient(host: "127.0.0.1", port: gateway.port, timeout: 1) == nil
            }
            for client in clients {
                // Its loop learns of the stop a moment after the listener has closed.
                try await eventually {
                    let answer = client.request("PUT", "/kv/YQ", #"{"value":""}"#)
                    return answer?.status == 200 && answer?.headers["connection"] == "close"
                }
                #expect(client.seesEnd())
            }
            try await stopped.get()
        }
    }

    /// A node that never replies does not keep the gateway from stopping.
    @Test func shutdownClosesPendingConnectionsAtItsDeadline() async throws {
        try await GatewayHarness.run { gateway in
            gateway.service.hold()
            let client = gateway.client()
            client.send(GatewayFramingTests.put)
            try await eventually { gateway.service.heldCount == 1 }
            try await gateway.server.stop(within: .milliseconds(50)).get()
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
