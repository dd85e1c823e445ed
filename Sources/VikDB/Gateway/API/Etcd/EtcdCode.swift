/// The gRPC status codes that etcd's routes return.
enum EtcdCode: UInt8, Sendable {
    case invalidArgument = 3
    case notFound = 5
    case permissionDenied = 7
    case resourceExhausted = 8
    case failedPrecondition = 9
    case outOfRange = 11
    case unimplemented = 12
    case unavailable = 14
    case unauthenticated = 16
}

/// An error as etcd's clients see it. A class, so that it takes only one word in every ``HTTPFailure``.
final class EtcdError: Equatable, Sendable {
    let code: EtcdCode
    let message: String

    init(_ code: EtcdCode, _ message: String) {
        self.code = code
        self.message = message
    }

    static func == (one: EtcdError, other: EtcdError) -> Bool { (one.code, one.message) == (other.code, other.message) }
}
