import VikPlatform
import VikService
import VikWire

/// Requests that this node has sent to other members on behalf of its clients: for a member's report, or for a change
/// that only the leader can make.
struct PeerRequests {
    private struct Client<Outcome: Sendable> {
        let deadline: NodeInstant
        let caller: Caller<Outcome>
    }

    private struct Report {
        let member: MemberID
        let subject: PeerRequest.Subject
        var clients: [Client<ReportOutcome>]
    }

    /// The maximum number of waiting clients: enough for many web pages that poll every member each second.
    static let limit = 1_024
    private static let lostReport = ReportOutcome.noReport(.notReady("the member is not responding"))
    private static let lostChange = AdminOutcome.unknown(.connectionLost)

    private var reports: [UInt64: Report] = [:]
    private var changes: [UInt64: (member: MemberID, client: Client<AdminOutcome>)] = [:]
    /// Starts at a random number, so that no reply to an earlier process of this node matches.
    private var lastID: UInt64

    init(firstID: UInt64) {
        lastID = firstID
    }

    var hasRoom: Bool { reports.values.reduce(changes.count) { $0 + $1.clients.count } < Self.limit }

    /// For a request for which no client waits.
    mutating func takeID() -> UInt64 {
        lastID &+= 1
        return lastID
    }

    /// Identical requests to a member are coalesced, so that clients cannot overload its loop.
    ///
    /// - Returns: the request to send; nil if an identical one is already pending.
    mutating func add(
        _ subject: PeerRequest.Subject, to member: MemberID, deadline: NodeInstant, _ caller: Caller<ReportOutcome>
    ) -> PeerRequest? {
        let client = Client(deadline: deadline, caller: caller)
        if let same = reports.first(where: { $1.member == member && $1.subject == subject })?.key {
            reports[same]?.clients.append(client)
            return nil
        }
        lastID &+= 1
        reports[lastID] = Report(member: member, subject: subject, clients: [client])
        return PeerRequest(id: lastID, subject)
    }

    /// - Returns: the request to send.
    mutating func add(
        _ change: AdminRequest, to member: MemberID, deadline: NodeInstant, _ caller: Caller<AdminOutcome>
    ) -> PeerRequest {
        lastID &+= 1
        changes[lastID] = (member, Client(deadline: deadline, caller: caller))
        return PeerRequest(id: lastID, .change(change))
    }

    /// Delivers a reply to the waiting clients.
    ///
    /// - Returns: the violation, if no correct member would send this reply to this request.
    mutating func finish(_ reply: PeerReply, from member: MemberID, _ replies: inout ReplyBatch) -> PeerViolation? {
        if reports[reply.id]?.member == member {
            let outcome: ReportOutcome? = if case .text(let text) = reply.outcome { .report(text) } else { nil }
            endReport(reply.id, with: outcome ?? Self.lostReport, &replies)
            return outcome == nil ? .answersOtherwise(reply.id) : nil
        }
        guard changes[reply.id]?.member == member else { return nil }
        let outcome: AdminOutcome? =
            switch reply.outcome {
            case .changed(let index): .changed(index: index)
            case .notChanged(let rejection): .notChanged(rejection)
            case .unknown: .unknown(.leadershipLost)
            case .text, .checkReport: nil
            }
        endChange(reply.id, with: outcome ?? Self.lostChange, &replies)
        return outcome == nil ? .answersOtherwise(reply.id) : nil
    }

    /// - Parameter member: the member whose connection broke; nil for all.
    mutating func abandon(at member: MemberID?, _ replies: inout ReplyBatch) {
        for (id, report) in reports where report.member == member ?? report.member {
            endReport(id, with: Self.lostReport, &replies)
        }
        for (id, change) in changes where change.member == member ?? change.member {
            endChange(id, with: Self.lostChange, &replies)
        }
    }

    mutating func expire(at now: NodeInstant, _ replies: inout ReplyBatch) {
        for (id, report) in reports {
            let late = report.clients.prefix { $0.deadline <= now }
            for client in late { replies.append(Self.lostReport, to: client.caller) }
            if late.count == report.clients.count {
                reports[id] = nil
            } else {
                reports[id]?.clients.removeFirst(late.count)
            }
        }
        for (id, change) in changes where change.client.deadline <= now {
            endChange(id, with: Self.lostChange, &replies)
        }
    }

    private mutating func endReport(_ id: UInt64, with outcome: ReportOutcome, _ replies: inout ReplyBatch) {
        for client in reports.removeValue(forKey: id)?.clients ?? [] { replies.append(outcome, to: client.caller) }
    }

    private mutating func endChange(_ id: UInt64, with outcome: AdminOutcome, _ replies: inout ReplyBatch) {
        if let change = changes.removeValue(forKey: id) { replies.append(outcome, to: change.client.caller) }
    }
}
