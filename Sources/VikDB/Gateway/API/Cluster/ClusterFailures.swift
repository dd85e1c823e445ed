import VikService
import VikWire

extension HTTPFailure {
    static func stateHashForbidden(_ access: AdminAccess, knowsLeader: Bool) -> HTTPFailure {
        HTTPFailure(
            .forbidden,
            access == .nobody
                ? "the state is hashed at the node's -admin-addr, not here"
                : "only callers on the node's own machine, or at its -admin-addr, may request the state hash")
    }

    static func backupForbidden(_ access: AdminAccess, knowsLeader: Bool) -> HTTPFailure {
        HTTPFailure(
            .forbidden,
            access == .nobody
                ? "backups are read at the node's -admin-addr, not here"
                : "only callers on the node's own machine, or at its -admin-addr, may read a backup")
    }

    static func archiveForbidden(_ access: AdminAccess, knowsLeader: Bool) -> HTTPFailure {
        HTTPFailure(
            .forbidden,
            access == .nobody
                ? "the archive's status is changed at the node's -admin-addr, not here"
                : "only callers on the node's own machine, or at its -admin-addr, may change the archive's status")
    }

    static func forgettingForbidden(_ access: AdminAccess, knowsLeader: Bool) -> HTTPFailure {
        HTTPFailure(
            .forbidden,
            access == .nobody
                ? "history is removed at the node's -admin-addr, not here"
                : "only admins, and callers on the node's own machine or at its -admin-addr, may remove history")
    }

    static func maintenanceForbidden(_ access: AdminAccess, knowsLeader: Bool) -> HTTPFailure {
        HTTPFailure(
            .forbidden,
            access == .nobody
                ? "tables are merged at the node's -admin-addr, not here"
                : "only callers on the node's own machine, or at its -admin-addr, may merge tables")
    }

    static func checkForbidden(_ access: AdminAccess, knowsLeader: Bool) -> HTTPFailure {
        HTTPFailure(
            .forbidden,
            access == .nobody
                ? "checks are started at the node's -admin-addr, not here"
                : "only admins, and callers on the node's own machine or at its -admin-addr, may start a check")
    }

    static func tokensForbidden(_ access: AdminAccess, knowsLeader: Bool) -> HTTPFailure {
        HTTPFailure(
            .forbidden,
            access == .nobody
                ? "tokens are managed at the node's -admin-addr, not here"
                : "until tokens are enforced, they are managed from a node's own machine, at its -admin-addr, or with "
                    + "an admin or root token")
    }

    static func adminForbidden(_ access: AdminAccess, knowsLeader: Bool) -> HTTPFailure {
        var message =
            access == .nobody
            ? "members and leader are changed at a node's -admin-addr, not here"
            : "members and leader are changed by a caller on a node's own machine, or at its -admin-addr"
        if !knowsLeader { message += "; this node knows no leader at the moment, and without one nothing is changed" }
        return HTTPFailure(.forbidden, message)
    }

    static func admin(
        rejected rejection: AdminRejection, at access: AdminAccess, redirect: (_ leader: APIAddress?) -> HTTPFailure
    ) -> HTTPFailure {
        switch rejection {
        case .notLeader(let leader?) where access == .everyone:
            // Nodes announce where they serve clients, not their -admin-addr.
            return HTTPFailure(
                .leaderUnreachable,
                "not the leader, which serves clients at \(leader.authority): ask it at its -admin-addr")
        case .notLeader(let leader):
            var failure = redirect(leader)
            failure.outcome = nil
            return failure
        case .noSuchMember(let nodeName): return HTTPFailure(.memberNotFound, "no member is named \(nodeName)")
        case .busy(let why): return .tryAgain(.busy, why)
        case .impossible(let why): return HTTPFailure(.conflict, why)
        case .notReady(let why): return .tryAgain(.notReady, "the node is not ready: \(why)")
        }
    }

    /// The response when another member did not report its status or metrics.
    static func silentMember(_ rejection: AdminRejection) -> HTTPFailure {
        switch rejection {
        case .noSuchMember(let nodeName): HTTPFailure(.memberNotFound, "no member is named \(nodeName)")
        case .notReady(let why), .busy(let why), .impossible(let why): HTTPFailure(.notReady, why)
        case .notLeader: HTTPFailure(.notReady, "the member is not responding")
        }
    }

    static func admin(unknown reason: UnknownReason) -> HTTPFailure {
        var failure = HTTPFailure.write(unknown: reason)
        failure.message = "the change has not been committed yet; it may still take effect: see /cluster/members"
        return failure
    }
}
