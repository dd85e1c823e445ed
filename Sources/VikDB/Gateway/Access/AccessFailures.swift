import VikWire

/// The responses to requests whose token is missing or insufficient. They depend only on the request and the token, so
/// they reveal nothing about the data, and they never quote the credentials.
extension HTTPFailure {
    static func unauthorized(_ requester: Requester) -> HTTPFailure {
        let forms = #""Authorization: Bearer NAME.SECRET" or Basic credentials"#
        guard requester.kind != .anonymous else {
            var failure = HTTPFailure(
                .unauthorized, "this request needs a token: send \(forms), or set VIKDB_TOKEN for vikdb")
            failure.cause = .tokenMissing
            return failure
        }
        guard requester.kind != .expired else {
            return HTTPFailure(
                .unauthorized, "token \"\(requester.name ?? "")\" has expired; ask an admin for a new one")
        }
        return HTTPFailure(
            .unauthorized,
            requester.kind == .malformed
                ? "the credentials are malformed, expected one \(forms)"
                : "the token is not valid: it may be mistyped, deleted or rotated")
    }

    /// - Parameter action: what the token may not do.
    static func forbidden(_ token: Token, to action: String) -> HTTPFailure {
        denied("token \"\(token.name)\" may not \(action); it allows \(token.rights)")
    }

    static func leaseForbidden(_ lease: LeaseID) -> HTTPFailure {
        denied("lease \(lease) does not belong to this token, so nothing was changed")
    }

    private static func denied(_ message: String) -> HTTPFailure {
        var failure = HTTPFailure(.forbidden, message)
        failure.cause = .rightMissing
        return failure
    }

    /// The node could not check whether it is behind before it denied a request.
    static let tokensUnconfirmed = tryAgain(
        .noLeader, "this node would deny the request, but cannot confirm with a majority that its tokens are current")

    static let tokensChanged = tryAgain(.busy, "the tokens changed while the request was waiting; try again")
}
