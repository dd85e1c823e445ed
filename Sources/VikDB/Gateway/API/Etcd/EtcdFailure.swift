import VikWire

extension EtcdCode {
    fileprivate var status: HTTPStatus {
        switch self {
        case .invalidArgument, .failedPrecondition, .outOfRange: .badRequest
        case .notFound: .notFound
        case .unauthenticated: .unauthorized
        case .permissionDenied: .forbidden
        case .resourceExhausted: .tooManyRequests
        case .unimplemented: .notImplemented
        case .unavailable: .serviceUnavailable
        }
    }
}

/// Clients recognize errors by their text, so those that etcd has too are worded exactly as it words them.
extension HTTPFailure {
    static func etcd(_ code: EtcdCode, _ message: String) -> HTTPFailure {
        var failure = HTTPFailure(.badRequest, message)
        failure.etcdError = EtcdError(code, message)
        return failure
    }

    static func etcdUnsupported(_ what: String) -> HTTPFailure {
        etcd(.unimplemented, "vikdb does not support \(what); see docs/etcd.md")
    }

    static let etcdKeyMissing = etcd(.invalidArgument, "etcdserver: key is not provided")
    static let etcdCompacted = etcd(.outOfRange, "etcdserver: mvcc: required revision has been compacted")
    static let etcdFutureRevision = etcd(.outOfRange, "etcdserver: mvcc: required revision is a future revision")

    /// Reports a lack of resources as a node that is unavailable.
    mutating func markAsUnavailable() {
        guard translated.code == .resourceExhausted else { return }
        etcdError = EtcdError(.unavailable, "etcdserver: request timed out")
    }

    var translated: (code: EtcdCode, message: String) {
        if let etcdError { return (etcdError.code, etcdError.message) }
        return switch code {
        case .unauthorized where cause == .tokenMissing: (.invalidArgument, "etcdserver: user name is empty")
        case .forbidden where cause == .rightMissing: (.permissionDenied, "etcdserver: permission denied")
        case .tooLarge where cause == .stateTooLarge: (.resourceExhausted, message)
        case .gone where history != nil: Self.etcdCompacted.translated
        case .badRequest, .unsupportedMediaType, .expectationFailed, .headTooLarge, .bodyTooSlow, .keyNotFound:
            (.invalidArgument, message)
        case .tooLarge: (.invalidArgument, "etcdserver: request is too large")
        case .unauthorized: (.unauthenticated, "etcdserver: invalid auth token")
        case .forbidden: (.permissionDenied, message)
        case .leaseNotFound: (.notFound, "etcdserver: requested lease not found")
        case .pathNotFound, .methodNotAllowed, .notEnabled: (.unimplemented, message)
        case .overloaded where outcome != .unknown: (.resourceExhausted, "etcdserver: too many requests")
        case .diskFull: (.resourceExhausted, "etcdserver: mvcc: database space exceeded")
        case .noLeader, .notLeader, .leaderUnreachable: (.unavailable, "etcdserver: no leader")
        case .outcomeUnknown, .timedOut, .behind: (.unavailable, "etcdserver: request timed out")
        default: (.unavailable, message)
        }
    }
}

extension Response {
    /// Has both `error` and `message`, because clients of etcd 3.5 read the first and those of 3.6 the second.
    static func etcdFailed(_ failure: HTTPFailure) -> Response {
        let (code, message) = failure.translated
        var response = Response.json(code.status, capacity: 256) { json in
            json.field("error", message)
            json.field("code", code.rawValue)
            json.field("message", message)
            // The native wording names the limit or the cause.
            if message != failure.message { json.field("hint", failure.message) }
        }
        response.allow = failure.allow
        response.retriesSoon = failure.retriesSoon
        return response
    }
}
