import NIOCore
import VikPlatform
import VikService
import VikStorage
import VikWire

/// Every event that a node's shell reacts to. Large cases are indirect, because each request is copied at the size of
/// the largest.
package enum NodeInput: Sendable {
    /// One tick of the ``NodeClock`` passed.
    case tick
    case request(NodeRequest)
    case peer(PeerEvent)
    case job(JobResult)
    /// Transfer leadership before a stop.
    case transferLeadership
    /// Accept no more requests, finish those in progress, and close.
    case stop
}

/// A client's request.
package enum NodeRequest: Sendable {
    case write(Proposal, Caller<WriteOutcome>)
    case read(Query, ReadOptions, Caller<ReadOutcome>)
    case backUp(BackupStep, Caller<BackupOutcome>)
    case abandonBackup(UInt64)
    /// An operator's request. `forwards` is whether this node may forward it to the leader.
    indirect case administer(AdminRequest, forwards: Bool, stamp: AuthorizationStamp = .none, Caller<AdminOutcome>)
    /// A client's request for the status or metrics of the member with this name.
    indirect case report(PeerRequest.Subject, of: String, Caller<ReportOutcome>)
}

/// What a job did for a request. Unlike other results of jobs, it has a caller that waits for a reply.
package enum RequestProgress: Sendable {
    /// The snapshot lane hashed part of the state for a read. The hash comes with the last part.
    case stateHashed(StateHasher, UInt64?, Caller<ReadOutcome>)
    indirect case hashingFailed(StorageError, Caller<ReadOutcome>)
    /// The compress lane produced the last part of a backup.
    indirect case backupEnded(BackupPart, index: LogIndex, Caller<BackupOutcome>)
    /// The snapshot lane could not read a backup.
    indirect case backupFailed(UInt64, StorageError, Caller<BackupOutcome>)
}

/// What happens on the connections to other nodes, or must be sent on them.
package enum PeerEvent: Sendable {
    /// A message from a member, with the store that it presented in the handshake.
    indirect case message(Message, from: MemberID, store: StoreID)
    /// An outbound connection completed its handshake. The address is the dialled one, not the announced one.
    indirect case peerConnected(Hello, at: String, acknowledged: AcknowledgedLog? = nil)
    /// An inbound connection completed its handshake.
    indirect case peerAccepted(Hello)
    /// A connection to a member broke. Messages in flight may be lost.
    case peerDisconnected(MemberID)
    /// The connection that carries entries to a member is open, or broke.
    case appendsOpened(MemberID)
    case appendsCutOff(MemberID)
    /// That connection, or the one for a snapshot, broke because its data was not acknowledged.
    case appendsTimedOut(MemberID)
    /// The state of the links with all peers, for the status and the log. No decision depends on it.
    case linksChanged([PeerLinks])
    /// A node of this cluster connected, but the log does not name it. It may have joined while this node was offline.
    indirect case acquainted(Hello)
    /// A member has dialled from another address than its own.
    indirect case addressRejected(Hello)
    /// A member of another cluster takes this node for a member that it has had.
    indirect case claimed(Hello)
    indirect case addresses(AddressReply)
    /// The snapshot connection to a member is open, or broke and is dialled again.
    case snapshotConnected(MemberID)
    case snapshotDisconnected(MemberID)
    /// A member of this cluster says that this node is not a member.
    indirect case unknownToPeer(Hello)
    /// A member of this cluster says that another store is on record for this node.
    indirect case storeRejected(Hello)
    /// The node at a member's address belongs to a cluster that was recovered from this one.
    indirect case foundSuccessor(cause: String)
    /// The outcomes of writes that another member forwarded to this node.
    case forwardedWritesEnded(MemberID, [Reply<WriteOutcome>])
    /// The outcomes of cluster changes that another member forwarded to this node.
    case forwardedChangesEnded(MemberID, [Reply<AdminOutcome>])
}

/// What a job of one of the lanes reports.
package enum JobResult: Sendable {
    indirect case request(RequestProgress)
    /// The log lane wrote and synced a group.
    case persisted(sequence: UInt64, duration: TimeAmount)
    /// The log lane saved the hard state of a group, but the disk has no space for its entries.
    case persistenceRejected(sequence: UInt64, path: String)
    /// The disk has space for the next log segment again.
    case logHasRoom
    /// The apply lane applied a run of entries.
    case applied(AppliedRun)
    /// The next entry needs a table that cannot be read.
    indirect case applyFailed(StorageError)
    /// The prefetch lane read the keys of a group of entries.
    case entriesPrefetched(PrefetchCause)
    /// The prefetch lane read the keys of a waiting write, and measured it.
    indirect case writePrefetched(PrefetchTicket, MeasuredWork)
    /// The fetch lane looked up the next expiry deadlines for the leader of this term; nil if it could not.
    indirect case deadlines(DeadlineScan?, in: Term)
    /// The fetch lane computed the results of those among some renewals that are certain.
    case renewalsPredicted([RenewalPrediction])
    /// The fetch lane looked for stale records; nil if it could not.
    indirect case staleRecords(StaleRecordScan?)
    /// The fetch lane looked up how far back history reaches; nil if it could not.
    case historyExtent(HistoryExtent?)
    /// A lower bound of ``NodeStatus/recentIndex``.
    case recentIndex(LogIndex)
    /// The fetch lane looked up a time label for a member, which may be this one.
    indirect case label(LabelReply, MemberID)
    /// The fetch lane looked for a write that is not archived.
    indirect case archiveScan(ArchiveScan)
    /// The fetch lane fetched old entries for a follower.
    case fetched([Entry], for: MemberID)
    /// A job made progress with a snapshot that this node sends or receives.
    indirect case snapshotProgress(MemberID, transfer: UInt64, SendingProgress)
    indirect case snapshotInstallation(InstallationProgress)
    /// A read that the node can do without has met this error.
    indirect case readFailed(StorageError)
    /// The check lane reread a part of a suspect file. The findings come with the last part.
    indirect case suspectReread(ScrubFindings?)
    /// A check took one step, or its record was saved.
    indirect case checkStep(CheckStep)
    indirect case checkSaved(StorageError?)
    case backgroundDone(BackgroundOutcome)
    /// Free space on the file system of the log or of the tables, whichever has less.
    case freeSpace(bytes: UInt64, files: UInt64 = .max)
    /// A disk failed or a file is damaged, so the node must stop.
    indirect case failed(StorageError)
    /// The log is closed with its end mark. No input follows.
    case closed
}

/// The results of a run of applied entries.
package struct AppliedRun: Sendable {
    package let through: LogIndex
    /// One for each entry of the run, in order; nil for entries that are not commands.
    package let results: [CommandResult?]
    /// A lower bound of ``NodeStatus/recentIndex``.
    var recentIndex: LogIndex = 0

    /// - Parameter results: one result per applied entry. Possibly only a prefix of `entries` was applied.
    init(_ entries: [Entry], _ results: [CommandResult?]) {
        through = entries[results.count - 1].index
        self.results = results
    }
}

/// Takes inputs from any thread. They reach ``NodeShell/handle(_:)`` on the node's loop, in order.
package protocol NodeInbox: AnyObject, Sendable {
    func post(_ input: NodeInput)
}

/// Sends messages to the other members. Confined to the node's loop. Messages may be lost. No call re-enters the shell.
package protocol PeerSender: AnyObject {
    func send(_ message: Message, to member: MemberID)
    /// Replaces the list of the other members and their addresses. Nodes that are not in it are neither dialled nor
    /// accepted.
    func setPeers(_ members: [Member])
    /// Each reply arrives as ``PeerEvent/addresses(_:)``.
    func askForAddresses(_ request: AddressRequest, at addresses: [String])
    /// Opens the snapshot connection to a peer, and dials again whenever it breaks, until it is closed.
    func openSnapshotConnection(to member: MemberID)
    func closeSnapshotConnection(to member: MemberID)
    /// Closes all connections to and from a member that violated the protocol. They are dialled again after the usual
    /// delay.
    func reject(_ member: MemberID, reason: String)
    /// Writes everything sent since the last call to the network.
    func flush()
}

/// Why the keys of some entries were read ahead.
package enum PrefetchCause: Sendable {
    case logged
    case slowRun
}

/// How a job of the background lane ended.
package enum BackgroundOutcome: Equatable, Sendable {
    case done
    /// Files were removed, and none was written.
    case removed
    /// A merge or flush could not read a table.
    case abandoned
    /// A merge is due, but was not started for lack of disk space.
    case postponed
    /// The disk has no room for the file at this path.
    case rejected(path: String)
}

/// Runs the blocking work of the log and the engine on the executor's lanes, and posts the results as inputs.
///
/// An error that a job throws stops the node. Every job goes through here, so one place handles that, and notices a job
/// that hangs.
struct NodeLanes: Sendable {
    let log: LogStore
    let engine: Engine
    let monitor = LaneMonitor()
    private let executor: any Executor
    private let inbox: any NodeInbox

    init(log: LogStore, engine: Engine, executor: any Executor, inbox: any NodeInbox) {
        self.log = log
        self.engine = engine
        self.executor = executor
        self.inbox = inbox
    }

    /// Runs `job`, and posts the input that it returns, if any.
    func run(_ lane: Lane, _ job: @escaping @Sendable () throws(StorageError) -> NodeInput?) {
        monitor.noteSubmission(on: lane)
        executor.submit(lane) { [inbox, monitor] in
            do throws(StorageError) {
                if let input = try monitor.run(on: lane, job) { inbox.post(input) }
            } catch {
                inbox.post(.job(.failed(error)))
            }
        }
    }

    /// Runs a job that only reads, and that the node can do without. Its error never stops the node (invariant 33).
    ///
    /// - Parameter fallback: returns the input to post if the job fails.
    func runRead(
        _ lane: Lane, _ job: @escaping @Sendable () throws(StorageError) -> NodeInput?,
        onError fallback: @escaping @Sendable (StorageError) -> NodeInput
    ) {
        run(lane) { [inbox] in
            do throws(StorageError) {
                return try job()
            } catch {
                inbox.post(.job(.readFailed(error)))
                return fallback(error)
            }
        }
    }

    /// Runs such a read within a job.
    ///
    /// - Returns: nil if it fails.
    func attempt<Value>(_ read: () throws(StorageError) -> Value) -> Value? {
        do {
            return try read()
        } catch {
            inbox.post(.job(.readFailed(error)))
            return nil
        }
    }

    /// Posts an additional input from within a job.
    func post(_ input: NodeInput) {
        inbox.post(input)
    }
}
