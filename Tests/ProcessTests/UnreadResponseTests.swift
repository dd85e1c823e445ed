import Testing
import VikTestSupport

extension ProcessTests {
    @Suite struct UnreadResponseTests {
        /// Hundreds of clients request large responses and never read them. The event loop still serves other clients.
        @Test func unreadLargeResponsesDoNotBlockOtherClients() throws {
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
            // The node's CPU time counts the work that went ahead of a probe, however busy the machine is.
            let process = try #require(node.process.processID)
            var slowest = 0.0
            for _ in 0..<20 {
                let start = processorSeconds(of: process)
                #expect(TestClient(port: port).request("GET", "/livez")?.status == 200)
                slowest = max(slowest, processorSeconds(of: process) - start)
            }
            print("slowest probe: \(milliseconds(slowest)) ms of CPU time")
            #expect(slowest < 5)
        }
    }
}
