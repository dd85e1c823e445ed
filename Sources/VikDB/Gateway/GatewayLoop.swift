import Logging
import NIOCore
import VikNetwork
import VikPlatform
import VikService
import VikWire

/// The gateway's state on one event loop: connections, their shared limits and the clock for timeouts. Bound to that
/// loop, except for its reply sinks, which the node calls from its own threads.
///
/// `@unchecked Sendable`: the sinks touch only immutable state; everything else runs on `eventLoop`, as preconditions
/// check.
package final class GatewayLoop: GroupHost, @unchecked Sendable {
    private struct Client {
        let connection: HTTPConnection
        let seat: Seat
        /// Set if the slot is not the connection's own, but that of the write at this position in its ``WriteGroup``.
        var element: Int?
        /// Sends a large read that waits in the page queue.
        var sendPage: (() -> Void)?
    }

    private struct Sinks {
        let writes: ReplySink<WriteOutcome>
        let reads: ReplySink<ReadOutcome>
        let folders: ReplySink<FolderOutcome>
        let catchUps: ReplySink<ReadOutcome>
        let changes: ReplySink<AdminOutcome>
        let reports: ReplySink<ReportOutcome>
        let backups: ReplySink<BackupOutcome>
    }

    let eventLoop: any EventLoop
    let service: any KeyValueService
    let options: GatewayOptions
    let redirect: LeaderRedirect
    let auditLog: AuditLog?
    let authenticator: Authenticator
    let accessLog: AccessLog
    private let peerCredentials: Rotating<PeerCredentials>?

    /// Deadlines are in ticks, so that one sweep over the connections replaces a timer for each request.
    private(set) var now = GatewayInstant.start + .tick
    let timeouts: HTTPExchange.Timeouts
    private static let tick = TimeAmount.milliseconds(Int64(GatewayClock.tickMilliseconds))
    private static let renewalInterval: GatewayDuration = .seconds(1)

    private(set) var commonFields = CommonFields()

    let budget: ConnectionBudget
    private let checkInterval: GatewayDuration
    private var warnings: GatewayWarnings
    private var slowRequests: SlowRequests?
    /// Every request changes its slot several times, and no access calls back into the loop.
    @exclusivity(unchecked) private var slots = ConnectionSlots<Client>()
    private var deadlineChecks = SlotTimers()
    private var pauses = PauseDetector()
    private var sweeper: RepeatedTask?
    /// Bytes held per slot for large incoming bodies, and for large responses that clients have not read yet.
    private var bodies: Quota<Int>
    private var answers: ResponseMemory
    private var pages: PageQueue
    private let sharedReads: SharedReads
    let feed: ChangeFeed
    let turns: TurnScheduler
    /// They retain this loop, so it lets go of them when it has stopped.
    private var storedSinks: Sinks?

    /// Set when this loop stops. Succeeds once its last connection is closed.
    private var drained: EventLoopPromise<Void>?
    var isStopping: Bool { drained != nil }

    package init(
        eventLoop: any EventLoop, service: any KeyValueService, options: GatewayOptions, redirect: LeaderRedirect,
        budget: ConnectionBudget, auditLog: AuditLog?, rootToken: Rotating<Token?>? = nil,
        peerCredentials: Rotating<PeerCredentials>? = nil, isSecure: Bool = false, logger: Logger
    ) {
        self.peerCredentials = peerCredentials
        self.eventLoop = eventLoop
        self.service = service
        self.options = options
        self.redirect = redirect
        self.auditLog = auditLog
        authenticator = Authenticator(tokens: service.tokens, root: rootToken)
        accessLog = AccessLog(service: service, isSecure: isSecure, logger: logger)
        self.budget = budget
        warnings = GatewayWarnings(logger: logger)
        slowRequests = options.slowThreshold.map { SlowRequests(limit: $0, logger: logger) }
        timeouts = HTTPExchange.Timeouts(options)
        checkInterval = max(.tick, .milliseconds(Int(options.acknowledgementInterval.wholeMilliseconds)))
        bodies = Quota(limit: options.maxCollectedBytes)
        answers = ResponseMemory(limit: options.maxUnsentBytes)
        pages = PageQueue(limit: options.maxPages)
        sharedReads = SharedReads(eventLoop: eventLoop, service: service, maxFolders: options.maxPages)
        feed = ChangeFeed(
            eventLoop: eventLoop, service: service, authenticator: authenticator, budget: budget.watchers, options)
        turns = TurnScheduler(eventLoop: eventLoop, service: service)
    }

    var browserRules: BrowserRules { options.browserRules }
    var clusterSecrets: [ClusterSecret] { peerCredentials?.current.secrets ?? [] }

    /// Whether this serves `-admin-addr`.
    var isAdmin: Bool { options.adminAccess == .everyone }

    func warn(ofLeaderAt address: String) {
        warnings.warn(ofLeaderAt: address)
    }

    func warn(ofSlowReaderAt address: SocketAddress?) {
        warnings.warn(ofSlowReaderAt: address, at: now)
    }

    func warn(ofHTTP2ClientAt address: SocketAddress?) {
        warnings.warn(ofHTTP2ClientAt: address, at: now)
    }

    /// Called when a response is sent. Logs the request if it was slow.
    func note(_ timer: RequestTimer, _ method: RequestMethod, _ endpoint: Endpoint, _ status: HTTPStatus) {
        slowRequests?.note(timer, method, endpoint, status)
    }

    private var sinks: Sinks {
        if let storedSinks { return storedSinks }
        let sinks = Sinks(
            writes: sink { [self] reply in
                complete(reply)
                return if case .written = reply.outcome { true } else { false }
            }, reads: sink { $0.complete($1) }, folders: sink { $0.complete($1) },
            catchUps: sink { [self] reply in
                guard let client = client(awaiting: reply.requestID) else { return false }
                client.connection.complete(catchingUp: reply.outcome, element: client.element)
                return false
            },
            changes: sink { $0.complete($1) }, reports: sink { $0.complete($1) },
            backups: sink { [self] reply in
                if let connection = connection(awaiting: reply.requestID) {
                    connection.complete(reply.outcome)
                } else if case .part(let part, _) = reply.outcome {
                    // The client is gone, but the node still holds the state it was streaming.
                    service.abandonBackup(part.id)
                }
                return false
            })
        storedSinks = sinks
        return sinks
    }

    private func sink<Outcome>(_ complete: @escaping @Sendable (HTTPConnection, Outcome) -> Void) -> ReplySink<Outcome>
    {
        sink { [self] reply in
            if let connection = connection(awaiting: reply.requestID) { complete(connection, reply.outcome) }
            return false
        }
    }

    /// - Parameter handle: called on this loop. Returns whether the reply was for a successful write.
    private func sink<Outcome>(_ handle: @escaping @Sendable (Reply<Outcome>) -> Bool) -> ReplySink<Outcome> {
        ReplySink(abandoned: slots.abandoned) { [self] replies in
            // The event loop's clock is the one that a simulation controls.
            let delivery = eventLoop.now
            eventLoop.execute { [self] in complete(replies[...], since: delivery, handle) }
        }
    }

    /// Sends responses in the order of the replies. When the time budget runs out, defers the rest to the next round.
    private func complete<Outcome>(
        _ replies: ArraySlice<Reply<Outcome>>, since delivery: NIODeadline, _ handle: @escaping (Reply<Outcome>) -> Bool
    ) {
        var writes = 0
        let rest = turns.run(replies) { reply in
            let isWrite = handle(reply)
            if isWrite { writes += 1 }
            return isWrite
        }
        if !rest.isEmpty { turns.deferToNextRound { [self] in complete(rest, since: delivery, handle) } }
        if writes > 0 { service.gatewayMetrics.observeAnswers(writes, delay: eventLoop.now - delivery) }
        readWaitingPages()
        // Hand over now. At the end of the turn, the next round could become due first and starve the sockets.
        service.flush()
    }

    private func complete(_ reply: Reply<WriteOutcome>) {
        guard let client = client(awaiting: reply.requestID) else { return }
        client.connection.complete(reply, element: client.element)
    }

    /// Uses up a request id. Returns nil if its request is no longer in progress.
    private func client(awaiting requestID: UInt64) -> Client? {
        slots.finishRequest(requestID).flatMap { slots[$0] }
    }

    /// The same for a request that may have waited in the page queue.
    private func connection(awaiting requestID: UInt64) -> HTTPConnection? {
        pages.end(requestID)
        return client(awaiting: requestID)?.connection
    }

    /// Nil for a free slot, and for that of an element.
    private func connection(at slot: Int) -> HTTPConnection? {
        slots[slot].flatMap { $0.element == nil ? $0.connection : nil }
    }

    /// The node's status as reported to clients (invariant 36).
    var status: NodeStatus {
        var status = service.status
        guard status.isStale, let tickedAt = status.tickedAt else { return status }
        let time = eventLoop.now
        status.tickedAt = tickedAt + pauses.pausedTime(since: time - status.age, at: time)
        return status.reportable
    }

    /// What the loop holds for its clients. An abandoned request counts as a connection until the node replies.
    package var usage: (connections: Int, bytes: Int, feed: FeedUsage) {
        (slots.connectionCount + slots.abandoned.count, bodies.total + answers.total, feed.usage)
    }

    /// Adds the handlers of a client's connection.
    package func accept(_ channel: any Channel) throws {
        let decoder = RequestDecoder()
        try channel.pipeline.syncOperations.addHandlers([decoder, HTTPConnection(loop: self, decoder: decoder)])
    }

    /// Assigns a slot to a connection, and returns whether it uses the budget's reserve. Returns nil if there is no
    /// room, and the connection must be closed.
    func admit(_ connection: HTTPConnection, from source: SourceAddress) -> (slot: Int, isReserved: Bool)? {
        eventLoop.preconditionInEventLoop()
        guard !isStopping, let slot = slots.nextSlot else { return nil }
        let seat = Seat(of: source) { [self] seat in
            eventLoop.execute { [self] in
                if slots[slot]?.seat == seat { slots[slot]?.connection.evict() }
            }
        }
        guard let place = budget.take(seat, isAdmin: isAdmin) else { return nil }
        if sweeper == nil { startSweeping() }
        slots.insert(Client(connection: connection, seat: seat))
        deadlineChecks.set(slot, to: now)
        return (slot, isReserved: place == .reserved)
    }

    /// Whether a connection in the reserve may stay, because there is room again.
    func settle(slot: Int) -> Bool {
        slots[slot].map { budget.settle($0.seat) } ?? false
    }

    func remove(slot: Int) {
        eventLoop.preconditionInEventLoop()
        cancelRequest(slot: slot)
        answers.remove(slot: slot)
        if let seat = slots[slot]?.seat { budget.release(seat) }
        slots.remove(slot: slot)
        finishStoppingIfDrained()
    }

    /// Returns a slot for a write in the group of the connection at `slot`; nil if there is none.
    func addElement(at position: Int, ofSlot slot: Int) -> Int? {
        guard var client = slots[slot], let free = slots.nextSlot else { return nil }
        client.element = position
        slots.insert(client)
        return free
    }

    func removeElement(slot: Int) {
        slots.remove(slot: slot)
    }

    /// Marks active connections as recently used, so that those longest without a request to the node are evicted
    /// first.
    private func renewSeats() {
        var used: [Seat] = []
        for slot in slots.indices where slots.takeActivity(slot: slot) || feed.has(slot) {
            if let seat = slots[slot]?.seat { used.append(seat) }
        }
        if !used.isEmpty { budget.renew(used) }
    }

    // MARK: The node

    /// Hands a request's step to the node, whose reply goes to the connection at `slot`.
    func submit(_ step: RequestStep, slot: Int) throws(HTTPFailure) {
        switch step {
        case .respond, .write: break
        // Its writes are submitted by themselves, but the connection counts as active.
        case .serveEach: _ = slots.beginRequest(slot: slot)
        case .propose(let proposal, _):
            slots.noteSubmission(slot: slot, at: now)
            service.write(proposal, for: Caller(sinks.writes, requestID: slots.beginRequest(slot: slot)))
        case .query(let query, var options, isLarge: false, _):
            options.token = token(of: slot)
            slots.noteSubmission(slot: slot, at: now)
            service.read(query, options, for: Caller(sinks.reads, requestID: slots.beginRequest(slot: slot)))
        case .query(let query, var options, isLarge: true, _):
            options.token = token(of: slot)
            sendInTurn(sinks.reads, slot: slot) { [self, options, now] in
                slots.noteSubmission(slot: slot, at: now)
                // The client may have left while the read was queued.
                let hasWaited = self.now > now
                if hasWaited, slots[slot]?.connection.hasLeftBeforeStart == true { noteInputClosed(slot: slot) }
                service.read(query, options, for: $0)
            }
        case .readFolder(let query, _):
            sharedReads.read(
                query, for: slots.beginRequest(slot: slot), of: source(of: slot), token: token(of: slot),
                replyingTo: sinks.folders
            ) { [self] in slots.slot(of: $0) != nil }
        case .administer(let request, let forwards, let stamp, _):
            service.administer(
                request, forwards: forwards, stamp: stamp,
                for: Caller(sinks.changes, requestID: slots.beginRequest(slot: slot)))
        case .report(let subject, let nodeName, _):
            service.report(subject, of: nodeName, for: Caller(sinks.reports, requestID: slots.beginRequest(slot: slot)))
        case .catchUp: sharedReads.catchUp(for: slots.beginRequest(slot: slot), replyingTo: sinks.catchUps)
        case .backUp(let options, _): backUp(.begin(options), slot: slot)
        case .watch(let request, _, _):
            guard let connection = slots[slot]?.connection else { return }
            try feed.add(request, for: connection, slot: slot, of: source(of: slot))
            connection.markAsLongPoll()
        }
    }

    func backUp(_ step: BackupStep, slot: Int) {
        sendInTurn(sinks.backups, slot: slot) { [service] in service.backUp(step, for: $0) }
    }

    /// Retries a write after a pause, unless the client has left by then, as it may if the node was suspended.
    ///
    /// - Returns: false if there is no time left.
    func schedule(_ retry: WriteRetries.Retry, slot: Int) -> Bool {
        let proposal = retry.proposal
        let left = options.commitTimeout - Self.tick * (now - retry.firstSentAt).ticks
        guard left > retry.pause else { return false }
        let requestID = slots.beginRequest(slot: slot)
        eventLoop.assumeIsolated().scheduleTask(in: retry.pause) { [self] in
            guard let slot = slots.slot(of: requestID) else { return }
            _ = connection(at: slot)?.reserve(0)
            if slots[slot]?.connection.hasLeftBeforeStart == false {
                slots.noteSubmission(slot: slot, at: retry.firstSentAt)
                service.write(proposal, for: Caller(sinks.writes, requestID: requestID))
                eventLoop.assumeIsolated().scheduleTask(in: left - retry.pause) { [self] in
                    complete(Reply(requestID: requestID, outcome: .unknown(.timedOut)))
                }
            } else {
                complete(Reply(requestID: requestID, outcome: .notApplied(.notLeader(leader: nil))))
            }
        }
        return true
    }

    /// Sends a request whose reply may be large, once the ``PageQueue`` admits it.
    private func sendInTurn<Outcome>(_ sink: ReplySink<Outcome>, slot: Int, _ send: @escaping (Caller<Outcome>) -> Void)
    {
        let caller = Caller(sink, requestID: slots.beginRequest(slot: slot))
        if pages.admit(caller.requestID, of: source(of: slot)) {
            send(caller)
        } else {
            slots[slot]?.sendPage = { send(caller) }
        }
    }

    private func readWaitingPages() {
        while let requestID = pages.next() {
            if let slot = slots.slot(of: requestID), let send = slots[slot]?.sendPage.take() {
                send()
            } else {
                pages.end(requestID)
            }
        }
    }

    /// The client at `slot` has closed its side of the connection.
    func noteInputClosed(slot: Int) {
        slots.noteInputClosed(slot: slot, at: now)
    }

    /// Drops any future reply to the request in progress on `slot`, and cancels its pending retry or watch.
    func cancelRequest(slot: Int) {
        feed.remove(slot)
        slots.cancelRequest(slot: slot)
        slots[slot]?.sendPage = nil
    }

    // MARK: Shared resources

    private func token(of slot: Int) -> TokenID { slots[slot]?.connection.tokenID ?? 0 }

    func source(of slot: Int) -> SourceAddress {
        var source = slots[slot]?.seat.source ?? SourceAddress(nil)
        source.token = token(of: slot).rawValue
        return source
    }

    /// Resizes the reservation of the request at `slot`. Returns false if there is no room.
    func changeBodyMemory(by count: Int, slot: Int) -> Bool {
        guard count > 0 else {
            bodies.release(-count, of: slot)
            return true
        }
        guard let displaced = bodies.take(count, for: slot, of: source(of: slot)) else { return false }
        for other in displaced where other != slot { slots[other]?.connection.evictBody() }
        // It may have begun to hold memory under another token, whose share is now the largest.
        guard displaced.contains(slot) else { return true }
        bodies.remove(slot)
        return false
    }

    /// Reserves `count` bytes for a response until ``releaseAnswer(_:slot:)``. Returns false if there is no room.
    func holdAnswer(_ count: Int, slot: Int) -> Bool {
        makeRoom(closing: answers.hold(count, slot: slot, of: source(of: slot)))
    }

    /// The same for a body that other connections may be sending too, until ``stopSharing(slot:)``.
    func share(_ body: ByteBuffer, slot: Int) -> Bool {
        makeRoom(closing: answers.share(body, slot: slot, of: source(of: slot)))
    }

    func stopSharing(slot: Int) {
        answers.stopSharing(slot: slot)
    }

    private func makeRoom(closing displaced: [Int]?) -> Bool {
        guard let displaced else { return false }
        // Their responses are partly sent, so no error response can follow.
        for slot in displaced { slots[slot]?.connection.close() }
        return true
    }

    func releaseAnswer(_ count: Int, slot: Int) {
        answers.release(count, slot: slot)
    }

    // MARK: Time and shutdown

    /// Closes each connection after its next response, and idle connections after a short delay.
    ///
    /// - Returns: succeeds once the last connection is closed.
    package func stop() -> EventLoopFuture<Void> {
        eventLoop.preconditionInEventLoop()
        if let drained { return drained.futureResult }
        let drained = eventLoop.makePromise(of: Void.self)
        self.drained = drained
        for slot in slots.indices {
            connection(at: slot)?.stop()
            deadlineChecks.set(slot, to: now)
        }
        feed.close()
        finishStoppingIfDrained()
        return drained.futureResult
    }

    func closeAll() {
        eventLoop.preconditionInEventLoop()
        for slot in slots.indices { connection(at: slot)?.close() }
    }

    private func startSweeping() {
        commonFields.update()
        pauses.tick(at: eventLoop.now)
        sweeper = eventLoop.scheduleRepeatedTask(initialDelay: Self.tick, delay: Self.tick) { [self] _ in
            now += .tick
            pauses.tick(at: eventLoop.now)
            commonFields.update()
            if now.isMultiple(of: Self.renewalInterval) { renewSeats() }
            feed.tick()
            for slot in deadlineChecks.takeExpired(at: now) {
                guard let connection = connection(at: slot) else { continue }
                connection.checkDeadline()
                deadlineChecks.set(slot, to: connection.exchange.nextCheck(after: now))
            }
            for slot in SlotTimers.staggered(slots.indices.count, every: checkInterval, at: now) {
                connection(at: slot)?.checkAcknowledgements()
            }
        }
    }

    private func finishStoppingIfDrained() {
        guard let drained, slots.connectionCount == 0 else { return }
        sweeper?.cancel()
        storedSinks = nil
        sharedReads.stop()
        drained.succeed()
    }
}
