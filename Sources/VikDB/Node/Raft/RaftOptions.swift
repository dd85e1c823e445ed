import NIOCore
import VikPlatform
import VikWire

/// Timing, windows and limits of one RaftCore.
package struct RaftOptions: Sendable {
    /// Election timeouts. A follower stands for election after a random time in this range without hearing
    /// from a leader. A leader steps down if it has not heard from a majority within the lower bound.
    package var electionTimeouts: ClosedRange<NodeDuration> = .milliseconds(300) ... .milliseconds(600)
    package var heartbeatInterval: NodeDuration = .milliseconds(50)
    /// How long the store on record must be silent before a previously used store may replace it: 100 times the
    /// longest election timeout. A machine restarts faster than that, so its old store cannot replace it in the
    /// meantime. A longer timeout would delay the return of a disk that was missing at one start, and the cluster is
    /// without that member until the disk is recorded.
    package var usedStoreTimeout: NodeDuration = .minutes(1)
    /// The window of one follower: how many appends, and bytes of entries, are sent ahead of its acknowledgements.
    package var maxInflightAppends = 256
    package var maxInflightBytes = 16 << 20
    /// The maximum bytes of entries per append. A larger entry is sent on its own. Frames have room for 1 MiB.
    package var appendBytes = 256 << 10
    /// Proposals are rejected while at least this many bytes wait to be committed.
    package var maxUncommittedBytes = 64 << 20
    /// How many entries a learner may lack and still become a voter.
    package var maxPromotionLag: UInt64 = 1_024
    /// How much memory durable and committed entries may keep, for followers that are a little behind.
    package var entryCacheBytes = 32 << 20

    package init() {}
}
