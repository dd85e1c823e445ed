import VikWire

/// Tracks whether this node has applied everything that was committed when it began to follow its leader. Until then it
/// is not ready.
///
/// Heartbeats do not show that. Their commit index never exceeds what the follower is known to hold, so a node that
/// waits for a snapshot would look complete. Instead, the node requests a read index, as for a client's read: at once
/// after a change of leader, and then regularly, to notice if it falls behind later.
struct CatchingUp {
    private var leader: MemberID?
    /// The highest index that this leader has confirmed.
    private(set) var confirmed: LogIndex?
    private(set) var isComplete = false
    /// Whether to request a read index even if no client waits for one.
    var needsReadIndex = false

    mutating func follow(_ leader: MemberID?) {
        guard leader != self.leader else { return }
        self = CatchingUp(leader: leader, needsReadIndex: leader != nil)
    }

    /// Once a leader has committed an entry of its own term, it knows of everything that was committed before
    /// (dissertation §6.4).
    mutating func lead(committed: LogIndex, inOwnTerm: Bool) {
        needsReadIndex = false
        if inOwnTerm { confirm(committed) }
    }

    mutating func confirm(_ index: LogIndex) {
        confirmed = max(confirmed ?? 0, index)
    }

    mutating func noteApplied(_ applied: LogIndex) {
        if !isComplete, let confirmed { isComplete = applied >= confirmed }
    }
}
