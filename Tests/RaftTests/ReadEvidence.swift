import VikNode
import VikWire

/// Checks why a leader gives out a read index: a majority must have shown that they were in its term after the read
/// began (invariant 5). A leader that skips this serves a stale read only if it was deposed just then, which random
/// faults rarely arrange.
struct ReadEvidence {
    private struct Read: Hashable {
        let member: Int
        let context: UInt64
    }

    private let quorum: Int
    /// The number of reads begun so far, which serves as a clock.
    private(set) var now = 0
    private var starts: [Read: Int] = [:]
    /// For the leader of each term, when each member sent the newest message that it has received in that term.
    private var newest: [Term: [Int: Int]] = [:]

    init(voters: Int) {
        quorum = voters / 2 + 1
    }

    mutating func beginRead(at member: Int, context: UInt64) {
        now += 1
        starts[Read(member: member, context: context)] = now
    }

    mutating func note(_ message: Message, from member: Int, store: StoreID, sentAt: Int, to receiver: RaftCore) {
        guard receiver.isLeader, message.term == receiver.term,
            let sender = receiver.configuration?.member(Names.member(member + 1)), sender.store == store,
            sender.role == .voter
        else { return }
        newest[message.term, default: [:]][member] = max(newest[message.term]?[member] ?? 0, sentAt)
    }

    func checkConfirmation(of context: UInt64, at member: Int, in term: Term) throws(RaftInvariants.Violation) {
        let start = starts[Read(member: member, context: context)] ?? .max
        let witnesses = 1 + newest[term, default: [:]].count { $0.value >= start }
        guard witnesses < quorum else { return }
        throw RaftInvariants.Violation(
            text: "the leader of term \(term) confirms a read of member \(member + 1) with \(witnesses) witnesses")
    }
}
