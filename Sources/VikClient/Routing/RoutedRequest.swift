import NIOHTTP1

/// A request that tells followers whether to forward it, which decides whether it can be retried.
///
/// **A frozen node processes its pending requests when it wakes up.** By then the client may have retried the write
/// elsewhere, and others may have overwritten it. So a write without an idempotency key is retried after silence only
/// if the node was told not to forward it. A follower then merely redirects, and a deposed leader's entry is either
/// discarded or ordered before all later ones.
struct RoutedRequest {
    let request: APIRequest
    /// Whether to retry it even if its outcome is unknown.
    let mayRepeat: Bool

    init(_ request: APIRequest, forwarded: Bool) {
        guard request.isRoutedByClient else {
            self.request = request
            mayRepeat = request.mayRepeat
            return
        }
        let parts = request.path.split(separator: "?", maxSplits: 1)
        let parameters = parts.dropFirst().flatMap { $0.split(separator: "&") }.filter { !$0.hasPrefix("forward=") }
        var write = request
        write.path = "\(parts[0])?" + (parameters + ["forward=\(forwarded)"]).joined(separator: "&")
        self.request = write
        mayRepeat = request.mayRepeat && !forwarded
    }

    /// Whether a retry is both safe and likely to help.
    ///
    /// - Parameter hasKey: whether it was sent with an idempotency key.
    func maySucceedLater(_ response: APIResponse, hasKey: Bool) -> Bool {
        let isInvited = response.headers.contains(name: "Retry-After")
        if mayRepeat || hasKey { return isInvited || 502...504 ~= response.status }
        guard isInvited, let rejection = response.rejection else { return false }
        return rejection.outcome == "not_applied" || request.path.hasPrefix("/cluster/")
    }
}

extension APIRequest {
    /// The client can take writes of keys to the leader itself. Membership changes must be forwarded, because a node
    /// accepts them only from its own machine and from other members.
    var isRoutedByClient: Bool { isWrite && path.hasPrefix("/kv/") }
}

extension APIResponse {
    /// Whether a write that got this error may have been applied. A proxy can give up before the node does.
    var leavesOutcomeOpen: Bool { rejection.map { $0.outcome == "unknown" } ?? (status >= 500) }

    /// Whether this response to a retry also tells what became of earlier attempts. Only a verdict from the log does:
    /// a proxy, or a node with lower limits, can reject a write that another node has applied.
    func settlesEarlierAttempts(of request: APIRequest) -> Bool {
        guard let rejection else { return status == 200 }
        guard request.isRoutedByClient else { return status < 500 && ![401, 403, 413].contains(status) }
        let verdicts = ["precondition_failed", "lease_not_found", "key_not_found", "conflict"]
        return rejection.replayed == true || verdicts.contains(rejection.code)
    }
}
