import VikWire

/// The outcome of a write that did not get a 200.
package enum FailureOutcome: String, Sendable {
    /// Certainly not applied; safe to retry.
    case notApplied = "not_applied"
    /// It may still take effect.
    case unknown
}

/// An error response or redirect, before it is rendered.
@usableFromInline
package struct HTTPFailure: Error, Equatable, Sendable {
    /// A case that shares its `code` with others, but that another ``Dialect`` reports differently.
    enum Cause {
        /// The request has no token, rather than an invalid one.
        case tokenMissing
        /// The token lacks a right, rather than the client's address or origin.
        case rightMissing
        /// The stored state is too large, rather than the request.
        case stateTooLarge
    }

    package var code: FailureCode
    /// One sentence that says what is wrong and what would be accepted.
    package var message: String
    /// Set for writes. The connection sets ``FailureOutcome/notApplied`` if a write never reached the node.
    package var outcome: FailureOutcome?
    /// Whether the same request may succeed in a moment.
    var retriesSoon: Bool
    /// Whether the connection must close, because the start of the next request can no longer be found.
    package var closes: Bool
    /// The methods that the path supports.
    var allow: String?
    var location: String?
    /// A likely cause that the message cannot state for certain.
    var hint: String?
    /// The position of the faulty element in a list of a batch or transaction.
    var element: Int?
    /// The flag that sets the limit which the request exceeds.
    var limit: String?
    /// For a failed precondition: the key's version, or 0 if the key does not exist.
    var version: LogIndex?
    /// The lease attached to that key, if any.
    var lease: LeaseID?
    /// For a point that is too old: how far back this node's history reaches.
    var history: HistoryExtent?
    /// For a page whose state is gone: the same page of the latest state.
    var nextPath: String?
    /// For an ambiguous time: the states that it may stand for.
    var candidates: [LogIndex] = []
    /// Whether this replays the result of an earlier request with the same idempotency key.
    var isReplay = false
    var cause: Cause?
    /// Set if etcd's routes must report it with this code and these exact words.
    var etcdError: EtcdError?

    package var status: HTTPStatus { code.status }

    init(
        _ code: FailureCode, _ message: String, outcome: FailureOutcome? = nil, retriesSoon: Bool = false,
        closes: Bool = false
    ) {
        self.code = code
        self.message = message
        self.outcome = outcome
        self.retriesSoon = retriesSoon
        self.closes = closes
    }

    /// This error as the response to a write that has certainly changed nothing.
    func markedAsNotApplied() -> HTTPFailure {
        var failure = self
        failure.outcome = .notApplied
        return failure
    }

    @usableFromInline
    package static func malformed(_ message: String) -> HTTPFailure {
        HTTPFailure(.badRequest, message)
    }

    /// The framing of the request is broken or ambiguous: nothing after it can be trusted.
    static func badFraming(_ message: String) -> HTTPFailure {
        HTTPFailure(.badRequest, message, closes: true)
    }

    static func tryAgain(_ code: FailureCode, _ message: String) -> HTTPFailure {
        HTTPFailure(code, message, retriesSoon: true)
    }

    static func methodNotAllowed(_ allowed: [RequestMethod]) -> HTTPFailure {
        let list = allowed.map(\.rawValue).joined(separator: ", ")
        var failure = HTTPFailure(.methodNotAllowed, "method not allowed here, expected \(list)")
        failure.allow = list
        return failure
    }

    /// - Parameter what: what is too large, and how large it is.
    package static func tooLarge(_ what: String, _ limit: GatewayLimits.Limit) -> HTTPFailure {
        var failure = HTTPFailure(.tooLarge, "\(what), the limit is \(limit.value) (\(limit.flag))")
        if limit.flag.hasPrefix("-") { failure.limit = String(limit.flag.prefix { $0 != " " }) }
        return failure
    }

    /// Runs `read`, and attributes any failure to the element at this position.
    static func inElement<Value>(_ position: Int, _ read: () throws(HTTPFailure) -> Value) throws(HTTPFailure) -> Value
    {
        do {
            return try read()
        } catch {
            var failure: HTTPFailure = error
            failure.element = position
            throw failure
        }
    }

    /// The body of a request that takes none is thrown away, up to a limit.
    static var bodyWithoutUse: HTTPFailure {
        HTTPFailure(
            .tooLarge,
            "the body has more than \(GatewayOptions.maxDiscardedBytes) bytes, and this request takes none",
            closes: true)
    }

    static let tooManyBodies = tryAgain(.overloaded, "the node is receiving too many request bodies, try again")

    static let tooManyAnswers = tryAgain(
        .overloaded, "too many responses are waiting to be read by their clients")

    static var bodyTooSlow: HTTPFailure {
        HTTPFailure(
            .bodyTooSlow,
            "the body did not arrive in time, expected at least \(GatewayOptions.minTransferRate) bytes per second",
            closes: true)
    }

    /// The parser reports its own limits this way too, without saying which of them was exceeded.
    static var headersTooLarge: HTTPFailure {
        HTTPFailure(
            .headTooLarge,
            "the head of the request is too large: the target may have \(GatewayOptions.maxTargetBytes) bytes, the "
                + "header \(GatewayOptions.maxHeaderFields) fields and \(GatewayOptions.maxHeaderBytes) bytes",
            closes: true)
    }

    static var gone: HTTPFailure {
        HTTPFailure(
            .gone,
            "the node no longer holds the snapshot for this range: it keeps only a few, for a minute after the last "
                + "page, and none when memory or disk space is low; restart from the first page")
    }

    /// The response to a request that this node read too late.
    static var givenUp: HTTPFailure {
        .tryAgain(
            .timedOut,
            "the client closed its side of the connection before this node could carry out the request")
    }

    static var halfClosedWhileWaiting: HTTPFailure {
        .tryAgain(.notReady, "the client closed its side of the connection: keep it open while waiting for a change")
    }

    /// For a client in the reserve whose request is not a probe.
    static func tooManyConnections(_ limit: Int) -> HTTPFailure {
        HTTPFailure(
            .tooManyConnections, "the node has reached its connection limit (\(limit), -max-connections)",
            retriesSoon: true, closes: true)
    }
}

/// The machine-readable `code` of an error response. Codes never change their meaning. docs/http-api.md lists them all.
package enum FailureCode: String, CaseIterable, Sendable {
    case notLeader = "not_leader"
    case otherNode = "other_node"
    case badRequest = "bad_request"
    case unauthorized = "unauthorized"
    case forbidden = "forbidden"
    case keyNotFound = "key_not_found"
    case leaseNotFound = "lease_not_found"
    case memberNotFound = "member_not_found"
    case tokenNotFound = "token_not_found"
    case pathNotFound = "path_not_found"
    case methodNotAllowed = "method_not_allowed"
    case bodyTooSlow = "body_too_slow"
    case conflict = "conflict"
    case gone = "gone"
    case preconditionFailed = "precondition_failed"
    case tooLarge = "too_large"
    case unsupportedMediaType = "unsupported_media_type"
    case expectationFailed = "expectation_failed"
    case idempotencyKeyReused = "idempotency_key_reused"
    case idempotencyKeyForgotten = "idempotency_key_forgotten"
    case idempotencyKeySuperseded = "idempotency_key_superseded"
    case tooManyIdempotencyKeys = "too_many_idempotency_keys"
    case overloaded = "overloaded"
    case headTooLarge = "head_too_large"
    case notEnabled = "not_enabled"
    case noLeader = "no_leader"
    case leaderUnreachable = "leader_unreachable"
    case behind = "behind"
    case notReady = "not_ready"
    case busy = "busy"
    case timedOut = "timed_out"
    case outcomeUnknown = "outcome_unknown"
    case tooManyConnections = "too_many_connections"
    case nodeFailed = "node_failed"
    case diskFull = "disk_full"

    package var status: HTTPStatus {
        switch self {
        case .notLeader, .otherNode: .temporaryRedirect
        case .badRequest: .badRequest
        case .unauthorized: .unauthorized
        case .forbidden: .forbidden
        case .keyNotFound, .leaseNotFound, .memberNotFound, .tokenNotFound, .pathNotFound: .notFound
        case .methodNotAllowed: .methodNotAllowed
        case .bodyTooSlow: .requestTimeout
        case .conflict: .conflict
        case .gone, .idempotencyKeyForgotten, .idempotencyKeySuperseded: .gone
        case .preconditionFailed: .preconditionFailed
        case .tooLarge: .contentTooLarge
        case .unsupportedMediaType: .unsupportedMediaType
        case .expectationFailed: .expectationFailed
        case .idempotencyKeyReused: .unprocessableContent
        case .overloaded, .tooManyIdempotencyKeys: .tooManyRequests
        case .headTooLarge: .headerFieldsTooLarge
        case .notEnabled: .notImplemented
        case .noLeader, .leaderUnreachable, .behind, .notReady, .busy, .timedOut, .outcomeUnknown,
            .tooManyConnections, .nodeFailed:
            .serviceUnavailable
        case .diskFull: .insufficientStorage
        }
    }
}

/// The status codes of VikDB's responses.
package enum HTTPStatus: Int, Sendable, CaseIterable {
    case ok = 200
    case noContent = 204
    case notModified = 304
    case temporaryRedirect = 307
    case badRequest = 400
    case unauthorized = 401
    case forbidden = 403
    case notFound = 404
    case methodNotAllowed = 405
    case requestTimeout = 408
    case conflict = 409
    case gone = 410
    case preconditionFailed = 412
    case contentTooLarge = 413
    case unsupportedMediaType = 415
    case expectationFailed = 417
    case unprocessableContent = 422
    case tooManyRequests = 429
    case headerFieldsTooLarge = 431
    case notImplemented = 501
    case serviceUnavailable = 503
    case insufficientStorage = 507

    var hasBody: Bool { self != .noContent && self != .notModified }

    /// The status line, and any field that the status always needs.
    var line: StaticString {
        switch self {
        case .ok: "HTTP/1.1 200 OK\r\n"
        case .noContent: "HTTP/1.1 204 No Content\r\n"
        case .notModified: "HTTP/1.1 304 Not Modified\r\n"
        case .temporaryRedirect: "HTTP/1.1 307 Temporary Redirect\r\n"
        case .badRequest: "HTTP/1.1 400 Bad Request\r\n"
        // Browsers would remember Basic credentials and send them for any page, so only Bearer is offered.
        case .unauthorized: "HTTP/1.1 401 Unauthorized\r\nWWW-Authenticate: Bearer realm=\"vikdb\"\r\n"
        case .forbidden: "HTTP/1.1 403 Forbidden\r\n"
        case .notFound: "HTTP/1.1 404 Not Found\r\n"
        case .methodNotAllowed: "HTTP/1.1 405 Method Not Allowed\r\n"
        case .requestTimeout: "HTTP/1.1 408 Request Timeout\r\n"
        case .conflict: "HTTP/1.1 409 Conflict\r\n"
        case .gone: "HTTP/1.1 410 Gone\r\n"
        case .preconditionFailed: "HTTP/1.1 412 Precondition Failed\r\n"
        case .contentTooLarge: "HTTP/1.1 413 Content Too Large\r\n"
        case .unsupportedMediaType: "HTTP/1.1 415 Unsupported Media Type\r\n"
        case .expectationFailed: "HTTP/1.1 417 Expectation Failed\r\n"
        case .unprocessableContent: "HTTP/1.1 422 Unprocessable Content\r\n"
        case .tooManyRequests: "HTTP/1.1 429 Too Many Requests\r\n"
        case .headerFieldsTooLarge: "HTTP/1.1 431 Request Header Fields Too Large\r\n"
        case .notImplemented: "HTTP/1.1 501 Not Implemented\r\n"
        case .serviceUnavailable: "HTTP/1.1 503 Service Unavailable\r\n"
        case .insufficientStorage: "HTTP/1.1 507 Insufficient Storage\r\n"
        }
    }
}

/// The methods that VikDB serves, in the order in which responses list them.
package enum RequestMethod: String, CaseIterable, Sendable {
    case get = "GET"
    case head = "HEAD"
    case put = "PUT"
    case post = "POST"
    case delete = "DELETE"
    /// Served only as a CORS preflight.
    case other = "OPTIONS"
}
