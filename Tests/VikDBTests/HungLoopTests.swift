import Glibc
import Logging
import NIOCore
import NIOPosix
import Testing
import VikDB
import VikNode
import VikPlatform
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// A node whose loop is blocked, in this case by a reply handler that does not return.
@Suite(.ownThreads) struct HungLoopTests {
    @Test func hungNodeFailsRequestsAndProbesAndStillShutsDown() throws {
        try withTemporaryDirectory { directory in
            var settings = NodeSettings(logDirectory: directory + "/wal", tableDirectory: directory + "/tables")
            settings.apiListen = try HostPort.parse("127.0.0.1:0", forListening: true)
            settings.node.requestWait = 50
            settings.node.leaderWait = 50
            let node = try Node.start(settings, logger: Logger(label: "node") { _ in SwiftLogNoOpLogHandler() })
            // Its threads keep running after the stop, which does not wait for them.
            _ = Unmanaged.passRetained(node)
            let client = TestClient(port: try #require(node.api.port))
            let put = #"{"value":"eA=="}"#
            // On a busy machine, the short request timeout may pass before the node is ready.
            try poll(for: "a first write") { client.request("PUT", "/kv/a2V5", put)?.status == 200 ? () : nil }
            #expect(client.request("GET", "/livez")?.status == 200)
            // The gateway lets this write in now, because it would reject one that came two seconds into the hang.
            let writer = try Self.beginPut(bodyBytes: put.utf8.count, port: try #require(node.api.port))

            let sink = HoldingSink()
            defer { sink.release() }
            node.write(Proposal(.command, Command.put(key: [1], value: [1])), for: sink.sink.caller(1))
            try #require(sink.isEntered.wait(atMost: .seconds(60)))
            // The node has them, but replies to none.
            let reader = TestClient(port: node.api.port!)
            reader.send("GET /kv/a2V5 HTTP/1.1\r\nHost: x\r\n\r\n")
            writer.send(put)
            let unknown = writer.response()
            #expect(unknown?.status == 503 && unknown?.outcome == "unknown", "\(unknown?.text ?? "no answer")")
            #expect(reader.response()?.status == 503)
            // By now the hang has been detected.
            let rejected = client.request("PUT", "/kv/a2V5", put)
            #expect(rejected?.status == 503 && rejected?.outcome == "not_applied", "\(rejected?.text ?? "no answer")")
            #expect(client.request("GET", "/readyz")?.status == 503)
            #expect(client.request("GET", "/health")?.status == 503)
            try poll(for: "/livez to fail") { client.request("GET", "/livez")?.status == 200 ? nil : () }

            let stopped = MonotonicClock.now
            // After a stall of the machine, the wait for the clients' connections may run out too.
            #expect(node.stop().contains("the node's loop"))
            let seconds = Double((MonotonicClock.now - stopped).nanoseconds) / 1e9
            print("stopped a node that hangs in \(seconds) s")
            // The loop would stay blocked for ten minutes.
            #expect(seconds < hangTimeout)
        }
    }

    /// Returns a connection on which the gateway has accepted the head of a write, and waits for the body.
    private static func beginPut(bodyBytes: Int, port: Int) throws -> TestClient {
        let fields = "Content-Type: application/json\r\nContent-Length: \(bodyBytes)\r\nExpect: 100-continue\r\n"
        return try poll(for: "100 Continue") { () -> TestClient? in
            let client = TestClient(port: port)
            client.send("PUT /kv/a2V5 HTTP/1.1\r\nHost: \(client.authority)\r\n\(fields)\r\n")
            return client.response()?.status == 100 ? client : nil
        }
    }

    /// Input queued for one turn of a hung loop is limited; job results are not.
    @Test func requestsOfAHungLoopAreBounded() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        var limits = LoopInbox.Limits()
        limits.requests = 10
        limits.bytes = 1_000
        let inbox = LoopInbox(eventLoop: group.next(), limits: limits)
        let sink = HoldingSink()
        func offers(_ count: Int, bytes: Int) -> [LoopInbox.Offer] {
            let proposal = Proposal(.command, ByteBuffer(repeating: 7, count: bytes))
            return (0..<count).map { requestID in
                inbox.offer(.request(.write(proposal, sink.sink.caller(UInt64(requestID)))), bytes: bytes)
            }
        }
        var taken: [NodeInput] = []
        for _ in 0..<2 {
            #expect(offers(12, bytes: 1).map { $0 == .full } == Array(repeating: false, count: 10) + [true, true])
            for _ in 0..<20 { inbox.post(.tick) }
            taken.removeAll()
            inbox.takeAll(into: &taken)
            #expect(taken.count == 30)
        }
        taken.removeAll()
        #expect(offers(4, bytes: 400).map { $0 == .full } == [false, false, true, true])
        #expect(offers(1, bytes: 200) == [.taken])
        inbox.close()
        #expect(offers(1, bytes: 1) == [.closed])
        inbox.takeAll(into: &taken)
        #expect(taken.isEmpty)
        try await group.shutdownGracefully()
    }
}

/// Blocks the thread that delivers to it until it is released.
private final class HoldingSink: Sendable {
    let isEntered = OneTimeEvent()
    private let isReleased = OneTimeEvent()

    var sink: AnySink {
        AnySink { [self] _ in
            isEntered.signal()
            _ = isReleased.wait(atMost: .seconds(600))
        }
    }

    func release() {
        isReleased.signal()
    }
}
