import NIOCore
import NIOHTTP1
import VikText

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// A request to the HTTP API, and the rules for retrying it.
package struct APIRequest: Sendable {
    package enum Method: String, Sendable {
        case get = "GET"
        case put = "PUT"
        case post = "POST"
        case delete = "DELETE"
    }

    /// How it can travel with other calls.
    enum Grouping: Sendable {
        case get(key: Data)
        case write
    }

    package var method: Method
    /// Includes the query.
    package var path: String
    package var fields: [(name: String, value: String)] = []
    /// JSON.
    package var body: ByteBuffer?
    /// Whether applying it twice in a row is harmless. A write of keys needs an idempotency key all the same.
    package var mayRepeat: Bool
    /// For writes of keys. If nil, the client chooses one.
    package var idempotencyKey: String?
    /// Whether to retry until the timeout. Otherwise each endpoint is tried once.
    package var isPatient = true
    package var isWrite: Bool
    /// Whether other nodes are asked after a 410, since each has its own history and pinned states.
    package var readsHistory = false
    /// Whether those nodes may be behind the same endpoint.
    var searchesBalancer: Bool = false
    /// How long the node is asked to hold back its response.
    var pollTime = Duration.zero
    /// Nil if it always goes alone.
    var grouping: Grouping?

    package init(_ method: Method, _ path: String, body: ByteBuffer? = nil) {
        self.method = method
        self.path = path
        self.body = body
        mayRepeat = method == .get
        isWrite = method != .get
    }

    /// - Parameter body: must not contain infinite numbers, which JSON cannot express.
    package init(_ method: Method, _ path: String, json body: some Encodable) {
        let encoder = JSONEncoder()
        encoder.keyEncodingStrategy = .convertToSnakeCase
        encoder.outputFormatting = .withoutEscapingSlashes
        self.init(method, path, body: ByteBuffer(bytes: try! encoder.encode(body)))
    }

    /// For keys and values, for which `JSONEncoder` would take most of the time.
    init(_ method: Method, _ path: String, fields: (inout JSONWriter) -> Void) {
        var json = JSONWriter()
        json.object(fields)
        self.init(method, path, body: json.bytes)
    }
}

extension JSONWriter {
    /// Writes nothing if `data` is nil.
    package mutating func field(_ name: StaticString, data: Data?) {
        data?.withUnsafeBytes { field(name, base64: $0.assumingMemoryBound(to: UInt8.self).span) }
    }

    /// Writes a value that is JSON already.
    mutating func field(_ name: StaticString, encoded json: ByteBuffer) {
        self.name(name)
        bytes.writeImmutableBuffer(json)
        resume(afterValue: true)
    }

    mutating func element(data: Data) {
        data.withUnsafeBytes { element(base64: $0.assumingMemoryBound(to: UInt8.self).span) }
    }
}

package struct APIResponse: Sendable {
    /// The body of a node's error response.
    package struct Rejection: Decodable {
        package let error: String
        package let code: String
        package let outcome: String?
        let replayed: Bool?
        /// The version and lease of the key, if a condition failed.
        package let version: UInt64?
        package let lease: UInt64?
        let element: Int?
        let limit: String?
    }

    package let status: Int
    let headers: HTTPHeaders
    /// Whether a proxy has compressed it, although it was asked not to.
    let isCompressed: Bool
    /// The one that the request had.
    var token: String?
    /// Empty if the caller reads the body piece by piece.
    package var body = ByteBuffer()

    package init(status: Int, headers: HTTPHeaders, body: ByteBuffer = ByteBuffer()) {
        let coding: String = headers.first(name: "Content-Encoding")?.lowercased() ?? ""
        isCompressed = !coding.isEmpty && coding != "identity"
        // No caller must take such a body for a value.
        self.status = isCompressed && status == 200 ? 500 : status
        self.headers = headers
        self.body = body
    }

    /// Nil for a success, and for an error that did not come from a node.
    package var rejection: Rejection? { status == 200 ? nil : body.decoded() }

    /// Whether this is a node's response to plain HTTP at a port that speaks HTTPS.
    package var demandsHTTPS: Bool {
        status == 400 && body.readableBytesView.starts(with: "this port speaks HTTPS".utf8)
    }

    /// The applied index at which a body that is not JSON was read.
    package var index: UInt64? { headers.first(name: "Vik-Index").flatMap { UInt64($0) } }

    /// Whether the status means that a node or its proxy is overloaded, or cannot serve requests at the moment.
    var isTemporaryFailure: Bool { status == 429 || (502...504).contains(status) }

    var retryAfter: Duration? { headers.first(name: "Retry-After").flatMap { UInt32($0) }.map { .seconds($0) } }

    /// Whether a successful write's result is that of an earlier attempt.
    var isReplayedSuccess: Bool {
        struct Body: Decodable {
            let replayed: Bool?
        }
        return status == 200 && body.decoded(as: Body.self)?.replayed == true
    }

    /// Whether a node sends this status only for a valid token.
    var followsAuthentication: Bool { status == 200 || [304, 403, 404, 409, 412].contains(status) }

    var isDenial: Bool { status == 401 || status == 403 }

    var endsConnection: Bool { headers.first(name: "Connection")?.lowercased() == "close" }

    /// The node that a redirect points to.
    var redirection: APITarget? {
        guard status == 307, let location = headers.first(name: "Location") else { return nil }
        guard let scheme = location.firstRange(of: "://") else { return nil }
        let authority = location[scheme.upperBound...].prefix { $0 != "/" }
        return try? APITarget(url: location[..<scheme.upperBound] + authority)
    }
}

extension ByteBuffer {
    package var data: Data { withUnsafeReadableBytes { Data($0) } }

    /// Decodes JSON as nodes write it; nil if it has another shape.
    package func decoded<Value: Decodable>(as type: Value.Type = Value.self) -> Value? {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        return try? decoder.decode(type, from: data)
    }
}
