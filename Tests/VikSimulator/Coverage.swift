import VikTestSupport

/// Counts the events of one or more runs, so that a passing suite can report what it exercised. A plain value.
package struct Coverage: Sendable {
    package enum Counter: String, CaseIterable, Sendable {
        case elections = "leaders elected"
        case leaderSteppedDown = "leader stepped down"
        case preVoteRejected = "pre-vote refused"
        case voteRejected = "vote refused"
        case logTruncated = "log truncated"
        case appendRejected = "append rejected"
        case crashes
        case crashInsideJob = "crash inside a job"
        case crashInRecovery = "crash inside recovery"
        case unsyncedEntriesLost = "unsynced entries lost in crash"
        case unsyncedEntriesKept = "part of an unsynced group kept in crash"
        case voteLost = "vote or term lost in crash"
        case tornTail = "torn tail recovered"
        case restarts
        case cleanStops = "clean stops"
        case diskErrors = "node stopped by a disk error"
        case pauses
        case slowDisks = "slow disks"
        case jobsHung = "jobs that hung"
        case jobsSlowed = "jobs of a slow lane"
        case jobsQueued = "jobs that waited for one of several threads"
        case abandonedReads = "reads rejected after their client had left"
        case abandonedWrites = "writes rejected after their client had left"
        case bulkWrites = "bulk writes acknowledged"
        case probesBesideBulk = "renewals, small writes and reads checked beside bulk writes"
        case probesBesideFault = "of them, while a lane hung or was slow"
        case leasesOfDeadHolders = "leases of dead holders that expired in time"
        case slowLogs = "periods in which the logs of some nodes were slow or hung"
        case tokenChangesBesideLeases = "token changes beside leases"
        case stalledLeaders = "stalled leaders that handed over"
        case partitions
        case oneWayLinks = "one-way links"
        case messagesLost = "messages lost"
        case messagesDuplicated = "messages duplicated"
        case codecRoundTrips = "messages through the wire codec"
        case segmentsRotated = "runs in which a log segment was rotated"
        case memtablesFlushed = "runs in which a memtable was flushed"
        case merges = "runs in which tables were merged"
        case slowdowns = "runs in which an engine asked for a slowdown"
        case logReplayed = "engine caught up from the log after restart"
        case fetches = "old entries fetched for a slow follower"
        case wipes = "disks wiped"
        case readmissions = "wiped store readmitted"
        case zombies = "replaced disks that came back"
        case storesRejected = "dialled by a store that is not on record"
        case rollbacks = "older copies of a disk, or of its log alone, put back"
        case rollbacksNoticed = "of them, noticed by a leader"
        case rollbacksUnnoticed = "of them, brought up to date unnoticed"
        case olderLogsRejected = "older logs refused beside newer tables"
        case writesAcknowledged = "writes acknowledged"
        case writesRejected = "writes refused"
        case writesUnknown = "writes unknown"
        case writesForwarded = "writes passed on to the leader"
        case changesForwarded = "changes of the cluster passed on to the leader"
        case conditionsMet = "transactions whose conditions held"
        case conditionsFailed = "transactions whose conditions did not"
        case leasesRenewed = "leases renewed"
        case earlyRenewals = "renewals whose reply did not wait for the engine"
        case leasesMissed = "transactions that came too late for their lease"
        case repetitionsAnswered = "transactions answered from their first run"
        case repetitionsCarriedOut = "repeated transactions carried out only then"
        case keysForgotten = "repeated transactions of which nobody knows any more"
        case keysExpired = "keys whose time was over"
        case keysEndedWithLease = "keys that ended with their lease"
        case followerReads = "linearizable reads answered by a follower"
        case leaderReads = "linearizable reads answered by a leader"
        case readsRejected = "reads refused"
        case staleReads = "stale reads"
        case pagesOfOneState = "further pages of one state"
        case changesRead = "changes read by those who watch"
        case changesOfTransactions = "of them, of transactions that did not do all they say"
        case changesGone = "places in the log that were gone"
        case recoveries = "copies of a disk that went on alone, with all that was committed"
        case successions = "clusters that lost their majority, and went on"
        case retirements = "former members that found their successor"
        case retiredStoresRejected = "starts that a retired store prevented"
        case crashInMarking = "crashes while a store was retired or quarantined"
        case crashInFounding = "crashes of nodes that had the right to found a cluster"
        case otherClustersRejected = "dialled by a member of the other cluster"
        case successorsGrown = "members added to them"
        case backups = "backups that were read to their end"
        case durabilityChecks = "committed entries looked up on disks"
        case logCompacted = "logs compacted"
        case snapshotsOffered = "snapshots offered"
        case snapshotsInstalled = "snapshots installed"
        case snapshotLinksCut = "snapshot connections cut"
        case snapshotsResumed = "chunks sent again after a cut"
        case conflictReplaced = "conflicting logs replaced by a snapshot"
        case crashInInstall = "crash between a snapshot's state and its log"
        case membersAdded = "members added"
        case membersRemoved = "members removed"
        case membersReplaced = "members replaced while another was away"
        case membersMoved = "members moved while another was away"
        case quorumsShrunk = "other voter removed while reads wait for it"
        case learnersPromoted = "learners made voters"
        case leaderRemoved = "leaders removed"
        case changesRejected = "changes of members refused"
        case acquaintances = "dialled by a member not yet heard of"
        case unknownToPeer = "dialled by a node that is no member"
        case handOvers = "hand-overs asked for"
        case appendsCutOff = "nodes cut off from sending entries"
        case majorityServed = "majorities that served without a restart"
        case majorityServedAlone = "of them, with a member down"
        case quorumOfOne = "runs of a single node"
        case httpResponses = "HTTP responses"
        case httpRedirects = "HTTP redirects followed"
        case httpBreaks = "HTTP connections broken at some byte"
        case httpStalls = "HTTP clients that stopped reading"
        case httpReplays = "replayed responses compared with their originals"
        case httpCollisions = "idempotency keys reused with the same checksum"
        case increments = "increments checked"
        case touches = "keys touched"
        case awaitedKeys = "missing keys that appeared during a wait"
        case etcdWrites = "etcd puts and deletes checked"
        case etcdNestedTransactions = "nested etcd transactions checked"
        case etcdRanges = "etcd ranges checked"
        case etcdEvents = "etcd watch messages checked"
        case etcdPreviousValues = "etcd watch messages with previous values checked"
        case etcdLocks = "grants of an etcd lock checked"
        case etcdCompactions = "etcd watches cancelled as compacted"
        case httpPages = "range pages checked"
        case earlierStates = "earlier states checked"
        case statesByTime = "of them, named by a time"
        case goneStates = "earlier states that were gone"
        case ambiguousTimes = "times rejected because of a wrong clock"
        case undos = "undos checked"
        case interruptedUndos = "undos finished after their history was gone"
        case forgottenStates = "requests for forgotten states"
        case logPages = "pages of the log"
        case archiveReports = "reports of an archiver"
        case httpNotModified = "304 responses for keys with a TTL"
        case httpNotEnabled = "501 responses at a held level"
        case httpDiskFull = "507 responses"
        case streamedChanges = "change lines checked in NDJSON streams"
        case browserChanges = "change lines checked in event streams"
        case polledChanges = "change lines checked in long polls"
        case initialStates = "initial states checked"
        case interruptedStates = "initial states interrupted"
        case resumedWatches = "watches resumed"
        case goneWatches = "watches whose position was gone"
        case httpRenewals = "leases renewed over HTTP"
        case renewalsAcrossTerms = "renewals that outlasted their leader"
        case timelyExpiries = "keys and leases checked for timely expiry"
        case throttledWrites = "runs in which writes with a TTL were throttled"
        case staleRecords = "runs in which stale records were removed"
        case levelsRaised = "levels raised under load"
        case revocations = "tokens deleted, narrowed or rotated"
        case authorizedWrites = "writes checked against the tokens before their entry"
        case authorizedReads = "results and events checked against the tokens"
        case denials = "denials checked against the tokens"
        case forbiddenWatches = "watches ended by a revocation"
        case forbiddenLeases = "requests for another token's lease"
    }

    private var counts: [Int] = Array(repeating: 0, count: Counter.allCases.count)

    package init() {}

    package subscript(counter: Counter) -> Int {
        get { counts[Self.position[counter]!] }
        set { counts[Self.position[counter]!] = newValue }
    }

    private static let position = Dictionary(
        uniqueKeysWithValues: zip(Counter.allCases, Counter.allCases.indices))

    package mutating func add(_ other: Coverage) {
        for index in counts.indices { counts[index] += other.counts[index] }
    }

    /// The events that never occurred.
    package var missing: [Counter] {
        zip(Counter.allCases, counts).filter { $0.1 == 0 }.map(\.0)
    }

    package var report: String {
        zip(Counter.allCases, counts).map { "  \($0.0.rawValue): \($0.1)" }.joined(separator: "\n")
    }
}
