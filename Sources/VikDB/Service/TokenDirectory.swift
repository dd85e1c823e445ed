import VikPlatform
import VikWire

/// A node's newest applied tokens. They are never older than the result of any read. Thread-safe.
///
/// This is the read-only part of the state machine's `TokenRegistry`.
package protocol TokenDirectory: AnyObject, Sendable {
    /// The version of ``policy``, cheap enough to read for every request.
    var version: LogIndex { get }
    var policy: TokenPolicy { get }
    var count: Int { get }
    var hasPermanentAdmin: Bool { get }
    var usage: TokenUsage { get }

    func token(named name: String) -> Token?
    func name(of id: TokenID) -> String?
}

/// The ways in which a request can fail the check of its token.
package enum AuthFailure: String, CaseIterable, Sendable {
    /// It has no valid token.
    case unauthorized
    /// Its token lacks a right.
    case forbidden
}
