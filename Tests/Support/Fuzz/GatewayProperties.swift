import Foundation
import Logging
import NIOCore
import NIOEmbedded
import Testing
import VikGateway
import VikTestSupport

/// Whole requests, from the socket to the state machine. None may crash the node, or make it propose an entry that the
/// cluster cannot apply.
enum GatewayProperties {
    /// Thrown if the last response has an error status.
    private struct ErrorStatus: Error {}

    static var all: [FuzzProperty] { [rawBytes, requestSequence] }

    /// The input is what a client sends on one connection.
    private static var rawBytes: FuzzProperty {
        let samples: [[UInt8]] = SampleRequests.raw.map { Array($0.utf8) }
        return FuzzProperty("raw bytes", samples: samples, runs: 2_000, rejection: ErrorStatus.self) { input in
            try serve([input])
        }
    }

    /// The input is a list of requests in the short form of ``SampleRequests``, whose framing is always valid.
    private static var requestSequence: FuzzProperty {
        let samples: [[UInt8]] = SampleRequests.sequences.map { Array($0.joined(separator: "\0").utf8) }
        return FuzzProperty("request sequence", samples: samples, runs: 3_000, rejection: ErrorStatus.self) { input in
            try serve(input.split(separator: 0).prefix(16).map(framed))
        }
    }

    private static func framed(_ request: ArraySlice<UInt8>) -> [UInt8] {
        let newline = UInt8(ascii: "\n")
        let parts: [ArraySlice<UInt8>] = request.split(separator: [newline, newline], maxSplits: 1)
        let body: ArraySlice<UInt8> = parts.dropFirst().first ?? []
        var lines: [[UInt8]] = (parts.first ?? []).split(separator: newline).map(Array.init)
        guard !lines.isEmpty else { return [] }
        lines[0] += " HTTP/1.1".utf8
        lines += ["Host: localhost", "Content-Length: \(body.count)", ""].map { Array($0.utf8) }
        return lines.flatMap { $0 + "\r\n".utf8 } + body
    }

    /// Sends each element on a connection of its own, to one new node.
    private static func serve(_ connections: [[UInt8]]) throws {
        let service = try EngineService()
        let eventLoop = EmbeddedEventLoop()
        let options = GatewayOptions()
        let gateway = GatewayLoop(
            eventLoop: eventLoop, service: service, options: options, redirect: LeaderRedirect(ownAddress: nil),
            budget: ConnectionBudget(maxConnections: options.maxConnections), auditLog: nil,
            logger: Logger(label: "fuzz") { _ in SwiftLogNoOpLogHandler() })
        defer {
            _ = gateway.stop()
            eventLoop.run()
            try? eventLoop.syncShutdownGracefully()
        }
        var response: [UInt8] = []
        for bytes in connections {
            response = try exchange(bytes, with: gateway, on: eventLoop)
            if let failure = service.failures.first { throw FuzzProperty.Violation(reason: failure) }
            try #require(response.isEmpty || response.starts(with: "HTTP/1.1 ".utf8))
            try #require(!response.starts(with: "HTTP/1.1 500".utf8))
        }
        guard response.starts(with: "HTTP/1.1 2".utf8) else { throw ErrorStatus() }
    }

    private static func exchange(
        _ request: [UInt8], with gateway: GatewayLoop, on eventLoop: EmbeddedEventLoop
    ) throws -> [UInt8] {
        let channel = EmbeddedChannel(loop: eventLoop)
        let address = try SocketAddress(ipAddress: "127.0.0.1", port: 40_000)
        channel.remoteAddress = address
        try gateway.accept(channel)
        channel.connect(to: address, promise: nil)
        channel.pipeline.fireChannelRead(ByteBuffer(bytes: request))
        channel.pipeline.fireChannelReadComplete()
        // Pipelined requests and the pages of a response take turns, with short pauses between them.
        for _ in 0..<4 { eventLoop.advanceTime(by: .milliseconds(1)) }
        var response: [UInt8] = []
        while let part = try channel.readOutbound(as: ByteBuffer.self) { response += part.readableBytesView }
        channel.close(promise: nil)
        eventLoop.run()
        return response
    }
}
