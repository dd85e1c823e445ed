import Testing
import VikTestSupport

extension ProcessTests {
    @Suite struct UnreadResponseTests {
        /// Hundreds of clients request large responses and never read them. The event loop still serves other clients.
        @Test(.tags(.realTime)) func unreadLargeResponsesDoNotBlockOtherClients() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let port = node.process.apiPort
            let value = String(repeating: "v", count: 1_000_000)
            for key in 0..<4 {
                let answer = TestClient(port: port).request("PUT", "/raw/\(key)", value)
                try #require(answer?.status == 200)
            }
            let greedy = (0..<200).map { _ in TestClient(port: port) }
            defer { extendLifetime(greedy) }
            let page = "GET /kv/range?limit=10000 HTTP/1.1\r\nHost: x\r\n\r\n"
            for client in greedy { client.send(String(repeating: page, count: 20)) }
            let process = try #require(node.process.processID)
            var slowest = 0.0
            for _ in 0..<20 {
                let seconds = secondsWithoutCPUWait(of: process) {
                    #expect(TestClient(port: port).request("GET", "/livez")?.status == 200)
                }
                slowest = max(slowest, seconds)
            }
            print("slowest probe: \(milliseconds(slowest)) ms")
            #expect(slowest < 5)
        }
    }
}
