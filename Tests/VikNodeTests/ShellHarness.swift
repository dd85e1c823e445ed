import Logging
import NIOCore
import Synchronization
import Testing
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikStorage
import VikTestSupport
import VikWire

/// One node's shell, on the test's thread. Its jobs run when the test says so. In a cluster it is member 1, and the
/// test plays all the others.
final class ShellHarness {
    let engine: Engine
    let peers = RecordedPeers()
    /// Unless this is set, the prefetch lane runs whenever the node does.
    var holdsPrefetch = false
    private let shell: NodeShell
    private let executor = HeldExecutor()
    private let inbox = HeldInbox()
    private let replies = ReplyRecorder()
    private let log = LineRecorder()
    private let board: StatusBoard
    private let stores: LockedStore
    private let options: NodeOptions
    private let memberCount: Int
    private var lastRequestID: UInt64 = 0
    /// In nanoseconds. Only ticks advance it.
    private let clock = Shared<UInt64>(1)

    /// A standalone node starts out elected, with its first entries applied. A cluster founder knows the others.
    ///
    /// - Parameter appliesAtOnce: whether a few entries are applied without the apply lane, as in production. Most
    ///   tests hold that lane to have a slow engine.
    init(
        members: Int = 1, options: NodeOptions = ShellHarness.impatient,
        logOptions: LogOptions = ShellHarness.smallSegments,
        engineOptions: EngineOptions = EngineOptions(), fileSystem: MemoryFileSystem = MemoryFileSystem(),
        meetsOthers: Bool = true, bootstrapWithout: [Int] = [], appliesAtOnce: Bool = false, hasRootToken: Bool = false
    ) throws {
        var options = options
        if !appliesAtOnce { options.maxDirectOperations = 0 }
        self.options = options
        memberCount = members
        var random = SplitMix64(seed: 1)
        stores = try LockedStore.open(
            walDirectory: "/wal", tableDirectory: "/tables", fileSystem: fileSystem, using: &random)
        let recovered = try OpenedNode.open(
            logDirectory: "/wal", tableDirectory: "/tables", fileSystem: fileSystem, logOptions: logOptions,
            engineOptions: engineOptions)
        engine = recovered.engine
        var own = MemberIdentity(
            id: Self.member(1), store: stores.id, nodeName: "node1",
            address: members > 1 ? try HostPort.parse(Self.address(1)) : nil,
            apiAddress: APIAddress(Self.apiAddress(1)))
        own.hasRootToken = hasRootToken
        let identity = NodeIdentity(
            own, cluster: (1...members).map(Self.address), bootstrapWithout: bootstrapWithout.map(Self.address))
        board = StatusBoard(NodeStatus(isReplicated: members > 1, nodeID: "node1"))
        shell = NodeShell(
            identity: identity, options: options, opened: recovered, executor: executor, inbox: inbox, peers: peers,
            board: board, logger: Logger(label: "shell") { [log] _ in log }, seed: 1,
            clock: { [clock] in MonotonicInstant(nanoseconds: clock.value) })
        if members == 1 {
            for _ in 0..<200 where !core.isLeader || shell.applied < core.lastIndex { tick() }
            guard core.isLeader else { throw TimedOut(description: "a standalone node must elect itself") }
        } else if meetsOthers {
            for number in 2...members { connect(number) }
        }
    }

    /// The leader of three nodes. Its log has 4 KiB segments, and memtables are flushed early, so segments are soon
    /// discarded.
    static func leaderWithSmallFiles(_ options: NodeOptions) throws -> ShellHarness {
        var engineOptions = EngineOptions()
        engineOptions.memtableMaxBytes = EngineOptions.minMemtableBytes
        let node = try ShellHarness(
            members: 3, options: options, logOptions: LogOptions(segmentBytes: 4_096), engineOptions: engineOptions)
        node.elect()
        return node
    }

    /// Opening a log scans its last segment, which takes over a second at the default size without optimisation.
    static let smallSegments = LogOptions(segmentBytes: 256 << 10)

    static let impatient: NodeOptions = {
        var options = NodeOptions()
        options.requestWait = 50
        options.watchHistory = 0
        return options
    }()

    var core: RaftCore { shell.core }
    var ticksUntilDue: Int { shell.ticksUntilDue }
    var status: NodeStatus { board.status }
    var metrics: NodeMetrics { board.metrics }
    var counters: NodeCounters { board.counters }
    var failure: StorageError? { shell.failure }
    var isClosed: Bool { shell.isClosed }
    /// - Returns: the reply to a node with this name, which arrives later.
    func ask(_ nodeName: String) -> JoinAnswer {
        let answer = JoinAnswer()
        shell.handle(JoinRequest(store: StoreID(high: 9, low: 9), nodeName: nodeName)) { answer.replies.append($0) }
        run([])
        return answer
    }

    func localHello(to number: Int) -> LocalHello { shell.localHello(to: Self.member(number)) }
    func storeRejection(of hello: Hello) -> String? { shell.storeRejection(of: hello) }

    /// The logged lines, without metadata.
    var lines: [String] { log.lines.withLock { $0.map(\.text) } }
    /// The logged lines, with metadata.
    var detailedLines: [String] { log.lines.withLock { $0.map { $0.text + $0.metadata } } }

    // MARK: Time and jobs

    /// A lane's pending jobs.
    func waitingJobs(_ lane: Lane) -> Int { executor.count(lane) }

    /// Runs the jobs of `lanes` and their follow-up jobs until none are left.
    func run(_ lanes: Lane...) { run(lanes) }

    private func run(_ named: [Lane]) {
        let lanes = holdsPrefetch ? named : named + [.prefetch]
        for _ in 0..<1_000 {
            for input in inbox.takeAll() { shell.handle(input) }
            shell.pump()
            for job in executor.takeAll(lanes) { job() }
            guard inbox.isWaiting || executor.isWaiting(lanes) else { return }
        }
        Issue.record("each job is followed by another, without end")
    }

    /// Runs a lane's pending jobs, but not their follow-up jobs.
    func runOnce(_ lane: Lane) {
        run([])
        for job in executor.takeAll([lane]) { job() }
        run([])
    }

    /// Runs the newest pending job of a lane, whose jobs may run in any order.
    func runNewest(_ lane: Lane) {
        let jobs = executor.takeAll([lane])
        for job in jobs.dropLast() { executor.submit(lane, job) }
        jobs.last?()
        run([])
    }

    /// Runs the oldest pending job of a lane.
    func runOldest(_ lane: Lane) {
        let jobs = executor.takeAll([lane])
        for job in jobs.dropFirst() { executor.submit(lane, job) }
        jobs.first?()
        run([])
    }

    func tick(_ count: Int = 1, running lanes: [Lane] = [.log, .apply, .read, .disk, .fetch, .watch]) {
        for _ in 0..<count {
            clock.change { $0 += 10_000_000 }
            shell.handle(.tick)
            run(lanes)
        }
    }

    /// Advances time by the request timeout, without running the engine.
    func waitInVain() {
        tick(options.requestWait.ticks + 1, running: [.log, .read, .disk, .fetch])
    }

    // MARK: Requests

    /// - Returns: the id of the request.
    func put(_ value: [UInt8], key: String = "key") -> UInt64 {
        write(Command.put(key: Array(key.utf8), value: value))
    }

    func delete(_ keys: String...) -> UInt64 { delete(keys) }

    func delete(_ keys: [String]) -> UInt64 {
        var command = ByteBuffer()
        Command.writeHeader(operationCount: keys.count, into: &command)
        for key in keys { Command.writeDelete(key: Array(key.utf8), into: &command) }
        return write(command)
    }

    private func write(_ command: ByteBuffer) -> UInt64 {
        propose(Proposal(.command, command))
    }

    func propose(_ proposal: Proposal) -> UInt64 {
        lastRequestID += 1
        shell.handle(.request(.write(proposal, replies.sink.caller(lastRequestID))))
        return lastRequestID
    }

    func get(_ key: String = "key") -> UInt64 {
        read(.get(key: Array(key.utf8)))
    }

    func read(_ query: Query, _ options: ReadOptions = .linearizable, as token: TokenID = 0) -> UInt64 {
        lastRequestID += 1
        var options = options
        options.token = token
        shell.handle(.request(.read(query, options, replies.sink.caller(lastRequestID))))
        return lastRequestID
    }

    func backUp(_ step: BackupStep) -> UInt64 {
        lastRequestID += 1
        shell.handle(.request(.backUp(step, replies.sink.caller(lastRequestID))))
        return lastRequestID
    }

    func administer(_ request: AdminRequest, forwards: Bool = false, stamp: AuthorizationStamp = .none) -> UInt64 {
        lastRequestID += 1
        shell.handle(
            .request(.administer(request, forwards: forwards, stamp: stamp, replies.sink.caller(lastRequestID))))
        return lastRequestID
    }

    func ask(_ subject: PeerRequest.Subject, of nodeName: String) -> UInt64 {
        lastRequestID += 1
        handle(.request(.report(subject, of: nodeName, replies.sink.caller(lastRequestID))))
        return lastRequestID
    }

    /// The request's client no longer waits for the reply.
    func abandon(_ requestID: UInt64) { replies.abandoned.insert(requestID) }

    func version(of requestID: UInt64) -> LogIndex? {
        if case .written(let version, _)? = outcome(of: requestID) { version } else { nil }
    }

    func lease(grantedBy requestID: UInt64) -> LeaseID? {
        guard case .written(let version, .leased(.granted(let id)))? = outcome(of: requestID) else { return nil }
        return id ?? LeaseID(grantedAt: version)
    }

    func outcome(of requestID: UInt64) -> AnyOutcome? {
        replies.outcomes[requestID]
    }

    func rejection(of requestID: UInt64) -> Rejection? {
        if case .notApplied(let rejection)? = outcome(of: requestID) { rejection } else { nil }
    }

    func isWritten(_ requestID: UInt64) -> Bool {
        if case .written? = outcome(of: requestID) { true } else { false }
    }

    func handle(_ input: NodeInput) {
        shell.handle(input)
        run([])
    }

    // MARK: The other members

    static func address(_ number: Int) -> String { "host\(number):7000" }
    static func apiAddress(_ number: Int) -> String { "host\(number):8080" }
    static func member(_ number: Int) -> MemberID { .founder(address: address(number)) }
    static func store(_ number: Int) -> StoreID { StoreID(high: UInt64(number), low: 1) }

    /// The members as the test's leaders write them.
    var configuration: Configuration {
        Configuration(
            clusterID: ClusterID(high: 7, low: 7),
            members: (1...memberCount).map { number in
                Member(
                    id: Self.member(number), store: number == 1 ? stores.id : Self.store(number),
                    address: Self.address(number), nodeName: "node\(number)")
            })
    }

    func connect(
        _ number: Int, nodeName: String? = nil, state: StoreState = .empty, clusterID: ClusterID = .zero,
        features: HelloFeatures = .required, version: UInt16 = Hello.currentVersion
    ) {
        handle(
            .peer(
                .peerConnected(
                    hello(
                        of: number, nodeName: nodeName, state: state, clusterID: clusterID, features: features,
                        version: version),
                    at: Self.address(number))))
        handle(.peer(.appendsOpened(Self.member(number))))
    }

    func hello(
        of number: Int, nodeName: String? = nil, state: StoreState = .empty, clusterID: ClusterID = .zero,
        features: HelloFeatures = .required, version: UInt16 = Hello.currentVersion
    ) -> Hello {
        let sender = Hello.Sender(
            member: Self.member(number), store: Self.store(number), nodeName: nodeName ?? "node\(number)",
            address: Self.address(number), apiAddress: Self.apiAddress(number))
        return Hello(
            maxVersion: version, features: features.rawValue, channel: .control, from: sender, to: Self.member(1),
            clusterID: clusterID, state: state)
    }

    func step(_ message: Message, from number: Int) {
        handle(.peer(.message(message, from: Self.member(number), store: Self.store(number))))
    }

    /// Wins an election with the vote of member 2, which then has the whole log.
    func elect() {
        while core.role == .follower { tick() }
        step(.voteReply(VoteReply(term: core.term + 1, isPreVote: true, isGranted: true)), from: 2)
        run(.log)
        step(.voteReply(VoteReply(term: core.term, isPreVote: false, isGranted: true)), from: 2)
        run(.log)
        acknowledge(from: 2)
    }

    /// Members have the log up to `index`; nil: all of it.
    func acknowledge(through index: LogIndex? = nil, from numbers: Int...) {
        for number in numbers {
            let reply = AppendReply(term: core.term, outcome: .matched(index ?? core.lastIndex))
            step(.appendReply(reply), from: number)
        }
        run(.log, .apply)
    }

    func tick(_ count: Int, answeredBy numbers: [Int]) {
        for _ in 0..<count {
            tick()
            let reply = HeartbeatReply(term: core.term, round: 0, verified: core.lastIndex)
            for number in numbers { step(.heartbeatReply(reply), from: number) }
        }
    }
}

private final class HeldExecutor: Executor {
    private let jobs = Mutex<[(lane: Lane, run: @Sendable () -> Void)]>([])

    func submit(_ lane: Lane, _ job: @escaping @Sendable () -> Void) {
        jobs.withLock { $0.append((lane, job)) }
    }

    func isWaiting(_ lanes: [Lane]) -> Bool {
        jobs.withLock { $0.contains { lanes.contains($0.lane) } }
    }

    func count(_ lane: Lane) -> Int {
        jobs.withLock { $0.count { $0.lane == lane } }
    }

    func takeAll(_ lanes: [Lane]) -> [@Sendable () -> Void] {
        jobs.withLock { jobs in
            let taken = jobs.filter { lanes.contains($0.lane) }.map(\.run)
            jobs.removeAll { lanes.contains($0.lane) }
            return taken
        }
    }
}

private final class HeldInbox: NodeInbox {
    private let inputs = Mutex<[NodeInput]>([])

    var isWaiting: Bool { inputs.withLock { !$0.isEmpty } }

    func post(_ input: NodeInput) {
        inputs.withLock { $0.append(input) }
    }

    func takeAll() -> [NodeInput] {
        inputs.withLock { inputs in
            defer { inputs = [] }
            return inputs
        }
    }
}

/// What the node sent, until the test takes it.
final class RecordedPeers: PeerSender {
    private var sent: [(message: Message, member: MemberID)] = []
    /// The addresses that it has asked for their members.
    var asked: [String] = []
    /// How many it has opened so far.
    private(set) var snapshotConnections = 0
    /// The members that the node rejected, and why.
    private(set) var rejected: [(member: MemberID, reason: String)] = []

    func send(_ message: Message, to member: MemberID) { sent.append((message, member)) }
    func setPeers(_ members: [Member]) {}
    func askForAddresses(_ request: AddressRequest, at addresses: [String]) { asked += addresses }
    func openSnapshotConnection(to member: MemberID) { snapshotConnections += 1 }
    func closeSnapshotConnection(to member: MemberID) {}
    func reject(_ member: MemberID, reason: String) { rejected.append((member, reason)) }
    func flush() {}

    /// Messages to one member.
    func take(to number: Int) -> [Message] {
        let taken = sent.filter { $0.member == ShellHarness.member(number) }.map(\.message)
        sent.removeAll { $0.member == ShellHarness.member(number) }
        return taken
    }
}

/// The replies to a node that asked for its member id.
final class JoinAnswer {
    fileprivate(set) var replies: [JoinReply?] = []
}
