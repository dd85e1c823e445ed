import VikWire

/// Shorthands for building messages.
extension Message {
    package static func append(
        term: Term, after previous: (index: LogIndex, term: Term), _ terms: [Term] = [], commit: LogIndex = 0
    ) -> Message {
        let entries = terms.enumerated().map { offset, term in
            Entry(index: previous.index + 1 + offset, term: term, kind: .noOp)
        }
        return .append(
            AppendRequest(
                term: term, previousIndex: previous.index, previousTerm: previous.term, commit: commit,
                entries: entries))
    }

    package static func heartbeat(_ term: Term, commit: LogIndex = 0, round: UInt64 = 0) -> Message {
        .heartbeat(Heartbeat(term: term, commit: commit, round: round))
    }

    package static func voteRequest(_ term: Term, last: (index: LogIndex, term: Term), isPreVote: Bool = false)
        -> Message
    {
        .voteRequest(VoteRequest(term: term, isPreVote: isPreVote, lastIndex: last.index, lastTerm: last.term))
    }

    package static func matched(_ index: LogIndex, term: Term) -> Message {
        .appendReply(AppendReply(term: term, outcome: .matched(index)))
    }

    package static func vote(_ term: Term, granted: Bool, isPreVote: Bool = false) -> Message {
        .voteReply(VoteReply(term: term, isPreVote: isPreVote, isGranted: granted))
    }

    package static func timeoutNow(_ term: Term) -> Message { .timeoutNow(TimeoutNow(term: term)) }

    package var asAppend: AppendRequest? { if case .append(let request) = self { request } else { nil } }
    package var asHeartbeat: Heartbeat? { if case .heartbeat(let heartbeat) = self { heartbeat } else { nil } }
    package var asVoteRequest: VoteRequest? { if case .voteRequest(let request) = self { request } else { nil } }
}
