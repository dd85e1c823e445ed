import Logging
import NIOCore
import VikPlatform
import VikService
import VikWire

/// Counts one event loop's denials, and logs a limited number of them and each use of the root token. Bound to that
/// loop.
final class AccessLog {
    /// Logged reasons are cut to this length, because a 403 lists all of a token's rights.
    static let maxReasonCharacters = 300

    private let service: any KeyValueService
    private let logger: Logger
    private var warnings = LineQuota(perSubject: 1, total: 20)
    private var auditLines = LineQuota(perSubject: 10, total: 600)
    /// Whether the warning about plain HTTP is still to come.
    private var warnsOfPlainHTTP: Bool

    init(service: any KeyValueService, isSecure: Bool, logger: Logger) {
        self.service = service
        self.logger = logger
        warnsOfPlainHTTP = !isSecure
    }

    /// Called once for each request with a valid token.
    func noteUse(of requester: Requester, route: String, from address: SocketAddress?) {
        requester.usage?.noteUse()
        if warnsOfPlainHTTP {
            warnsOfPlainHTTP = false
            logger.warning("tokens arrive over plain HTTP, where the network can read them; set -tls-cert-file")
        }
        guard requester.isRoot else { return }
        logger.notice("a request used the root token", metadata: Self.metadata(requester, route, address))
    }

    /// - Parameter isRejected: false if the request is served, because tokens are only observed.
    func note(
        _ failure: HTTPFailure, isRejected: Bool, of requester: Requester, route: String, from address: SocketAddress?,
        at now: GatewayInstant
    ) {
        service.gatewayMetrics.observe(
            failure.code == .unauthorized ? .unauthorized : .forbidden, isRejected: isRejected)
        let subject = "\(address?.ipAddress ?? "") \(requester.label) \(route)"
        guard let omitted = warnings.admit(subject, at: now) else { return }
        var metadata = Self.metadata(requester, route, address)
        metadata["reason"] = "\(failure.message.prefix(Self.maxReasonCharacters))"
        if omitted > 0 { metadata["omitted"] = "\(omitted)" }
        logger.warning(
            isRejected ? "denied a request" : "would deny a request if tokens were enforced", metadata: metadata)
    }

    /// - Returns: nil if the audit log has no room for this line; otherwise how many it has omitted since the last.
    func admitAuditLine(of requester: Requester, from address: String, at now: GatewayInstant) -> Int? {
        auditLines.admit("\(address) \(requester.label)", at: now)
    }

    private static func metadata(_ requester: Requester, _ route: String, _ address: SocketAddress?) -> Logger.Metadata
    {
        var metadata: Logger.Metadata = ["route": "\(route)", "address": "\(address?.ipAddress ?? "unknown")"]
        metadata["token"] = requester.token.map { "\($0.name)" }
        metadata["claimed_token"] = requester.claimedName.map { "\($0)" }
        return metadata
    }
}

/// Limits the lines of a log per minute, in total and for each subject, so that one client cannot hide the others.
private struct LineQuota {
    private static let period: GatewayDuration = .minutes(1)

    private let perSubject: Int
    private let total: Int
    private var periodEnd: GatewayInstant = .start
    private var counts: [String: Int] = [:]
    private var admitted = 0
    private var omitted = 0

    init(perSubject: Int, total: Int) {
        self.perSubject = perSubject
        self.total = total
    }

    /// - Returns: nil if the line must be omitted; otherwise how many were since the last one.
    mutating func admit(_ subject: String, at now: GatewayInstant) -> Int? {
        if now >= periodEnd {
            periodEnd = now + Self.period
            counts = [:]
            admitted = 0
        }
        guard admitted < total, counts[subject, default: 0] < perSubject else {
            omitted += 1
            return nil
        }
        counts[subject, default: 0] += 1
        admitted += 1
        return exchange(&omitted, with: 0)
    }
}
