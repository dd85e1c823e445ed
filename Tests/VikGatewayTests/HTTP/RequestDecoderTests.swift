import NIOCore
import NIOEmbedded
import NIOHTTP1
import Testing
import VikGateway

/// A client's pending requests cost only the bytes that it sent, and one request per turn.
@Suite struct RequestDecoderTests {
    /// Counts the parts that the parser produces, and can pause it after each request head.
    private final class Recorder: ChannelInboundHandler {
        typealias InboundIn = HTTPServerRequestPart
        typealias InboundOut = HTTPServerRequestPart

        private let pausing: RequestDecoder?
        private(set) var targets: [String] = []
        private(set) var bodies: [Int] = []
        private(set) var hasEnded = false

        init(pausing: RequestDecoder? = nil) { self.pausing = pausing }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            switch unwrapInboundIn(data) {
            case .head(let head):
                targets.append(head.uri)
                pausing?.pause()
            case .body(let bytes): bodies.append(bytes.readableBytes)
            case .end: break
            }
            context.fireChannelRead(data)
        }

        func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
            if event as? ChannelEvent == .inputClosed { hasEnded = true }
            context.fireUserInboundEventTriggered(event)
        }
    }

    /// Retaining a slice of a read buffer retains the whole buffer.
    @Test func incompleteHeadDoesNotRetainTheReadBuffer() throws {
        let channel = EmbeddedChannel(handler: RequestDecoder())
        var read = channel.allocator.buffer(capacity: 64 << 10)
        read.writeString("GET /kv/a2V5 HTTP/1.1\r\nHost: x\r\nA: b")
        try channel.writeInbound(read)
        let isOurs = read.modifyIfUniquelyOwned { _ in true }
        #expect(isOurs == true)
        try channel.writeInbound(ByteBuffer(string: "c\r\n\r\n"))
        guard case .head(let head)? = try channel.readInbound(as: HTTPServerRequestPart.self) else {
            Issue.record("no head has come")
            return
        }
        #expect(head.uri == "/kv/a2V5")
        #expect(head.headers["A"] == ["bc"])
        _ = try channel.finish()
    }

    /// Nothing is lost or reordered, wherever the input is split.
    @Test func pausedDecoderDeliversBufferedRequestsInOrder() throws {
        let decoder = RequestDecoder()
        let recorder = Recorder(pausing: decoder)
        let channel = EmbeddedChannel(handlers: [decoder, recorder])
        let targets = (0..<1_000).map { "/" + String(repeating: "a", count: $0 % 97) + "\($0)" }
        let requests = targets.map { "GET \($0) HTTP/1.1\r\nHost: x\r\n\r\n" }.joined()
        try channel.writeInbound(ByteBuffer(string: requests))
        channel.pipeline.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        // At most one piece's worth of small requests is parsed ahead.
        #expect(recorder.targets.count < 150)
        #expect(!recorder.hasEnded)
        for _ in targets where !recorder.hasEnded { decoder.resume() }
        #expect(recorder.targets == targets)
        #expect(recorder.hasEnded)
        _ = try channel.finish()
    }

    // MARK: In a connection

    /// Runs `body` with a client connection; time passes only when `body` advances it.
    private static func connected(
        to service: ScriptedService = ScriptedService(),
        _ body: (EmbeddedChannel, EmbeddedEventLoop, Recorder) throws -> Void
    ) throws {
        let eventLoop = EmbeddedEventLoop()
        let gateway = GatewayLoop(
            eventLoop: eventLoop, service: service, options: GatewayOptions(),
            redirect: LeaderRedirect(ownAddress: nil), budget: ConnectionBudget(maxConnections: 1),
            auditLog: nil, logger: GatewayHarness.silent)
        let channel = EmbeddedChannel(loop: eventLoop)
        defer { _ = try? channel.finish(acceptAlreadyClosed: true) }
        try gateway.accept(channel)
        let recorder = Recorder()
        let pipeline = channel.pipeline.syncOperations
        try pipeline.addHandler(recorder, position: .after(pipeline.handler(type: RequestDecoder.self)))
        try body(channel, eventLoop, recorder)
    }

    private static func answers(_ channel: EmbeddedChannel) throws -> Int {
        var count = 0
        while try channel.readOutbound(as: ByteBuffer.self) != nil { count += 1 }
        return count
    }

    /// When a client pipelines 2,000 requests, one is served per loop iteration, and they are parsed incrementally.
    @Test func onePipelinedRequestIsServedPerLoopIteration() throws {
        let request = "GET /health HTTP/1.1\r\nHost:x\r\n\r\n"
        try Self.connected { channel, eventLoop, recorder in
            try channel.writeInbound(ByteBuffer(string: String(repeating: request, count: 2_000)))
            for round in 1...2_000 {
                let count = try Self.answers(channel)
                try #require(count == 1, "round \(round)")
                try #require(recorder.targets.count < round + 150, "round \(round)")
                eventLoop.advanceTime(by: .microseconds(50))
            }
            #expect(try Self.answers(channel) == 0)
        }
    }

    @Test func parsingStopsAfterTheLastResponse() throws {
        let last = "GET /health HTTP/1.1\r\nHost:x\r\nConnection: close\r\n\r\n"
        let more = String(repeating: "GET /health HTTP/1.1\r\nHost:x\r\n\r\n", count: 2_000)
        try Self.connected { channel, eventLoop, recorder in
            try channel.writeInbound(ByteBuffer(string: last + more))
            eventLoop.advanceTime(by: .milliseconds(10))
            #expect(recorder.targets.count < 150)
        }
    }

    /// Otherwise a large value would take many more steps than reads.
    @Test func largeBodyIsNotSplitIntoSmallPieces() throws {
        let body = #"{"value":""# + String(repeating: "A", count: 40_000) + #""}"#
        try Self.connected { channel, eventLoop, recorder in
            let head = "PUT /kv/a2V5 HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n"
            try channel.writeInbound(ByteBuffer(string: head + body))
            eventLoop.run()
            #expect(recorder.bodies.count == 2)
            #expect(recorder.bodies.reduce(0, +) == body.utf8.count)
            #expect(try Self.answers(channel) == 1)
        }
    }

    /// It is unknown how the parser would treat input after such a request, so the input is dropped rather than
    /// buffered until the response.
    @Test func inputAfterAnAmbiguousUpgradeIsDropped() throws {
        let service = ScriptedService()
        service.hold()
        try Self.connected(to: service) { channel, eventLoop, recorder in
            let head = "GET /kv/a2V5 HTTP/1.1\r\nHost: x\r\nUpgrade: x\r\nConnection: upgrade, x-upgrade\r\n\r\n"
            try channel.writeInbound(ByteBuffer(string: head))
            #expect(recorder.targets == ["/kv/a2V5"])
            var more = ByteBuffer(repeating: 65, count: 60 << 10)
            try channel.writeInbound(more)
            let isOurs = more.modifyIfUniquelyOwned { _ in true }
            #expect(isOurs == true)
        }
    }
}
