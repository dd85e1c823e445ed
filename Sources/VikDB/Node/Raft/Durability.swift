import VikPlatform
import VikWire

/// Holds messages back until what they claim is durable (invariant 1).
///
/// One group of hard state and entries is written at a time. Whatever arrives in the meantime shares the next one, and
/// the messages that depend on a group wait here until it is durable.
struct Durability {
    private struct Group {
        let sequence: UInt64
        /// The tick at which the group was handed to the shell.
        let since: NodeInstant
        /// The last index of the group that is still valid. A later truncation lowers it, so that the completion of an
        /// old write never vouches for what replaced its entries. Invariant: `lastIndex <= emitted` of the log.
        var lastIndex: LogIndex
        let hasHardState: Bool
    }

    /// The group that is being written.
    private var group: Group?
    /// Invariant: `group.sequence < nextSequence`.
    private var nextSequence: UInt64 = 1
    /// Whether term, vote or a commit index worth saving have changed since the last group was handed out.
    private(set) var isHardStateDirty = false
    /// The commit index that was last handed out to be saved. Invariant: `savedCommit <= applicable`.
    private(set) var savedCommit: LogIndex
    /// Messages that may leave now.
    private var outbox: [Outgoing] = []
    /// Messages that wait for a group. Invariant: each waits for the one that is being written, or for the next.
    private var held: [(sequence: UInt64, message: Outgoing)] = []

    init(savedCommit: LogIndex) {
        self.savedCommit = savedCommit
    }

    // MARK: Groups

    var isWriting: Bool { group != nil }

    /// How long the last group took.
    var lastWriteTime: NodeDuration = .zero

    /// The tick at which the write of the current group began; nil if there is none.
    var writingSince: NodeInstant? { group?.since }

    /// Makes the next group save term, vote and commit index.
    mutating func saveHardState() {
        isHardStateDirty = true
    }

    /// The group whose completion makes all current state durable; nil if it already is.
    func sequenceOfEverything(hasUnemittedEntries: Bool) -> UInt64? {
        isHardStateDirty || hasUnemittedEntries ? nextSequence : group?.sequence
    }

    /// Hands out the next group, which ends the log at `lastIndex`.
    mutating func beginGroup(
        _ entries: [Entry], through lastIndex: LogIndex, hardState: HardState, at now: NodeInstant
    ) -> PersistGroup {
        precondition(group == nil, "one group is written at a time")
        let sequence = nextSequence
        nextSequence += 1
        group = Group(sequence: sequence, since: now, lastIndex: lastIndex, hasHardState: isHardStateDirty)
        defer { isHardStateDirty = false }
        if isHardStateDirty { savedCommit = hardState.commit }
        return PersistGroup(sequence: sequence, hardState: isHardStateDirty ? hardState : nil, entries: entries)
    }

    /// The group `sequence` is durable: releases the messages that waited for it.
    ///
    /// - Returns: the last index of the group that is still valid.
    mutating func completeGroup(_ sequence: UInt64, term: Term) -> LogIndex {
        let group = endGroup(sequence)
        release(through: sequence, term: term)
        return group.lastIndex
    }

    /// The hard state of group `sequence` is durable, its entries are not.
    mutating func rejectGroup(_ sequence: UInt64, term: Term) {
        _ = endGroup(sequence)
        // A vote request claims a log that did not become durable, even if it waits for a later group. All other
        // messages claim only term and vote.
        held.removeAll { $0.message.message.isVoteRequest }
        release(through: sequence, term: term)
    }

    private mutating func endGroup(_ sequence: UInt64) -> Group {
        guard let group, group.sequence == sequence else {
            preconditionFailure("groups complete in order, one at a time")
        }
        self.group = nil
        return group
    }

    /// The log drops `index` and everything after it.
    mutating func truncate(from index: LogIndex) {
        guard let last = group?.lastIndex else { return }
        group?.lastIndex = min(last, index - 1)
    }

    /// A snapshot has replaced the log. The write in progress belongs to the old log, so its completion must not mark
    /// any entry as durable. Queued vote requests describe the old log too, and are dropped.
    mutating func replaceLog() {
        group?.lastIndex = 0
        held.removeAll { $0.message.message.isVoteRequest }
    }

    // MARK: Messages

    mutating func send(_ message: Message, to member: MemberID) {
        outbox.append(Outgoing(to: member, message: message))
    }

    /// Sends a message that claims term and vote, once both are durable.
    mutating func sendOnceTermIsDurable(_ message: Message, to member: MemberID) {
        if isHardStateDirty {
            send(message, to: member, onceDurable: nextSequence)
        } else if let group, group.hasHardState {
            send(message, to: member, onceDurable: group.sequence)
        } else {
            send(message, to: member)
        }
    }

    /// Sends a message once the group `sequence` is durable. Only the newest message of each kind to a member is kept,
    /// because it says all that the earlier ones did. Otherwise they would pile up behind a disk that stalls.
    mutating func send(_ message: Message, to member: MemberID, onceDurable sequence: UInt64) {
        held.removeAll { $0.message.to == member && message.supersedes($0.message.message) }
        held.append((sequence, Outgoing(to: member, message: message)))
    }

    mutating func takeMessages() -> [Outgoing] {
        var messages: [Outgoing] = []
        swap(&messages, &outbox)
        return messages
    }

    private mutating func release(through sequence: UInt64, term: Term) {
        guard !held.isEmpty else { return }
        for waiting in held where waiting.sequence <= sequence {
            // Messages of an earlier term are void.
            if waiting.message.message.term >= term { outbox.append(waiting.message) }
        }
        held.removeAll { $0.sequence <= sequence }
    }

    // MARK: Invariants

    /// The first violated invariant, as a formula; nil if all hold.
    func violatedInvariant(emitted: LogIndex, applicable: LogIndex) -> String? {
        let awaited = group?.sequence ?? nextSequence
        return firstViolated([
            ("group.sequence < nextSequence", group.map { $0.sequence < nextSequence } ?? true),
            ("group.lastIndex <= emitted", group?.lastIndex ?? 0 <= emitted),
            ("savedCommit <= applicable", savedCommit <= applicable),
            (
                "held messages wait for this group or the next",
                held.allSatisfy { (awaited...nextSequence) ~= $0.sequence }
            ),
        ])
    }
}

extension Message {
    fileprivate var isVoteRequest: Bool {
        if case .voteRequest = self { true } else { false }
    }

    /// Whether this message, sent later to the same member, makes `other` redundant.
    fileprivate func supersedes(_ other: Message) -> Bool {
        switch (self, other) {
        case (.heartbeatReply, .heartbeatReply): true
        case (.voteRequest(let new), .voteRequest(let old)): new.isPreVote == old.isPreVote
        // A rejection may answer an older request.
        case (.voteReply(let new), .voteReply(let old)):
            new.isPreVote == old.isPreVote && (new.isGranted || !old.isGranted)
        case (.appendReply(let new), .appendReply(let old)):
            switch (new.outcome, old.outcome) {
            case (.matched, .matched), (.rejected, .rejected): true
            case (.matched, .rejected), (.rejected, .matched): false
            }
        case (.snapshotReply(let new), .snapshotReply(let old)):
            switch (new.outcome, old.outcome) {
            case (.wants, .wants), (.installed, .installed), (.rejected, .rejected): true
            default: false
            }
        default: false
        }
    }
}
