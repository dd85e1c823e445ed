import Foundation
import NIOCore
import Testing
import VikDB
import VikTestSupport
import VikWire

/// Slow request bodies and responses complete, but a client that only trickles is disconnected.
@Suite struct GatewayRateTests {
    /// Timeouts that are much shorter than a slow transfer.
    private static var options: GatewayOptions {
        var options = GatewayTimeoutTests.impatient
        options.maxTransferPause = .seconds(1)
        return options
    }

    private static let piece = 64 << 10

    /// Sends `bytes` in pieces over about two seconds.
    private static func sendSlowly(_ client: TestClient, _ bytes: [UInt8]) async -> Bool {
        var rest = bytes[...]
        let pause = Duration.milliseconds(2_000) / max(1, bytes.count / piece)
        while !rest.isEmpty {
            guard client.send(rest.prefix(piece)) else { return false }
            rest = rest.dropFirst(piece)
            try? await Task.sleep(for: pause)
        }
        return true
    }

    @Test(arguments: [false, true]) func slowButSteadyBodyIsAccepted(isChunked: Bool) async throws {
        try await GatewayHarness.run(Self.options) { gateway in
            let client = gateway.client()
            let value = [UInt8](repeating: 7, count: 1 << 20)
            let body = Array(#"{"value":"\#(base64(value))"}"#.utf8)
            let framing = isChunked ? "Transfer-Encoding: chunked" : "Content-Length: \(body.count)"
            client.send("PUT /kv/a2V5 HTTP/1.1\r\nHost: x\r\n\(framing)\r\n\r\n")
            if isChunked { client.send("\(String(body.count, radix: 16))\r\n") }
            let isSent = await Self.sendSlowly(client, body)
            #expect(isSent)
            if isChunked { client.send("\r\n0\r\n\r\n") }
            #expect(client.response()?.status == 200)
            #expect(gateway.service.contents[Array("key".utf8)]?.bytes == value)
        }
    }

    /// A body that got an early response, on a connection that stays open.
    @Test func slowBodyAfterAnEarlyResponseKeepsTheConnectionOpen() async throws {
        try await GatewayHarness.run(Self.options) { gateway in
            gateway.service.status = ScriptedService.follower(of: "h:1")
            let client = gateway.client()
            let body = [UInt8](repeating: 65, count: 1 << 20)
            client.send("PUT /kv/a2V5 HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.count)\r\n\r\n")
            #expect(client.response()?.status == 307)
            let isSent = await Self.sendSlowly(client, body)
            #expect(isSent)
            #expect(client.request("GET", "/health")?.status == 200)
        }
    }

    /// The 413 is still readable after a slow client has sent its whole body.
    @Test func slowOversizedBodyStillGetsAReadable413() async throws {
        try await GatewayHarness.run(Self.options) { gateway in
            let client = gateway.client()
            let body = [UInt8](repeating: 65, count: 8 << 20)
            client.send("PUT /kv/a2V5 HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.count)\r\n\r\n")
            let isSent = await Self.sendSlowly(client, body)
            #expect(isSent)
            let answer = try #require(client.response())
            #expect(answer.status == 413 && answer.headers["connection"] == "close")
            #expect(client.seesEnd())
        }
    }

    @Test func bodyBelowTheMinimumRateIsDisconnected() async throws {
        try await GatewayHarness.run(Self.options) { gateway in
            for (head, status) in [("PUT /kv/a2V5", 408), ("PUT /kv/!", 400), ("GET /kv/a2V5", 408)] {
                let client = gateway.client()
                client.send("\(head) HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n")
                #expect(await client.isCutOff(within: 500, piecesOf: 2), "\(head)")
                // The reset may discard the response: the server does not wait for a trickle.
                if let answer = client.response() { #expect(answer.status == status, "\(head)") }
            }
            #expect(gateway.service.writes == 0)
        }
    }

    /// A body is limited, however fast it arrives.
    @Test func bodyThatExceedsTheMaximumTransferTimeIsDisconnected() async throws {
        var options = Self.options
        options.maxTransferTime = .seconds(1)
        try await GatewayHarness.run(options) { gateway in
            let client = gateway.client()
            client.send("PUT /kv/a2V5 HTTP/1.1\r\nHost: x\r\nContent-Length: 2000000\r\n\r\n{\"value\":\"")
            #expect(await client.isCutOff(within: 500, piecesOf: 2_000))
        }
    }

    /// Multi-megabyte pages that take at least two seconds to read.
    @Test func slowButSteadyReaderGetsWholeResponses() async throws {
        try await GatewayHarness.run(Self.options) { gateway in
            let value = [UInt8](repeating: 9, count: 1 << 20)
            gateway.service.fill(Dictionary(uniqueKeysWithValues: (0..<3).map { ([UInt8($0)], value) }))
            let client = gateway.client(receiveBuffer: 65_536)
            for _ in 0..<3 { client.send("GET /kv/range HTTP/1.1\r\nHost: x\r\n\r\n") }
            for _ in 0..<3 {
                let answer = await client.slowResponse(pause: .milliseconds(15))
                #expect((answer?.json["items"] as? [Any])?.count == 3)
            }
            // The last one, after which the connection closes.
            client.send("GET /kv/range HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
            let last = await client.slowResponse(pause: .milliseconds(30))
            #expect((last?.json["items"] as? [Any])?.count == 3)
            #expect(client.seesEnd())
        }
    }
    /// The client's kernel accepts megabytes at once, and then appears to read nothing for seconds.
    @Test func steadyReaderWithALargeReceiveBufferStaysConnected() async throws {
        var options = Self.options
        options.maxTransferPause = .seconds(5)
        try await GatewayHarness.run(options) { gateway in
            let value = [UInt8](repeating: 9, count: 1 << 20)
            gateway.service.fill(Dictionary(uniqueKeysWithValues: (0..<3).map { ([UInt8($0)], value) }))
            let client = gateway.client()
            // The kernel enlarges the buffer of a fast reader.
            for _ in 0..<4 { #expect(client.request("GET", "/kv/range")?.status == 200) }
            for _ in 0..<4 { client.send("GET /kv/range HTTP/1.1\r\nHost: x\r\n\r\n") }
            for _ in 0..<16 {
                #expect(client.receiveMore())
                try await Task.sleep(for: .milliseconds(250))
            }
            for _ in 0..<4 { #expect((client.response()?.json["items"] as? [Any])?.count == 3) }
        }
    }

    /// Clients that read part of their responses and then stall. One log line tells the operator.
    @Test func stalledReadersAreDisconnectedAndLoggedOnce() async throws {
        let log = LogRecorder()
        try await GatewayHarness.run(Self.options, logger: log.logger) { gateway in
            let value = [UInt8](repeating: 9, count: 1 << 20)
            gateway.service.fill(Dictionary(uniqueKeysWithValues: (0..<4).map { ([UInt8($0)], value) }))
            let clients = (0..<2).map { _ in gateway.client(receiveBuffer: 65_536) }
            for client in clients { client.send("GET /kv/range HTTP/1.1\r\nHost: x\r\n\r\n") }
            for client in clients { for _ in 0..<8 { #expect(client.receiveMore()) } }
            try await Task.sleep(for: .seconds(4))
            for client in clients {
                while client.receiveMore() {}
                #expect(client.isClosed)
                #expect(client.response() == nil)
            }
            let lines = log.warnings.filter { $0.contains("disconnected a slow client") }
            #expect(lines.count == 1 && lines[0].contains("16384 bytes a second"), "\(log.warnings)")
        }
    }

    /// TLS writes a large response in pieces. The transfer outlasts every timeout.
    @Test func slowReaderOverHTTPSGetsTheWholeResponse() async throws {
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
}
