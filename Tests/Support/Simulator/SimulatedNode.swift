import Logging
import VikDB
import VikNode
import VikPlatform
import VikService
import VikStorage
import VikTestSupport
import VikTransport
import VikWire

/// A machine of the simulation: an address and a disk, and most of the time a process. Bound to its simulation.
package final class SimulatedNode {
    package let position: Int
    /// The initial address; a process listens on the address in its stored configuration.
    let address: String
    /// The member id; a spare has none until the cluster adds it.
    var member: MemberID
    /// False once the machine is decommissioned: it never bootstraps again, even if it is reused.
    var isFounder: Bool
    /// Whether it founds a cluster only while it has a `FoundersFile`.
    var isInstalled = false
    var hasRun = false
    /// Replaces the founders' addresses in this node's `-cluster`, which a restore can leave outdated.
    var listedFounders: [String]?
    /// `-new-addresses`
    var addressChanges = AddressChanges()
    /// What its last process has passed on to the next.
    var restart = StartPlanner.Restart()
    var hasJoinTimedOut = false
    /// The reply for which its start has waited, and the number of that start.
    var joinReply: JoinedMember?
    var startAttempt = 0
    /// The real member, while a clone runs in its place.
    var original: (store: ShelvedStore, changes: AddressChanges)?
    /// Further addresses of this machine. An alias leads to its process wherever that listens.
    var localAddresses: Set<String> = []
    var aliases: Set<String> = []
    var disk = MemoryFileSystem()
    var process: SimulatedProcess?
    var store = StoreID.zero
    /// While the process is paused, its events are queued in `kept`.
    var isPaused = false
    var kept: [() -> Void] = []
    var pauseCount = 0
    /// Syncs take this many times as long.
    var slowness: UInt64 = 1
    var isRestartDue = false
    /// The disk was told to fail: the node may stop.
    var expectsFailure = false
    /// Its store is on record and holds the entry that says so, so it remembers its promises.
    var isTrusted = false
    /// Its disk was lost, and the new one is not trusted yet.
    var hasLostDisk = false
    /// The node's claims about its disk, which must still hold after a restart.
    var claims = Claims()
    /// The disk is an older copy of itself, and a leader may still notice.
    var rollback: Rollback?
    package var hasNoticedRollback: Bool { rollback?.isNoticed ?? false }
    /// It belongs to the cluster that has lost its majority, see ``Simulation/judging(_:_:)``.
    var isFormer = false
    /// For a former member: whether the recovery has created a successor, rather than an unrelated cluster.
    var hasSuccessor: Bool = false
    /// The replaced disk, kept for later.
    var formerStore: ShelvedStore?

    init(position: Int, isFounder: Bool) {
        self.position = position
        self.isFounder = isFounder
        address = "node\(position + 1):7001"
        member = isFounder ? .founder(address: address) : .none
    }

    var nodeName: String { "node\(position + 1)" }
    package var name: String { nodeName }
    package var replicationAddress: String { address }
    /// Whether it is a member at present.
    package var isPresent: Bool { member != .none }

    static let logDirectory = "/data/log"
    static let tableDirectory = "/data/tables"
}

/// A disk that is not currently in a machine, and the claims made about it. A plain value except for the disk.
struct ShelvedStore {
    let disk: MemoryFileSystem
    let store: StoreID
    let claims: Claims
}

/// The replacement of a disk by an older copy of it. A plain value except for the disk.
struct Rollback {
    /// The disk that was there before.
    let newer: ShelvedStore
    /// The tables are still the newer ones.
    let isOfLogAlone: Bool
    /// In this term, a leader knows that the store had acknowledged more than it has now.
    var knownInTerm: Term?
    /// The node has stopped because of it.
    var isNoticed = false
}

/// The state that must survive a crash because the node has reported it or acted on it. A plain value.
struct Claims {
    var term: Term = 0
    /// The vote cast in `term`.
    var vote = MemberID.none
    /// The log is durable up to here.
    var durable: LogIndex = 0
    var hasRemovedFounders = false
    /// How the last process ended: its log and hard state, durable or not.
    private(set) var atEnd: (log: LogShadow, hardState: HardState)?
    /// The highest index at which the disk may have counted towards a quorum, once its process has ended. A leader
    /// counts its own log without sending an acknowledgement.
    var reach: LogIndex { max(durable, atEnd?.log.last ?? 0) }

    mutating func claim(term newTerm: Term) {
        guard newTerm > term else { return }
        term = newTerm
        vote = .none
    }

    mutating func claim(vote candidate: MemberID, in newTerm: Term) {
        claim(term: newTerm)
        if newTerm == term { vote = candidate }
    }

    mutating func noteEnd(of process: SimulatedProcess) {
        // Nothing is applied before it is durable here.
        durable = max(durable, process.engine.appliedIndex)
        atEnd = (process.shadow, process.shell.core.hardState)
    }
}

/// One run of a node, from start to crash or stop. Bound to its simulation.
final class SimulatedProcess {
    let number: Int
    unowned let node: SimulatedNode
    /// Where it listens, for as long as it runs.
    let address: String
    let own: OwnMember
    let identity: MemberIdentity
    var checksIdentityFrom: UInt64 = 0
    var isRestarting = false
    var hasHadReadFault: Bool = false
    var hasHadDiskError: Bool = false
    /// Since when it has had a wrong address for itself, or for a member.
    var misplacedSince: UInt64?
    let log: LogStore
    let engine: Engine
    let executor = SimulatedExecutor()
    let inbox = SimulatedInbox()
    private let sender = SimulatedSender()
    /// From its stored configuration, from `-cluster`, or from the response to its join request.
    let firstPeers: [MemberID: String]
    let shell: NodeShell
    let board: StatusBoard
    /// Nil unless the run's clients speak HTTP.
    var gateway: SimulatedGateway?

    var inputs: [NodeInput] = []
    var isTurnDue = false
    var isStopping = false
    /// Indexed by the raw value of the lane.
    let lanes = Lane.allCases.map(SimulatedLane.init)
    /// For each peer, the process that this one believes it is connected to.
    var connected: [Int: Int] = [:]
    /// The peers to which this process believes it has an open connection for entries.
    var appendLinks: Set<Int> = []
    /// Likewise for snapshots. Each connection has its own number, because chunks arrive in order or not at all.
    var snapshotLinks: [Int: (target: Int, number: Int, lastArrival: UInt64)] = [:]
    var shadow: LogShadow
    var seenTerm: Term = 0
    var seenCommit: LogIndex = 0
    var seenApplied: LogIndex = 0
    var seenChecks = CheckSummary()
    var wasLeader = false
    /// Whether it was the leader before its last turn.
    var ledBefore = false
    /// The members of its stored configuration that it has not yet tried to dial.
    var untriedPeers: Set<MemberID> = []
    let hardStateAtStart: HardState
    /// For a former member, when replies from the new cluster begin to arrive, and when its first second is over.
    var successorRepliesAt: UInt64 = 0
    var firstSecondEndsAt: UInt64 = 0
    /// As of the previous turn.
    var seenConfiguration: Configuration?
    /// The positions of the peers to which the connection for entries is stuck behind a lost frame.
    var stuckAppendLinks: Set<Int> = []
    /// The early replies of the current turn, and the results of earlier ones whose entries are not applied here yet.
    let earlyReplies: Mailbox<RenewalPrediction> = Mailbox()
    var promisedOutcomes: [LogIndex: LeaseOutcome] = [:]

    init(
        number: Int, node: SimulatedNode, as own: OwnMember, _ flags: NodeSettings.Replication, stores: LockedStore,
        opened: OpenedNode, hasRootToken: Bool,
        options: NodeOptions, seed: UInt64, clock: @escaping () -> MonotonicInstant, wallClock: (() -> UnixTime)?
    ) {
        self.number = number
        self.node = node
        self.own = own
        address = own.address!.description
        firstPeers = Dictionary(uniqueKeysWithValues: own.peers.map { ($0.member, $0.address.description) })
        log = opened.log
        engine = opened.engine
        let identity = own.identity(
            flags, store: stores.id, apiAddress: APIAddress("\(node.nodeName):8080"), hasRootToken: hasRootToken)
        self.identity = identity.member
        var status = NodeStatus(isReplicated: true, nodeID: node.nodeName)
        status.memberID = node.member
        status.peerSecurity = .secret
        board = StatusBoard(status)
        shell = NodeShell(
            identity: identity, options: options, opened: opened, executor: executor, inbox: inbox,
            peers: sender, board: board,
            logger: Logger(label: node.nodeName) { _ in SwiftLogNoOpLogHandler() }, seed: seed,
            clock: clock, wallClock: wallClock)
        shadow = LogShadow(opened.state)
        hardStateAtStart = opened.state.hardState
        untriedPeers = Set(shell.core.peers.map(\.id))
        seenTerm = shell.core.term
        seenCommit = shell.core.commit
        seenApplied = shell.applied
        sender.firstPeers = firstPeers
        shell.onEarlyReply = earlyReplies.append
    }

    func listens(at dialled: String) -> Bool { dialled == address || node.aliases.contains(dialled) }

    func takeQuestion() -> (request: AddressRequest, addresses: [String])? { sender.question.take() }

    func takeMessages() -> [(message: Message, member: MemberID)] {
        sender.takeAll()
    }

    var rejections: [(member: MemberID, reason: String)] { sender.rejections }

    var snapshotReceivers: Set<MemberID> { sender.snapshotReceivers }

    /// Whether it dials the member and accepts its connections.
    func knows(_ member: MemberID) -> Bool { address(of: member) != nil }

    /// Where it dials a member.
    func address(of member: MemberID) -> String? { (sender.peers ?? firstPeers)[member] }

    /// Peers whose address has changed since the last call; connections to the old address are closed.
    func takeMovedPeers() -> Set<MemberID> { sender.takeMovedPeers() }

    /// The members it expects at an address.
    func members(at address: String) -> [MemberID] {
        (sender.peers ?? firstPeers).filter { $0.value == address }.map(\.key)
    }

    func hello(to peer: MemberID) -> Hello {
        identity.hello(to: peer, on: .control, shell.localHello(to: peer))
    }

    func decide(on reply: Hello, dialling member: MemberID, at address: String) -> Handshake.DiallerDecision {
        handshake(receiving: reply).decideAsDialler(of: member, at: address, on: .control)
    }

    func handshake(receiving hello: Hello) -> Handshake {
        Handshake(
            identity, shell.localHello(to: hello.member), received: hello, isFromPeer: knows(hello.member),
            storeRejection: shell.storeRejection(of: hello))
    }
}

/// The terms in a node's log as last seen, to find out what a step changed. A plain value.
struct LogShadow {
    private(set) var base: LogIndex
    private(set) var baseTerm: Term
    private var terms: [Term] = []

    init(_ state: RestoredState) {
        base = state.baseIndex
        baseTerm = state.baseTerm
        for (position, run) in state.termRuns.enumerated() {
            let end =
                position + 1 < state.termRuns.count ? state.termRuns[position + 1].firstIndex : state.lastIndex + 1
            terms.append(contentsOf: repeatElement(run.term, count: Int(end - run.firstIndex)))
        }
    }

    var last: LogIndex { base + terms.count }

    func term(at index: LogIndex) -> Term? {
        if index == base { return baseTerm }
        return index > base && index <= last ? terms[Int(index - base) - 1] : nil
    }

    mutating func truncate(after index: LogIndex) {
        terms.removeLast(Int(last - index))
    }

    /// Drops the entries through `index`, or all entries if the log does not match `term` at that index.
    mutating func begin(after index: LogIndex, _ term: Term) {
        if self.term(at: index) == term {
            terms.removeFirst(Int(index - base))
        } else {
            terms = []
        }
        base = index
        baseTerm = term
    }

    mutating func append(_ term: Term) {
        terms.append(term)
    }
}
