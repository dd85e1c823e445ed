import NIOCore
import VikDB

/// Totals since the nodes started.
struct SystemCounters: Sendable {
    var leader: Int
    /// Groups of entries that the leader made durable with one fdatasync each, and the entries in them.
    var leaderGroups: Int
    var leaderEntries: Int
    var leaderStages: [Stage: StageTotal]
    /// Bytes that all nodes sent to each other.
    var wireBytes: UInt64
    /// User and system time of the nodes; nil if they share the clients' process.
    var nodeTime: TimeAmount?
}
