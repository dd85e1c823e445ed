import VikWire

/// A well-formed message that no correct member sends, so its sender or another member is broken or hostile. The
/// message is rejected before it changes anything, and the sender's connections are closed. The node keeps running
/// (invariant 29).
package enum PeerViolation: Error, Equatable, Sendable {
    /// The message's term is so high that it would use up the terms left for elections.
    case leapsAhead(to: Term, from: Term)
    /// A leader's message from a member other than the known leader of `term`.
    case secondLeader(term: Term, leader: MemberID)
    /// A leader's entry at this index differs from the committed one.
    case contradictsCommitted(LogIndex, leaderTerm: Term)
    /// A leader replaces an entry that it sent in the same term.
    case takesBack(LogIndex, term: Term)
    /// A follower has entries that this leader never had.
    case acknowledgesUnknown(LogIndex, last: LogIndex)
    /// A follower rejects an append that this leader cannot have sent.
    case rejectsUnknown(LogIndex, last: LogIndex)
    /// A follower confirms a read-index round that has not begun.
    case confirmsUnknown(round: UInt64, newest: UInt64)
    /// A leader's read index is lower than the one that it gave before.
    case readIndexWentBack(from: LogIndex, to: LogIndex)
    /// A snapshot chunk is beyond the receive window.
    case chunkBeyondWindow(sequence: UInt64, takenIn: UInt64)
    /// The receiver of a snapshot requests a chunk that does not exist or has not been produced yet.
    case wantsUnknownChunk(sequence: UInt64, next: UInt64)
    /// The leader replies to a forwarded write with a result that the write cannot have produced.
    case answersOtherwise(UInt64)

    /// The kind of violation without its numbers, so that repetitions can be recognized.
    package enum Cause: Hashable, Sendable, CaseIterable {
        case leapsAhead
        case secondLeader
        case contradictsCommitted
        case takesBack
        case acknowledgesUnknown
        case rejectsUnknown
        case confirmsUnknown
        case readIndexWentBack
        case chunkBeyondWindow
        case wantsUnknownChunk
        case answersOtherwise
    }

    package var cause: Cause {
        switch self {
        case .leapsAhead: .leapsAhead
        case .secondLeader: .secondLeader
        case .contradictsCommitted: .contradictsCommitted
        case .takesBack: .takesBack
        case .acknowledgesUnknown: .acknowledgesUnknown
        case .rejectsUnknown: .rejectsUnknown
        case .confirmsUnknown: .confirmsUnknown
        case .readIndexWentBack: .readIndexWentBack
        case .chunkBeyondWindow: .chunkBeyondWindow
        case .wantsUnknownChunk: .wantsUnknownChunk
        case .answersOtherwise: .answersOtherwise
        }
    }

    /// Whether it proves that somewhere a vote or an acknowledged entry was lost, rather than that one message is
    /// wrong.
    package var isProofOfLoss: Bool {
        switch self {
        case .secondLeader, .contradictsCommitted, .acknowledgesUnknown: true
        case .leapsAhead, .takesBack, .rejectsUnknown, .confirmsUnknown, .readIndexWentBack, .chunkBeyondWindow,
            .wantsUnknownChunk, .answersOtherwise:
            false
        }
    }
}

extension PeerViolation: CustomStringConvertible {
    package var description: String {
        switch self {
        case .leapsAhead(let term, let own):
            "it is in term \(term), this node in \(own): elections cannot explain that gap"
        case .secondLeader(let term, let leader):
            "it leads in term \(term), in which \(leader) was elected: somebody voted twice"
        case .contradictsCommitted(let index, _):
            "it is the leader, but its entry \(index) differs from the one committed here"
        case .takesBack(let index, let term):
            "it replaces entry \(index), which it sent itself in term \(term)"
        case .acknowledgesUnknown(let index, let last):
            "it has entries up to \(index) of this leader's log, which ends with \(last)"
        case .rejectsUnknown(let index, let last):
            "it rejects an append after entry \(index), this leader's log ends with \(last)"
        case .confirmsUnknown(let round, let newest):
            "it confirms read round \(round), the newest one is \(newest)"
        case .readIndexWentBack(let before, let after): "its read index fell from \(before) to \(after)"
        case .chunkBeyondWindow(let sequence, let takenIn):
            "it sends chunk \(sequence) of a snapshot, but only \(takenIn) are written and at most "
                + "\(WireLimits.maxSnapshotWindow) may be in flight"
        case .wantsUnknownChunk(let sequence, let next):
            "it wants chunk \(sequence) of a snapshot, but \(next) comes next"
        case .answersOtherwise(let id): "its response to request \(id) does not match the request type"
        }
    }
}
