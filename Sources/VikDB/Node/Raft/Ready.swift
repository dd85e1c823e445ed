import VikWire

/// The work that RaftCore hands to the shell after a batch of inputs. Any part may be empty.
package struct Ready: Sendable {
    /// To be written and synced; the shell answers with ``RaftCore/persisted(_:)``. At most one is in progress at a
    /// time, so everything that arrives in the meantime shares the next sync.
    package var persist: PersistGroup?
    /// Messages to send now. Those that depend on a sync have already been held back until its `persisted` call.
    package var messages: [Outgoing] = []
    /// Entries that a slow follower needs and the cache no longer has; answered with ``RaftCore/fetched(_:for:)``.
    package var fetches: [FetchRequest] = []
    /// The newest confirmed ``RaftCore/requestReadIndex(_:)``.
    package var confirmedRead: ConfirmedRead?
    /// Members that need entries which this log no longer has; answered with
    /// ``RaftCore/snapshotEnded(for:installed:)``.
    package var snapshotsNeeded: [MemberID] = []
    /// Members whose store has lost data, or holds data that a majority has lost, as this leader has just found out.
    package var verdicts: [(member: MemberID, finding: StoreVerdict.Finding)] = []
    /// This node has just lost leadership, so the outcome of its uncommitted proposals is unknown.
    package var lostLeadership = false
}

package struct PersistGroup: Sendable {
    /// Increases with each group of this process.
    package let sequence: UInt64
    /// Nil if it need not be saved.
    package let hardState: HardState?
    /// Consecutive entries. If they overlap the log, they replace everything from their first index on.
    package let entries: [Entry]
}

package struct Outgoing: Sendable {
    package let to: MemberID
    package let message: Message
}

package struct FetchRequest: Sendable {
    package let member: MemberID
    package let from: LogIndex
    package let through: LogIndex
    package let maxBytes: Int
}

package struct ConfirmedRead: Sendable {
    package let context: UInt64
    /// Once this index is applied, the reads of this and all earlier contexts see every write acknowledged before they
    /// began.
    package let index: LogIndex
}
