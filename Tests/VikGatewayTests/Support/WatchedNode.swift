import Foundation
import Logging
import Testing
import VikDB
import VikGateway
import VikStorage
import VikTestSupport
import VikWire

/// A standalone node and its clients.
struct WatchedNode: Sendable {
    let port: Int
    let stop: @Sendable () -> Void

    /// Its reads wait long, because a healthy node takes 8 seconds or more to send a progress line.
    func client(receiveBuffer: Int32? = nil) -> TestClient {
        TestClient(host: "127.0.0.1", port: port, timeout: Int(hangTimeout), receiveBuffer: receiveBuffer)!
    }

    func watch(_ query: String, headers: [String] = [], receiveBuffer: Int32? = nil) -> WatchingClient {
        let client = self.client(receiveBuffer: receiveBuffer)
        // An HTTP/1.0 client gets no chunked encoding.
        client.send("GET /kv/watch\(query) HTTP/1.0\r\n" + headers.map { "\($0)\r\n" }.joined() + "\r\n")
        return WatchingClient(client: client)
    }

    func waitForWatchers(_ count: Int) throws {
        try poll(for: "\(count) watchers") {
            client().request("GET", "/metrics")?.text.contains("\nvikdb_watchers \(count)\n") == true ? () : nil
        }
    }

    /// - Returns: the version of the write.
    @discardableResult
    func write(_ method: String, _ target: String, _ body: String? = nil) throws -> UInt64 {
        let answer = try #require(client().request(method, target, body))
        let object = try JSONSerialization.jsonObject(with: Data(answer.body)) as? [String: Any]
        return try #require(object?["version"] as? UInt64, "\(answer.text)")
    }

    @discardableResult
    func put(_ key: String, _ value: String) throws -> UInt64 {
        try write(
            "PUT", "/kv/\(Data(key.utf8).base64EncodedString().replacing("/", with: "%2F"))",
            #"{"value":"\#(Data(value.utf8).base64EncodedString())"}"#)
    }
}

struct WatchingClient {
    struct Beginning: Decodable, Equatable {
        let type: String
        let id: UInt64
        let cluster: String
    }

    let client: TestClient

    func line() -> String? { client.line() }

    func lines(_ count: Int) -> [String] { (0..<count).map { _ in line() ?? "nothing more" } }

    func head() -> String {
        var head = ""
        while let line = line(), line != "\r" { head += line.lowercased() + "\n" }
        return head
    }

    /// Reads the headers, and the line that says where the stream begins.
    func begin() throws -> Beginning {
        let head = head()
        try #require(head.hasPrefix("http/1.1 200"), "\(head)")
        let beginning = try JSONDecoder().decode(Beginning.self, from: Data(#require(line()).utf8))
        #expect(beginning.type == "created")
        return beginning
    }
}

func withNode(
    stopsItself: Bool = false, limits: GatewayLimits = GatewayLimits(), logger: Logger = GatewayHarness.silent,
    configure: (inout NodeSettings) -> Void = { _ in }, _ body: (WatchedNode) throws -> Void
) throws {
    try withTemporaryDirectory { directory in
        var settings = NodeSettings(logDirectory: directory + "/wal", tableDirectory: directory + "/tables")
        settings.apiListen = try HostPort.parse("127.0.0.1:0", forListening: true)
        settings.gateway.limits = limits
        // Opening a log scans its last segment, which takes long at the default size without optimisation.
        settings.log = LogOptions(segmentBytes: 4 << 20)
        // Time labels would take indexes at unpredictable moments.
        settings.wallClock = nil
        configure(&settings)
        let node = try Node.start(settings, logger: logger)
        defer { if !stopsItself { node.stop() } }
        let port = try #require(node.api.port)
        try poll(for: "readiness") {
            TestClient(port: port).request("GET", "/readyz")?.status == 200 ? () : nil
        }
        try body(WatchedNode(port: port) { _ = node.stop() })
    }
}
