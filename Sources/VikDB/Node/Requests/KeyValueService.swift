import NIOCore
import VikWire

/// The node as its clients see it: the facade between the gateway (or a benchmark) and the node's loop.
///
/// Calls may come from any thread and return at once. Each gets one reply. Replies come in batches, so that a busy node
/// wakes a sink once for many.
package protocol KeyValueService: AnyObject, Sendable {
    /// Proposes an encoded `Command` or `Transaction`. The node never retries it.
    func write(_ proposal: Proposal, for caller: Caller)
    /// Runs a query.
    func read(_ query: Query, _ options: ReadOptions, for caller: Caller)
    /// Changes the membership or the leader for an operator. If `passesOn`, a follower forwards the request.
    func administer(_ request: AdminRequest, passesOn: Bool, for caller: Caller)
    /// Requests the status or metrics of another member, identified by its `-node-id`.
    func ask(_ subject: MemberQuestion.Subject, of nodeName: String, for caller: Caller)
    /// Submits this thread's requests immediately. Otherwise an event loop's requests wait until the end of its turn.
    func handOver()
    /// Records that `count` write responses reached their connections `nanoseconds` after the node replied.
    func observeAnswers(_ count: Int, nanoseconds: UInt64)
    /// Adjusts the number of watchers by `change`.
    func observeWatchers(_ change: Int)
    /// Records that a watcher was disconnected because it stopped reading.
    func observeLostWatcher()
    /// What the node last published about itself; a copy, taken under a short lock.
    var status: NodeStatus { get }
    var counters: NodeCounters { get }
    var metrics: NodeMetrics { get }
}

extension KeyValueService {
    package func handOver() {}
    package func observeWatchers(_ change: Int) {}
    package func observeLostWatcher() {}
}

/// Receives replies in batches, on the node's threads. A sink must return quickly, so it hands them to its own loop.
package protocol ReplySink: AnyObject, Sendable {
    func deliver(_ replies: [Reply])
}

/// The recipient of a reply: a sink, and the token that identifies the request to that sink.
package struct Caller: Sendable {
    package let token: UInt64
    package let sink: any ReplySink

    package init(_ sink: any ReplySink, token: UInt64) {
        self.token = token
        self.sink = sink
    }

    /// Replies at once, not in a ``ReplyBatch``.
    package func deliver(_ outcome: Reply.Outcome) {
        sink.deliver([Reply(token: token, outcome: outcome)])
    }
}

package struct Reply: Sendable {
    package var token: UInt64
    package var outcome: Outcome
    /// Set for a write that took longer than ``NodeOptions/slowNanoseconds``.
    package var stages: WriteStages?

    package enum Outcome: Sendable {
        /// Durable on a majority and applied. `version` is the entry's index.
        case written(version: LogIndex, result: CommandResult)
        /// The write was definitely not applied, so it is safe to retry.
        case notApplied(Refusal)
        /// The write may or may not take effect, now or later.
        case unknown(UnknownReason)
        /// The query's result at the applied index `index`.
        case answered(QueryResult, index: LogIndex)
        /// The query was not answered.
        case notAnswered(Refusal)
        /// The change is committed, with the entry at `index`; or another node leads now.
        case administered(index: LogIndex)
        /// Nothing was changed, or the member that was asked did not answer.
        case notAdministered(AdminRefusal)
        /// Another member's status or metrics.
        case told(ByteBuffer)
    }

    package init(token: UInt64, outcome: Outcome, stages: WriteStages? = nil) {
        self.token = token
        self.outcome = outcome
        self.stages = stages
    }
}

/// Why a request was refused before it had any effect.
package enum Refusal: Equatable, Sendable {
    /// This node does not lead. `leader`: the leader's API address, if one is known.
    case notLeader(leader: APIAddress?)
    /// The cluster is not at the level that a transaction needs, because a member does not support it yet.
    case notEnabled
    /// The node has released the view from which the earlier pages of a range were read.
    case gone
    /// The node has reached its limit of pinned views, or has no room for another one now.
    case tooManyPins
    /// The node serves one backup at a time.
    case backupUnderWay
    /// The queue of proposals is full; try again later.
    case overloaded
    /// Flushes and merges are so far behind that the write would wait too long; try again later.
    case engineBehind
    /// No majority is responding, so neither writes nor linearizable reads are possible.
    case noQuorum
    /// The read timed out while the engine was behind its read index. Only reads get this.
    case behind
    /// The node is joining, recovering or stopping.
    case notReady(String)
    /// The disk is full.
    case diskFull
    /// A file is damaged or a disk failed. The message says which.
    case failed(String)
}

package enum UnknownReason: Equatable, Sendable {
    /// This node lost leadership before the entry was committed.
    case leadershipLost
    /// The request timed out.
    case timedOut
    /// The node stopped before the outcome was known.
    case stopping
    /// The node forwarded the write to the leader and then lost the connection.
    case connectionLost
}

/// How fresh the state must be to serve a read.
package struct ReadOptions: Equatable, Sendable {
    package var consistency: ReadConsistency
    /// The node waits until it has applied this index.
    package var minIndex: LogIndex

    package init(_ consistency: ReadConsistency, minIndex: LogIndex = 0) {
        self.consistency = consistency
        self.minIndex = minIndex
    }

    package static let linearizable = ReadOptions(.linearizable)
    package static let stale = ReadOptions(.stale)
}

package enum ReadConsistency: String, Sendable, CaseIterable {
    case linearizable
    case stale
}

/// Collects the replies of one loop iteration, so that each sink is woken only once.
struct ReplyBatch {
    private var batches: [(sink: any ReplySink, replies: [Reply])] = []

    mutating func append(
        _ outcome: Reply.Outcome, stages: WriteStages? = nil, to caller: Caller
    ) {
        let reply = Reply(token: caller.token, outcome: outcome, stages: stages)
        // There are only a few sinks: one per gateway event loop, plus those of members that forwarded requests.
        for index in batches.indices where batches[index].sink === caller.sink {
            batches[index].replies.append(reply)
            return
        }
        batches.append((caller.sink, [reply]))
    }

    mutating func deliver() {
        guard !batches.isEmpty else { return }
        for batch in batches { batch.sink.deliver(batch.replies) }
        batches.removeAll(keepingCapacity: true)
    }
}
