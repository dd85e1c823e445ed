import NIOCore

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// An error from the cluster, or a failure to reach it.
///
/// After a failed write, check ``outcome`` before you assume that nothing happened.
public struct VikError: Error, Hashable, CustomStringConvertible {
    /// Whether a failed request had an effect.
    public enum Outcome: Sendable {
        /// It had no effect and never will.
        case notApplied
        /// It may have taken effect, or may still do so.
        case unknown
    }

    /// The cause of an error. Besides the constants here, it can be any `code` of the HTTP API.
    public struct Code: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
        public let rawValue: String

        public init(rawValue: String) { self.rawValue = rawValue }

        public var description: String { rawValue }

        /// No node served the request before the timeout: they were down, overloaded or without a majority.
        public static let unavailable = Code(rawValue: "unavailable")
        /// The precondition of a write did not hold. See ``VikError/currentVersion``.
        public static let preconditionFailed = Code(rawValue: "precondition_failed")
        /// The key of a touch does not exist.
        public static let keyNotFound = Code(rawValue: "key_not_found")
        /// The key cannot be incremented or touched in its current state.
        public static let conflict = Code(rawValue: "conflict")
        /// An argument is invalid, such as an empty key.
        public static let badRequest = Code(rawValue: "bad_request")
        /// The client has no valid token.
        public static let unauthorized = Code(rawValue: "unauthorized")
        /// The token lacks a right, or the lease belongs to another token.
        public static let forbidden = Code(rawValue: "forbidden")
        /// A key, value or transaction exceeds a limit.
        public static let tooLarge = Code(rawValue: "too_large")
        /// The leader's disk is full. Deletes still work.
        public static let diskFull = Code(rawValue: "disk_full")
        /// The cluster no longer has the changes that a watch needs, the snapshot of a scan, or an earlier state.
        public static let gone = Code(rawValue: "gone")
        /// The lease has expired or was revoked.
        public static let leaseNotFound = Code(rawValue: "lease_not_found")
        /// The lease of `withLease` was lost while its body ran.
        public static let leaseLost = Code(rawValue: "lease_lost")
        /// The lock was still held by someone else when the wait ended.
        public static let lockHeld = Code(rawValue: "lock_held")
        /// The lock of `withLock` was lost while its body ran.
        public static let lockLost = Code(rawValue: "lock_lost")
        /// The endpoints or the configuration of the client are invalid.
        public static let invalidConfiguration = Code(rawValue: "invalid_configuration")
        /// The response did not come from a VikDB node.
        public static let unexpectedResponse = Code(rawValue: "unexpected_response")
    }

    public let code: Code
    /// For people; the wording may change.
    public let message: String
    public internal(set) var outcome: Outcome
    /// Whether this is the result of an earlier attempt with the same idempotency key, and so may be out of date.
    public private(set) var isReplayed: Bool = false
    /// The version of the key when a precondition failed; nil if it did not exist.
    public private(set) var currentVersion: UInt64?
    private(set) var currentLease: UInt64?
    /// The position of the faulty element of a batch or transaction.
    package private(set) var element: Int?
    /// The node's flag for the limit that the request exceeds.
    package private(set) var limit: String?
    package private(set) var origin = Origin.client
    /// The HTTP status, if a server other than a node has responded.
    package private(set) var foreignStatus: Int?

    /// Whether the token is missing, invalid or insufficient.
    package var isDenial: Bool { code == .unauthorized || code == .forbidden }

    /// ``message``, followed by the flags of the command line that fix it, if there are any.
    package var messageWithFlags: String {
        switch origin {
        case .securePort: message + " in -endpoints or VIKDB_ENDPOINTS, and -tls-ca-file for a private CA"
        case .client, .noConnection, .node, .otherServer: message
        }
    }

    /// Who reported an error.
    package enum Origin: Sendable {
        case client
        /// The client, because no endpoint has ever accepted a connection.
        case noConnection
        case node
        /// A node that speaks HTTPS, in response to plain HTTP.
        case securePort
        /// A proxy, or some other server at an endpoint.
        case otherServer
    }

    public init(_ code: Code, _ message: String, outcome: Outcome = .notApplied) {
        self.code = code
        self.message = message
        self.outcome = outcome
    }

    init(_ code: Code, _ message: String, origin: Origin) {
        self.init(code, message)
        self.origin = origin
    }

    public static func == (one: VikError, other: VikError) -> Bool {
        (one.code, one.message, one.outcome, one.currentVersion)
            == (other.code, other.message, other.outcome, other.currentVersion)
    }

    public func hash(into hasher: inout Hasher) {
        hasher.combine(code)
        hasher.combine(message)
    }

    public var description: String { "\(message) (\(code)\(outcome == .unknown ? ", outcome unknown" : ""))" }
}

extension VikError: LocalizedError {
    public var errorDescription: String? { description }
}

extension VikError {
    /// How much of a foreign response to quote.
    private static let quotedBytes = 200
    private static let transientCodes: Set = [
        "no_leader", "not_ready", "behind", "busy", "timed_out", "overloaded", "node_failed", "too_many_connections",
        "leader_unreachable", "outcome_unknown", "too_many_idempotency_keys",
    ]

    package init(_ response: APIResponse, toWrite isWrite: Bool) {
        let outcome: Outcome = isWrite && response.leavesOutcomeOpen ? .unknown : .notApplied
        guard !response.demandsHTTPS else {
            self.init(.unexpectedResponse, "this port speaks HTTPS: use https://", origin: .securePort)
            return
        }
        guard let rejection = response.rejection else {
            let text = String(decoding: response.body.readableBytesView.prefix(Self.quotedBytes), as: UTF8.self)
            let isGatewayError = response.status == 502 || response.status == 504
            let detail = isGatewayError ? "a proxy got no response from a node" : text.debugDescription
            let message: String =
                response.isCompressed
                ? "a proxy has compressed the response: turn that off for VikDB"
                : "not a VikDB response (\(response.status)): \(detail)"
            self.init(
                response.isTemporaryFailure ? .unavailable : .unexpectedResponse,
                message + (outcome == .unknown ? "; the write may have taken effect, or may still do so" : ""),
                outcome: outcome)
            origin = .otherServer
            foreignStatus = Int(response.status)
            return
        }
        let code = Self.transientCodes.contains(rejection.code) ? .unavailable : Code(rawValue: rejection.code)
        let replay =
            rejection.replayed == true ? "; this is a replay of the first attempt with this idempotency key" : ""
        self.init(code, rejection.error + replay, outcome: outcome)
        isReplayed = rejection.replayed == true
        currentVersion = rejection.version
        currentLease = rejection.lease
        element = rejection.element
        limit = rejection.limit
        origin = .node
    }

    package static func unexpectedResponse(toWrite isWrite: Bool = false) -> VikError {
        VikError(.unexpectedResponse, "not a VikDB response", outcome: isWrite ? .unknown : .notApplied)
    }
}
