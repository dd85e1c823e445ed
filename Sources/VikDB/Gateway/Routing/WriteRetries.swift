import NIOCore
import VikPlatform
import VikService
import VikWire

/// Decides when the gateway itself sends a write again, after the leader has changed. Bound to the request's loop.
final class WriteRetries {
    /// One more attempt.
    struct Retry {
        let proposal: Proposal
        let pause: TimeAmount
        /// The tick of the first attempt, whose deadline applies.
        let firstSentAt: GatewayInstant
    }

    private static let maxRetries = 5
    private static let firstPause = TimeAmount.milliseconds(50)

    /// Replaced if its token is checked again.
    var proposal: Proposal
    private let firstSentAt: GatewayInstant
    private var retries = 0
    /// Why the outcome of an earlier attempt is unknown. That attempt may still take effect, so from then on no
    /// rejection may be reported as `not_applied`.
    private(set) var lost: UnknownReason?

    init(_ proposal: Proposal, at now: GatewayInstant) {
        self.proposal = proposal
        firstSentAt = now
    }

    /// Retries if that is safe and may help.
    ///
    /// - Parameter schedule: returns false if there is no time or room for the retry.
    /// - Returns: whether a retry is scheduled.
    func retry(after outcome: WriteOutcome, _ schedule: (Retry) -> Bool) -> Bool {
        let isWorthwhile =
            switch outcome {
            case .notApplied(.notLeader): proposal.mayBeForwarded
            // Only renewals and writes with an idempotency key.
            case .unknown(.leadershipLost), .unknown(.connectionLost): proposal.mayBeResent
            case .notApplied, .unknown, .written: false
            }
        guard isWorthwhile, retries < Self.maxRetries else { return false }
        // The pause doubles with each retry.
        let pause = Self.firstPause * (1 << retries)
        retries += 1
        let isScheduled = schedule(Retry(proposal: proposal, pause: pause, firstSentAt: firstSentAt))
        guard isScheduled else { return false }
        if case .unknown(let reason) = outcome { lost = reason }
        return true
    }

    /// Checks the result of the write.
    ///
    /// - Throws: a 422 if it is a replay that this request cannot have produced. Without fingerprints, the cluster can
    ///   mistake one request for another.
    func accept(_ decision: Decision) throws(HTTPFailure) {
        if decision.firstRun != 0, case .transaction(let transaction) = proposal.outline, !decision.fits(transaction) {
            throw .idempotencyKeyReused
        }
        // The result is stored now, so an earlier attempt that is still on its way can only replay it.
        if !decision.outcome.rejectsKey { lost = nil }
    }
}
