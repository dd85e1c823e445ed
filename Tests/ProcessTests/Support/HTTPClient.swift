import Foundation
import VikTestSupport

extension HTTPAnswer {
    func json() throws -> AnswerBody {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        return try decoder.decode(AnswerBody.self, from: Data(body))
    }
}

/// The fields of all API responses.
struct AnswerBody: Decodable {
    struct Item: Decodable, Equatable {
        let key: String
        let value: String?
    }

    struct Member: Decodable {
        let nodeId: String
        let address: String
        let role: String
        let leads: Bool
        let lastContactMs: Int?
        let matchIndex: UInt64?

        var port: Int? { address.split(separator: ":").last.flatMap { Int($0) } }
    }

    let success: Bool?
    let error: String?
    let message: String?
    let outcome: String?
    let value: String?
    let version: UInt64?
    let index: UInt64?
    let count: Int?
    let items: [Item]?
    let more: Bool?
    let nextPath: String?
    // /cluster/status, /cluster/members and /health
    let replication: Bool?
    let isLeader: Bool?
    let leaderUrl: String?
    let term: UInt64?
    let nodeId: String?
    let role: String?
    let mode: String?
    let status: String?
    let memtableSize: UInt64?
    let walSize: UInt64?
    let sstableCount: UInt64?
    let firstIndex: UInt64?
    let level: Int?
    let lastIndex: UInt64?
    let commitIndex: UInt64?
    let incomingSnapshotPercent: Int?
    let members: [Member]?
}

enum HTTPClientError: Error {
    /// The node could not be reached, so the request certainly had no effect.
    case notConnected
    /// The connection broke or stayed silent after the request was sent.
    case noAnswer
}

/// A blocking client for one node. It reuses its connection, and reconnects if the node closes it. Not thread-safe.
final class HTTPClient {
    private let host: String
    private let port: Int
    private let timeout: Int
    private var connection: TestClient?

    /// - Parameters:
    ///   - host: an IPv4 address.
    ///   - timeout: seconds that a node may stay silent.
    init(host: String = "127.0.0.1", port: Int, timeout: Int = Int(hangTimeout)) {
        self.host = host
        self.port = port
        self.timeout = timeout
    }

    func request(
        _ method: String, _ target: String, body: String? = nil, headers: [String] = []
    ) throws -> HTTPAnswer {
        let open = connection?.isClosedByServer == false ? connection : nil
        // Closes the connection unless it is kept below.
        connection = nil
        guard let client = open ?? TestClient(host: host, port: port, timeout: timeout) else {
            throw HTTPClientError.notConnected
        }
        guard let answer = client.request(method, target, body, headers: headers) else {
            throw HTTPClientError.noAnswer
        }
        if answer.headers["connection"]?.lowercased() != "close" { connection = client }
        return answer
    }
}

extension String {
    /// Standard Base64, for JSON.
    var base64: String { Data(utf8).base64EncodedString() }

    /// URL-safe Base64 without padding, for a path.
    var pathKey: String {
        base64.replacing("+", with: "-").replacing("/", with: "_").replacing("=", with: "")
    }

    /// The text decoded from standard Base64.
    var base64Decoded: String? { Data(base64Encoded: self).map { String(decoding: $0, as: UTF8.self) } }
}
