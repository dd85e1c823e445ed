import VikWire

/// Pending questions that this node has sent to other members on behalf of its clients.
///
/// Identical questions to a member are coalesced, so that clients cannot overload its loop.
struct MemberQuestions {
    private struct Client {
        let deadline: UInt64
        let caller: Caller
    }

    private struct Waiting {
        let member: MemberID
        let subject: MemberQuestion.Subject
        var clients: [Client]

        var isChange: Bool { if case .change = subject { true } else { false } }
        /// The outcome that a client gets if the member does not respond.
        var lost: Reply.Outcome {
            isChange ? .unknown(.connectionLost) : .notAdministered(.notReady("the member is not responding"))
        }
    }

    /// The maximum number of waiting clients: enough for many web pages that poll every member each second.
    static let limit = 1_024

    private var waiting: [UInt64: Waiting] = [:]
    private var clientCount = 0
    /// Starts at a random number, so that no answer to an earlier process of this node matches.
    private var lastID: UInt64

    init(firstID: UInt64) {
        lastID = firstID
    }

    var hasRoom: Bool { clientCount < Self.limit }

    /// - Returns: the question to send; nil if an identical one is already pending.
    mutating func add(
        _ subject: MemberQuestion.Subject, to member: MemberID, deadline: UInt64, _ caller: Caller
    ) -> MemberQuestion? {
        let client = Client(deadline: deadline, caller: caller)
        clientCount += 1
        let same = waiting.first { !$1.isChange && $1.member == member && $1.subject == subject }
        if let same {
            waiting[same.key]?.clients.append(client)
            return nil
        }
        lastID &+= 1
        waiting[lastID] = Waiting(member: member, subject: subject, clients: [client])
        return MemberQuestion(id: lastID, subject)
    }

    /// Delivers a response to the waiting clients.
    ///
    /// - Returns: the violation, if no correct member would send this response to this question.
    mutating func finish(
        _ answer: MemberAnswer, from member: MemberID, _ replies: inout ReplyBatch
    ) -> PeerViolation? {
        guard let question = waiting[answer.id], question.member == member else { return nil }
        let isText = if case .text = answer.outcome { true } else { false }
        guard isText != question.isChange else {
            end(answer.id, with: question.lost, &replies)
            return .answersOtherwise(answer.id)
        }
        let outcome: Reply.Outcome =
            switch answer.outcome {
            case .text(let text): .told(text)
            case .changed(let index): .administered(index: index)
            case .notChanged(let refusal): .notAdministered(refusal)
            case .unknown: .unknown(.leadershipLost)
            }
        end(answer.id, with: outcome, &replies)
        return nil
    }

    /// The connection to `member` broke.
    mutating func abandon(at member: MemberID, _ replies: inout ReplyBatch) {
        for (id, question) in waiting where question.member == member { end(id, with: question.lost, &replies) }
    }

    mutating func abandonAll(_ replies: inout ReplyBatch) {
        for (id, question) in waiting { end(id, with: question.lost, &replies) }
    }

    mutating func expire(at now: UInt64, _ replies: inout ReplyBatch) {
        guard !waiting.isEmpty else { return }
        for (id, question) in waiting {
            let late = question.clients.prefix { $0.deadline <= now }
            guard !late.isEmpty else { continue }
            for client in late { replies.append(question.lost, to: client.caller) }
            clientCount -= late.count
            waiting[id]?.clients.removeFirst(late.count)
            if late.count == question.clients.count { waiting[id] = nil }
        }
    }

    private mutating func end(_ id: UInt64, with outcome: Reply.Outcome, _ replies: inout ReplyBatch) {
        guard let question = waiting.removeValue(forKey: id) else { return }
        for client in question.clients { replies.append(outcome, to: client.caller) }
        clientCount -= question.clients.count
    }
}
