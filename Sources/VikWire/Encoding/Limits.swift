/// Limits of the replication protocol and of log entries.
///
/// Every length read from a peer or a disk is checked against one of these before anything is allocated for it.
package enum WireLimits {
    /// Maximum size of a key, in bytes (4 KiB).
    package static let maxKeyBytes = 4_096
    /// Maximum size of a value, in bytes (1 MiB).
    package static let maxValueBytes = 1 << 20
    /// Maximum number of operations in a command, and so of pairs in a batch.
    package static let maxOperationsPerCommand = 1_000
    /// Maximum total size of the keys and values in a command, in bytes (8 MiB).
    package static let maxCommandPayloadBytes = 8 << 20
    /// Maximum size of an entry's payload, in bytes: a full command with the headers of its operations.
    package static let maxEntryPayloadBytes =
        maxCommandPayloadBytes + maxOperationsPerCommand * Command.operationHeaderBytes + Command.headerBytes
    /// Maximum total size of the values that a client reads along with a transaction, in bytes.
    package static let maxTransactionReadBytes = 4 << 20
    /// Maximum number of entries in an AppendRequest.
    package static let maxEntriesPerAppend = 4_096
    /// Maximum size of a frame's body, in bytes: an AppendRequest with the largest entry and 1 MiB of others.
    package static let maxFrameBodyBytes = maxEntryPayloadBytes + Entry.headerBytes + (1 << 20) + 256
    /// Target for the records in a chunk of a snapshot, in bytes before compression.
    package static let targetSnapshotChunkBytes = 256 << 10
    /// Maximum size of the records in a chunk, in bytes: the target, and the largest record that may exceed it.
    package static let maxSnapshotChunkBytes = 2 << 20
    /// Maximum size of a JoinReply's body, in bytes, with room for the largest configuration.
    package static let maxJoinReplyBodyBytes = 8_192
    package static let maxAddressReplyBodyBytes: Int = 16_384
    /// Maximum size of a Hello's body, in bytes, in this and every later version.
    package static let maxHelloBodyBytes = 1_024
    /// Highest term accepted from a peer or a file: far above any real one, and far enough below 2^64 that arithmetic
    /// on it cannot overflow.
    package static let maxTerm = Term(rawValue: 1 << 62)
    /// Elections never take a cluster beyond this term: at a thousand per second that would take 70 million years.
    package static let maxElectedTerm = Term(rawValue: 1 << 61)
    /// Beyond ``maxElectedTerm``, how far a message's term may be ahead of the node's own. This keeps the remaining
    /// terms from being exhausted.
    package static let maxTermLeap: UInt64 = 1 << 24
    /// Highest log index accepted from a peer or a file, for the same reason as ``maxTerm``.
    package static let maxIndex = LogIndex(rawValue: 1 << 62)
    /// A cluster that begins with old data skips at least this many indexes.
    package static let minRestoreLeap: Int = 1 << 19
    /// Its log begins beyond this index.
    package static let minRestoredIndex = LogIndex(rawValue: 1 << 32)
    /// Highest read-index round accepted from a peer, for the same reason.
    package static let maxRound: UInt64 = 1 << 62
    /// Maximum number of snapshot chunks in flight: sent, but not yet accepted.
    package static let maxSnapshotWindow = 32
    /// Maximum number of chunks in a snapshot: more than any disk holds, and low enough to avoid overflow.
    package static let maxSnapshotChunks: UInt64 = 1 << 48
    /// Maximum total size of a snapshot's records, in bytes, for the same reason. It bounds their number, too.
    package static let maxSnapshotBytes: UInt64 = 1 << 56
    /// Maximum number of members of a cluster.
    package static let maxMembers = 15
    /// Maximum length of a `-node-id`, in UTF-8 bytes.
    package static let maxNodeNameBytes = 128
    /// Maximum length of a `host:port`, in UTF-8 bytes.
    package static let maxAddressBytes = 300
}
