import Logging
import NIOCore
import VikWire

/// The gateway's state on one event loop: connections, request tokens and the clock for timeouts. Bound to that loop,
/// except for ``deliver(_:)``, which the node calls from its own threads.
///
/// A token is a connection's slot and that slot's generation, which changes with each request, with its reply, and when
/// the connection closes. A reply that comes too late finds another generation and is dropped.
///
/// `@unchecked Sendable`: `deliver` touches only immutable state; everything else runs on `eventLoop`, as preconditions
/// check.
package final class GatewayLoop: ReplySink, RequestHost, @unchecked Sendable {
    private struct Slot {
        var connection: HTTPConnection?
        var seat: ConnectionBudget.Seat?
        var generation: UInt64 = 0
        /// The generation at the last ``GatewayLoop/renewSeats()``.
        var renewedGeneration: UInt64 = 0
        /// A queued page read.
        var page: (query: Query, options: ReadOptions)?
    }

    let eventLoop: any EventLoop
    let service: any KeyValueService
    let options: GatewayOptions
    let redirect: LeaderRedirect
    let auditLog: AuditLog?

    /// In ticks, the unit of all deadlines: one sweep over the connections replaces a timer for each request.
    private(set) var now: UInt64 = 1
    let times: HTTPExchange.Times
    private static let tick = TimeAmount.milliseconds(100)
    private static let slotBits = 24
    private static let ticksBetweenRenewals: UInt64 = 10
    /// A minute.
    private static let ticksBetweenReminders: UInt64 = 600

    private(set) var commonFields = CommonFields()

    let budget: ConnectionBudget
    private let ticksBetweenChecks: UInt64
    private let logger: Logger
    /// The leader's address that the last warning was about.
    private var warnedAddress: String?
    private var slowRequests: SlowRequests?
    private var slowReaders = Reminder(first: ticksBetweenReminders, longest: 60 * ticksBetweenReminders)
    private var slots: [Slot] = []
    private var freeSlots: [Int] = []
    private var connectionCount = 0
    private var sweeper: RepeatedTask?
    /// Bytes held per slot for large incoming bodies, and for large responses that clients have not read yet.
    private var bodies: Quota<Int>
    private var answers: Quota<Int>
    private var pages: PageQueue
    let feed: ChangeFeed
    /// Connections with pipelined requests, in the order of their turns.
    private var turns = CircularBuffer<HTTPConnection>()
    private var isRoundDue = false
    /// The pause between rounds of turns. It is needed because the event loop polls its sockets only when no task is
    /// due.
    private static let roundPause = TimeAmount.microseconds(50)
    /// Turns per round, limited so that thousands of pipelining clients delay the others no more than a few do.
    private static let maxTurns = 64
    /// How long the loop may spend on responses and turns before it polls its sockets again. A large response takes
    /// milliseconds, and more may arrive before it is done.
    private static let maxBusyNanoseconds: UInt64 = 5_000_000
    /// Spent since the last round.
    private var busyNanoseconds: UInt64 = 0
    /// Replies deferred to the next round, and when the node delivered them.
    private var heldReplies = CircularBuffer<(replies: ArraySlice<Reply>, since: UInt64)>()

    /// Set when this loop stops. Succeeds once its last connection is closed.
    private var drained: EventLoopPromise<Void>?
    var isStopping: Bool { drained != nil }

    package init(
        eventLoop: any EventLoop, service: any KeyValueService, options: GatewayOptions, redirect: LeaderRedirect,
        budget: ConnectionBudget, auditLog: AuditLog?, logger: Logger
    ) {
        self.eventLoop = eventLoop
        self.service = service
        self.options = options
        self.redirect = redirect
        self.auditLog = auditLog
        self.budget = budget
        self.logger = logger
        slowRequests = options.slowNanoseconds.map { SlowRequests(limit: $0, logger: logger) }
        times = HTTPExchange.Times(options, tick: Self.tick)
        ticksBetweenChecks = UInt64(max(1, options.acknowledgementInterval.nanoseconds / Self.tick.nanoseconds))
        bodies = Quota(limit: options.maxCollectedBytes)
        answers = Quota(limit: options.maxUnsentBytes)
        pages = PageQueue(limit: options.maxPages)
        feed = ChangeFeed(eventLoop: eventLoop, service: service, options)
    }

    /// The event loop's clock, which a simulation controls.
    private var nanoseconds: UInt64 { eventLoop.now.uptimeNanoseconds }

    /// Whether this serves `-admin-addr`.
    var isAdmin: Bool { options.adminAccess == .everyone }

    /// Logs that clients cannot be redirected to the address that the leader announces. Logs once per address.
    func warn(ofLeaderAt address: String) {
        guard warnedAddress != address else { return }
        warnedAddress = address
        logger.warning(
            """
            clients cannot be redirected: the API address that the leader announces is none, or leads to this node; \
            start each node with its own -advertise-addr
            """, metadata: ["address": "\(address)"])
    }

    /// Logs that a client was disconnected for falling below ``GatewayOptions/minTransferRate``. Rate-limited.
    func warn(ofSlowReaderAt address: SocketAddress?) {
        guard slowReaders.isDue("", at: now) else { return }
        logger.warning(
            """
            a client was cut off before it had its answer, because it takes less than \
            \(GatewayOptions.minTransferRate) bytes a second: let it read on, or ask for less at a time
            """, metadata: ["address": "\(address?.ipAddress ?? "unknown")"])
    }

    /// Called when a response is sent. Logs the request if it was slow.
    func note(_ timer: RequestTimer, _ method: RequestMethod, _ endpoint: Endpoint, _ status: HTTPStatus) {
        slowRequests?.note(timer, method, endpoint, status)
    }

    package func deliver(_ replies: [Reply]) {
        let delivery = nanoseconds
        eventLoop.execute { [self] in complete(replies[...], since: delivery) }
    }

    /// Sends responses in the order of the replies. When the time budget runs out, defers the rest to the next round.
    private func complete(_ replies: ArraySlice<Reply>, since delivery: UInt64) {
        let (start, before) = (nanoseconds, busyNanoseconds)
        var writes = 0
        for (position, reply) in zip(replies.indices, replies) {
            guard busyNanoseconds < Self.maxBusyNanoseconds else {
                heldReplies.append((replies[position...], delivery))
                scheduleRound()
                break
            }
            complete(reply)
            if case .written = reply.outcome {
                writes += 1
            } else {
                busyNanoseconds = before + nanoseconds - start
            }
        }
        let end = nanoseconds
        busyNanoseconds = before + end - start
        if writes > 0 { service.observeAnswers(writes, nanoseconds: end - delivery) }
        readWaitingPages()
        // Hand over now. At the end of the turn, the next round could become due first and starve the sockets.
        service.handOver()
    }

    private func complete(_ reply: Reply) {
        pages.end(reply.token)
        guard let slot = slot(of: reply.token) else {
            // The client is gone, but the node still holds the state it was streaming.
            if case .answered(.part(let part), _) = reply.outcome { abandonStream(part.id) }
            return
        }
        slots[slot].generation += 1
        slots[slot].connection?.complete(reply)
    }

    /// Nil: the request with this token is no longer in progress.
    private func slot(of token: UInt64) -> Int? {
        let slot = Int(token & (1 << Self.slotBits - 1))
        return slots[slot].generation == token >> Self.slotBits ? slot : nil
    }

    /// The node's status as reported to clients (invariant 36).
    var status: NodeStatus { service.status.told }

    /// What the loop holds for its clients.
    package var usage: (connections: Int, bytes: Int, feed: FeedUsage) {
        (connectionCount, bodies.total + answers.total, feed.usage)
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
        guard !isStopping, slots.count < 1 << Self.slotBits || !freeSlots.isEmpty else { return nil }
        let slot = freeSlots.last ?? slots.count
        let seat = ConnectionBudget.Seat(of: source) { [self] seat in
            eventLoop.execute { [self] in
                if slots[slot].seat == seat { slots[slot].connection?.makeWay() }
            }
        }
        guard let place = budget.take(seat, isAdmin: isAdmin) else { return nil }
        if sweeper == nil { startSweeping() }
        connectionCount += 1
        if freeSlots.popLast() == nil { slots.append(Slot()) }
        slots[slot].connection = connection
        slots[slot].seat = seat
        return (slot, isReserved: place == .reserved)
    }

    /// Whether a connection in the reserve may stay, because there is room again.
    func settle(slot: Int) -> Bool {
        slots[slot].seat.map(budget.settle) ?? false
    }

    func remove(slot: Int) {
        eventLoop.preconditionInEventLoop()
        voidToken(slot: slot)
        answers.remove(slot)
        if let seat = slots[slot].seat { budget.release(seat) }
        slots[slot].seat = nil
        slots[slot].connection = nil
        freeSlots.append(slot)
        connectionCount -= 1
        finishStoppingIfDrained()
    }

    /// Marks active connections as recently used, so that those longest without a request to the node are evicted
    /// first.
    private func renewSeats() {
        var used: [ConnectionBudget.Seat] = []
        for slot in slots.indices where slots[slot].generation != slots[slot].renewedGeneration || feed.has(slot) {
            slots[slot].renewedGeneration = slots[slot].generation
            if let seat = slots[slot].seat { used.append(seat) }
        }
        if !used.isEmpty { budget.renew(used) }
    }

    // MARK: The node

    /// Proposes a write for the connection at `slot`.
    func write(_ proposal: Proposal, slot: Int) {
        service.write(proposal, for: nextCaller(slot: slot))
    }

    /// Retries a write after a pause, unless the client has left by then, as it may if the node was suspended.
    ///
    /// - Parameter firstSentAt: the tick of the first attempt, whose deadline applies.
    /// - Returns: false if there is no time left, or no room to hold the write.
    func repeatWrite(_ proposal: Proposal, slot: Int, in pause: TimeAmount, firstSentAt: UInt64) -> Bool {
        let left = options.commitTimeout - Self.tick * (now - firstSentAt)
        guard left > pause else { return false }
        guard proposal.bytes < GatewayOptions.countedBodyBytes || collect(proposal.bytes, slot: slot) else {
            return false
        }
        let token = nextToken(slot: slot)
        eventLoop.assumeIsolated().scheduleTask(in: pause) { [self] in
            guard let slot = self.slot(of: token) else { return }
            releaseBody(slot: slot)
            if slots[slot].connection?.hasGivenUp == false {
                service.write(proposal, for: Caller(self, token: token))
                eventLoop.assumeIsolated().scheduleTask(in: left - pause) { [self] in
                    complete(Reply(token: token, outcome: .unknown(.timedOut)))
                }
            } else {
                complete(Reply(token: token, outcome: .notApplied(.notLeader(leader: nil))))
            }
        }
        return true
    }

    func read(_ query: Query, _ options: ReadOptions, slot: Int) {
        switch query {
        case .range, .pinned, .decide, .stream, .lease, .leases, .listing: readInTurn(query, options, slot: slot)
        case .get, .stateHash, .changes: service.read(query, options, for: nextCaller(slot: slot))
        }
    }

    /// Reads something that may be large, once the ``PageQueue`` admits it.
    func readInTurn(_ query: Query, _ options: ReadOptions, slot: Int) {
        let token = nextToken(slot: slot)
        if pages.admit(token, of: source(of: slot)) {
            service.read(query, options, for: Caller(self, token: token))
        } else {
            slots[slot].page = (query, options)
        }
    }

    /// Lets the node release a state that no client reads any more.
    func abandonStream(_ id: UInt64) {
        service.read(.stream(.abandon(id)), .stale, for: Caller(Nobody(), token: 0))
    }

    func watch(_ request: WatchRequest, slot: Int) throws(HTTPFailure) {
        guard let connection = slots[slot].connection else { return }
        try feed.add(request, for: connection, slot: slot, of: source(of: slot))
        connection.waitsForOthers()
    }

    private func readWaitingPages() {
        while let token = pages.next() {
            if let slot = slot(of: token), let page = slots[slot].page {
                slots[slot].page = nil
                service.read(page.query, page.options, for: Caller(self, token: token))
            } else {
                pages.end(token)
            }
        }
    }

    func administer(_ request: AdminRequest, passesOn: Bool, slot: Int) {
        service.administer(request, passesOn: passesOn, for: nextCaller(slot: slot))
    }

    func ask(_ subject: MemberQuestion.Subject, of nodeName: String, slot: Int) {
        service.ask(subject, of: nodeName, for: nextCaller(slot: slot))
    }

    /// Returns the token for the next request on `slot`, and invalidates the slot's earlier tokens.
    private func nextToken(slot: Int) -> UInt64 {
        slots[slot].generation += 1
        return slots[slot].generation << Self.slotBits | UInt64(slot)
    }

    private func nextCaller(slot: Int) -> Caller { Caller(self, token: nextToken(slot: slot)) }

    /// Drops any future reply to the request in progress on `slot`, and cancels its pending retry or watch.
    func voidToken(slot: Int) {
        feed.remove(slot)
        slots[slot].generation += 1
        slots[slot].page = nil
        releaseBody(slot: slot)
    }

    // MARK: Shared resources

    private func source(of slot: Int) -> SourceAddress {
        slots[slot].seat?.source ?? SourceAddress(nil)
    }

    /// Reserves `count` more bytes for the body arriving at `slot`. Returns false if there is no room.
    func collect(_ count: Int, slot: Int) -> Bool {
        guard let displaced = bodies.take(count, for: slot, of: source(of: slot)) else { return false }
        for slot in displaced { slots[slot].connection?.giveUpBody() }
        return true
    }

    /// Releases the reservation of a body that is complete or abandoned.
    func releaseBody(slot: Int) {
        bodies.remove(slot)
    }

    /// Reserves `count` bytes for a response until ``releaseAnswer(_:slot:)``. Returns false if there is no room.
    func holdAnswer(_ count: Int, slot: Int) -> Bool {
        guard let displaced = answers.take(count, for: slot, of: source(of: slot)) else { return false }
        // Their responses are partly sent, so no error response can follow.
        for slot in displaced { slots[slot].connection?.close() }
        return true
    }

    func releaseAnswer(_ count: Int, slot: Int) {
        answers.release(count, of: slot)
    }

    /// Queues a connection for a turn.
    func awaitTurn(_ connection: HTTPConnection) {
        turns.append(connection)
        scheduleRound()
    }

    private func scheduleRound() {
        guard !isRoundDue else { return }
        isRoundDue = true
        eventLoop.assumeIsolated().scheduleTask(in: Self.roundPause) { [self] in
            busyNanoseconds = 0
            let replies = heldReplies
            heldReplies = []
            for (replies, delivery) in replies { complete(replies, since: delivery) }
            let start = nanoseconds
            for _ in 0..<min(turns.count, Self.maxTurns) {
                turns.removeFirst().takeTurn()
                if nanoseconds - start >= Self.maxBusyNanoseconds { break }
            }
            service.handOver()
            isRoundDue = false
            if !turns.isEmpty || !heldReplies.isEmpty { scheduleRound() }
        }
    }

    /// Closes each connection after its next response, and idle connections after a short delay.
    ///
    /// - Returns: succeeds once the last connection is closed.
    package func stop() -> EventLoopFuture<Void> {
        eventLoop.preconditionInEventLoop()
        if let drained { return drained.futureResult }
        let drained = eventLoop.makePromise(of: Void.self)
        self.drained = drained
        for slot in slots { slot.connection?.stop() }
        feed.close()
        finishStoppingIfDrained()
        return drained.futureResult
    }

    func closeAll() {
        eventLoop.preconditionInEventLoop()
        for slot in slots { slot.connection?.close() }
    }

    private func startSweeping() {
        commonFields.update()
        sweeper = eventLoop.scheduleRepeatedTask(initialDelay: Self.tick, delay: Self.tick) { [self] _ in
            now += 1
            commonFields.update()
            if now % Self.ticksBetweenRenewals == 0 { renewSeats() }
            feed.tick()
            for (position, slot) in slots.enumerated() {
                slot.connection?.checkDeadline()
                // Staggered, so that no single tick queries the kernel about every connection.
                if (now + UInt64(position)) % ticksBetweenChecks == 0 { slot.connection?.checkAcknowledgements() }
            }
        }
    }

    private func finishStoppingIfDrained() {
        guard let drained, connectionCount == 0 else { return }
        sweeper?.cancel()
        drained.succeed()
    }
}

/// For replies that no client waits for.
private final class Nobody: ReplySink {
    func deliver(_ replies: [Reply]) {}
}

extension HTTPExchange.Times {
    /// - Parameter tick: the length of a tick.
    init(_ options: GatewayOptions, tick: TimeAmount) {
        /// The number of ticks after which `time` is certain to have elapsed.
        func ticks(_ time: TimeAmount) -> UInt64 {
            UInt64(max(0, time.nanoseconds) / tick.nanoseconds) + 2
        }
        self.init(
            head: ticks(options.headerTimeout), reservedHead: ticks(options.reservedHeadTimeout),
            idle: ticks(options.idleTimeout), body: ticks(options.bodyTimeout), answer: ticks(options.answerTimeout),
            longAnswer: ticks(options.longAnswerTimeout), write: ticks(options.writeTimeout),
            transfer: ticks(options.maxTransferTime), linger: ticks(options.lingerTimeout),
            farewell: ticks(options.farewellTimeout),
            rate: TransferRate(
                bytesPerTick: GatewayOptions.minTransferRate * Int(tick.nanoseconds / 1_000_000) / 1_000,
                maxPause: ticks(options.maxTransferPause)))
    }
}
