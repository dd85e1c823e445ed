import NIOCore
import VikPlatform
import VikWire

/// A member, as the status shows it.
package struct MemberStatus: Equatable, Sendable {
    package var id: MemberID
    package var nodeName: String
    package var address: String
    /// As the member announced it; nil before the first handshake with it.
    package var apiAddress: APIAddress?
    package var role: MemberRole
    package var isLeader: Bool
    /// Known only to the leader, for its peers: how far the member's log matches, how many entries it lacks, and how
    /// long it has been silent, counting from this leader's election at the earliest.
    package var match: LogIndex?
    package var lag: UInt64?
    package var silence: NodeDuration?
    /// The time since this leader last heard from the member; nil if it never has.
    package var sinceLastContact: NodeDuration?
    /// The progress of the snapshot that is being sent to it, in percent; nil if there is none.
    package var snapshotPercent: Int?

    package init(
        id: MemberID, nodeName: String, address: String, apiAddress: APIAddress?, role: MemberRole, isLeader: Bool,
        match: LogIndex? = nil, lag: UInt64? = nil, silence: NodeDuration? = nil,
        sinceLastContact: NodeDuration? = nil, snapshotPercent: Int? = nil
    ) {
        self.id = id
        self.nodeName = nodeName
        self.address = address
        self.apiAddress = apiAddress
        self.role = role
        self.isLeader = isLeader
        self.match = match
        self.lag = lag
        self.silence = silence
        self.sinceLastContact = sinceLastContact
        self.snapshotPercent = snapshotPercent
    }
}

/// The age of a status, and what may be reported from an old one. A loop that hangs leaves the status that it published
/// last, which may no longer be true (invariant 36).
extension NodeStatus {
    /// Past this age the node names no leader, redirects nobody and is not ready.
    package static let maxAge: TimeAmount = .seconds(2)
    /// Past this age `/livez` fails, because the loop is unlikely to recover.
    package static let maxSilence: TimeAmount = .seconds(5)

    /// The time since the node's loop last ticked, in whole milliseconds; zero if no loop drives the node.
    package var age: TimeAmount {
        guard let tickedAt else { return .zero }
        return .milliseconds(MonotonicClock.now.duration(since: tickedAt).wholeMilliseconds)
    }

    package var isStale: Bool { age > Self.maxAge }

    /// A sentence that says how long the loop has been silent; nil if the status is not older than `limit`.
    package func silence(past limit: TimeAmount = maxAge) -> String? {
        let age = self.age
        return age > limit ? "the node hangs: its loop has not run for \(age.wholeSeconds) s" : nil
    }

    /// Whether any member has an address beyond loopback.
    package var hasRemoteMembers: Bool {
        isReplicated && members.contains { (try? HostPort.parse($0.address))?.isLoopback == false }
    }

    /// The first reason why the node cannot serve, if any.
    package var complaint: String? { trouble ?? diskStall ?? applyStall ?? commitStall }

    /// The status as it may be reported: a stale one says nothing about who leads.
    package var reportable: NodeStatus {
        guard let silence = silence() else { return self }
        var status = self
        status.role = .unknown
        status.leaderID = nil
        status.leaderAPIAddress = nil
        for position in status.members.indices { status.members[position].isLeader = false }
        status.trouble = failure ?? silence
        return status
    }
}

/// How far a cluster's archive is behind.
package struct ArchiveStatus: Equatable, Sendable {
    /// The newest state that can be restored.
    package var index: LogIndex
    /// The age of the oldest later write; zero if there is none.
    package var lag: Duration
    /// Nil unless an archiver has reported it.
    package var fullBackup: FullBackup?

    package struct FullBackup: Equatable, Sendable {
        package var age: Duration
        /// How long ago the next one was due; zero if it is not.
        package var overdue: Duration

        package init(age: Duration, overdue: Duration) {
            self.age = age
            self.overdue = overdue
        }
    }

    package init(index: LogIndex, lag: Duration, fullBackup: FullBackup? = nil) {
        self.index = index
        self.lag = lag
        self.fullBackup = fullBackup
    }
}

package enum Role: String, Sendable {
    case follower
    case candidate
    case leader
    /// Reported for a node that hangs. No node gives itself this role.
    case unknown
}

/// The credentials required to connect to the replication port.
package enum PeerSecurity: String, Sendable {
    /// No credentials.
    case none
    case secret
    /// A certificate from a CA that the nodes trust.
    case certificate
    case both = "secret and certificate"
}

/// The state of a node at one moment, for `/health`, `/cluster/status` and redirects.
package struct NodeStatus: Sendable, Equatable {
    /// False for a cluster of one without `-node-id` and `-cluster`.
    package var isReplicated: Bool
    package var nodeID: String
    package var memberID = MemberID.none
    /// Lets clients tell clusters apart. It differs from the cluster id, which an outsider could use to impersonate a
    /// former member.
    package var clusterFingerprint: UInt64 = 0
    /// Determines which kinds of entries the cluster's log may contain.
    package var level = Level.first
    package var role = Role.follower
    package var term: Term = 0
    /// The leader's name and API address, if known. A leader reports its own.
    package var leaderID: String?
    package var leaderAPIAddress: APIAddress?
    package var commitIndex: LogIndex = 0
    package var appliedIndex: LogIndex = 0
    package var lastIndex: LogIndex = 0
    /// The newest entry of a write that this node has forwarded, other than a renewal. Its client may get the response
    /// before it is applied here.
    package var forwardedIndex: LogIndex = 0
    /// The members, as far as this node knows them. The leader adds their progress.
    package var members: [MemberStatus] = []
    /// The first entry that the log still holds.
    package var firstLogIndex: LogIndex = 1
    /// How far back history reaches, as of the last second; nil while none is kept.
    package var history: HistoryExtent?
    /// The state of `-watch-history` ago. A token needs the right to history for earlier ones.
    package var recentIndex: LogIndex = 0
    /// `-history-max`, or less if the disk has no room for that.
    package var maxHistoryBytes: UInt64 = 0
    /// As of the last second; nil unless an archiver has reported.
    package var archive: ArchiveStatus?
    /// The age of a restored or recovered cluster, if its origin had an archiver and none has reported here.
    package var unarchivedTime: Duration?
    /// The progress of an incoming snapshot, in percent; nil if there is none.
    package var incomingSnapshotPercent: Int?
    /// Writes are rejected because the disk is full.
    package var isDiskFull = false
    /// This node leads, and rejects writes because no majority has room for them.
    package var isMajorityFull = false
    /// Says for how long pending entries have not been committed, if that is too long.
    package var commitStall: String?
    /// Says for how long no leader has been known, if that is longer than a failover takes.
    package var electionStall: String?
    /// Why the node is not ready: a job hangs, or committed entries are not applied in time.
    package var diskStall: String?
    package var applyStall: String?
    /// Whether the node may still have to apply entries that were committed before it began following its leader.
    package var isCatchingUp = false
    /// The file that the disk rejected, if that is how the node found out that it is full.
    package var rejectedFile: String?
    /// Bytes in memtables, in log segments, and number of tables.
    package var memtableBytes = 0
    package var logBytes: UInt64 = 0
    package var tableCount = 0
    /// Why the node has failed, if it has: a disk failed, or a file is damaged.
    package var failure: String?
    /// Why the node cannot serve, if so: it waits for founders, has lost its disk, or has failed.
    package var trouble: String?
    package var peerSecurity = PeerSecurity.none
    /// Whether a table that cannot be read keeps the node from applying further entries.
    package var isHalted: Bool = false
    /// Whether watchers must go to another node, because this one will deliver no further change.
    package var endsWatches: Bool = false
    /// Whether the node has applied a configuration that records its store.
    package var isOnRecord: Bool = false
    /// `-accept-plain-peers`
    package var acceptsPlainPeers = false
    /// Peers that are connected without encryption, although this node would encrypt.
    package var plainPeers: Set<MemberID> = []
    /// The links with each peer, even before the first election; nil without a transport.
    package var peers: [PeerStatus]?
    /// What will stop the node from serving unless somebody acts, such as a certificate that expires soon.
    package var warnings: [String] = []
    /// Whether the cluster will soon forget idempotency keys or slots early, or already does.
    package var idempotencyWarnings: [String] = []
    /// As of the last second.
    package var checks = CheckStatus()
    /// Lets clients without a token know whether they may read the cluster's status; nil for a standalone node.
    package var tokenMode: TokenMode?
    /// When the node's loop last ticked, on ``MonotonicClock``; nil if no loop drives the node, as in the simulator.
    package var tickedAt: MonotonicInstant?

    package init(isReplicated: Bool, nodeID: String) {
        self.isReplicated = isReplicated
        self.nodeID = nodeID
    }

    /// See ``clusterFingerprint``.
    package static func fingerprint(of cluster: ClusterID) -> UInt64 {
        Hash64.fold(cluster.high ^ Hash64.fold(cluster.low))
    }
}
