import NIOCore
import NIOHTTP1
import VikNetwork
import VikPlatform
import VikService
import VikWire

/// One client connection. It reports events to ``HTTPExchange`` and performs the resulting actions. Bound to its event
/// loop. Only this type and ``RequestDecoder`` depend on the HTTP server.
///
/// The node handles one request of a connection at a time. Parts of later requests wait in a queue, and nothing more is
/// read or parsed until it is empty. Each request starts in its own turn, so that a pipelining client does not delay
/// others. A response is written as one buffer, so the pipeline has no encoder.
///
/// Exclusivity checks are off for the state that every request changes: no access to it calls back into the connection.
final class HTTPConnection: ChannelDuplexHandler, GroupConnection {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private static let memoryPerURLByte: Int = 16
    private static let noBody = ByteBuffer()
    static let unansweredReason: String = "the connection ended before the answer"

    let loop: GatewayLoop
    let decoder: RequestDecoder
    @exclusivity(unchecked) var context: ChannelHandlerContext?
    /// Nil in a simulation.
    private var descriptor: NIOBSDSocket.Handle?
    /// Nil: the connection was not admitted, or is closed.
    @exclusivity(unchecked) var slot: Int?
    /// The connection is in the reserve, which is for probes and operators.
    private var isReserved = false
    /// Nothing can make the node reject the client for being on another machine.
    private var isAdmitted: Bool
    /// The client's identity in the audit log; nil if there is no audit log.
    var client: AuditRecord.Client?

    @exclusivity(unchecked) var exchange: HTTPExchange
    @exclusivity(unchecked) var current = RequestState()
    /// What the request in progress holds of `-max-body-memory`. Only ``reserve(_:)`` asks for a change.
    @exclusivity(unchecked) private var reservedBytes: Int = 0
    /// The id of the last request's valid token, or 0. It outlasts the request, because the loop charges unread
    /// responses to it.
    var tokenID: TokenID = 0
    private(set) var presence = ClientPresence()

    /// Starts small, because few clients pipeline requests.
    @exclusivity(unchecked) var queue = CircularBuffer<HTTPServerRequestPart>(initialCapacity: 1)
    /// Why the parser rejected the remaining input.
    private var malformation: HTTPFailure?
    /// How the incoming request's `Upgrade` field affects the parser.
    @exclusivity(unchecked) private var upgrade = UpgradeEffect.none
    private var readIsHeld = false
    /// A request has begun in this turn, so the next one waits for another.
    @exclusivity(unchecked) var hasHadTurn = false
    /// The loop will call ``takeTurn()``.
    private var awaitsTurn = false
    @exclusivity(unchecked) var needsFlush = false
    /// The total size of all responses.
    @exclusivity(unchecked) var writtenBytes = 0

    init(loop: GatewayLoop, decoder: RequestDecoder) {
        self.loop = loop
        self.decoder = decoder
        isAdmitted = !loop.options.mayBeLocal
        exchange = HTTPExchange(loop.timeouts, isReserved: false, at: loop.now)
    }

    // MARK: Called by the loop

    /// Marks the request as waiting for other clients' writes, so that it does not count as slow.
    func markAsLongPoll() {
        current.timer = nil
        perform(report(.longWait))
    }

    func checkDeadline() {
        guard loop.now >= exchange.deadline.tick else { return }
        let action = report(.tick)
        guard action != .none else { return }
        if action == .close, untakenBytes > 0, !loop.isStopping {
            loop.warn(ofSlowReaderAt: context?.remoteAddress)
            if let slot, loop.feed.has(slot) { loop.service.gatewayMetrics.observeLostWatcher() }
        }
        perform(action)
        resume()
    }

    private func takeTurn() {
        awaitsTurn = false
        if slot != nil { resume() }
    }

    /// Evicts this connection to make room for another.
    func evict() {
        perform(report(.displaced))
    }

    /// Drops this request's body to make room for another client's.
    func evictBody() {
        reservedBytes = 0
        // The request may be waiting to be forwarded again.
        if let slot { loop.cancelRequest(slot: slot) }
        rejectBody()
        // Continue in a later turn: the next request may need room too, and the other client's is still being handled.
        guard !awaitsTurn else { return }
        awaitsTurn = true
        loop.turns.awaitTurn(takeTurn)
    }

    /// Closes the connection after the next response, or shortly if it is idle.
    func stop() {
        perform(report(.stop))
        resume()
    }

    /// Closes the connection if the client's machine no longer acknowledges responses, even if it still sends data.
    func checkAcknowledgements() {
        guard let context else { return }
        ClientSocket.ifUnacknowledged(context.channel, repeated: loop.options.maxRepetitions) { [self] in close() }
    }

    func close() {
        guard let context else { return }
        ClientSocket.letKernelGiveUp(context.channel)
        context.close(promise: nil)
    }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        descriptor = ClientSocket.descriptor(of: context.channel)
        if loop.auditLog != nil {
            client = AuditRecord.Client(address: context.channel.remoteAddress?.ipAddress ?? "")
        }
        guard let admission = loop.admit(self, from: SourceAddress(context.channel.remoteAddress)) else { return }
        slot = admission.slot
        isReserved = admission.isReserved
        exchange = HTTPExchange(loop.timeouts, isReserved: isReserved, at: loop.now)
    }

    func channelActive(context: ChannelHandlerContext) {
        if slot == nil { close() }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        if let group = current.group, group.isRunning {
            group.abandon(because: Self.unansweredReason)
        } else if let client {
            switch exchange.state {
            // The node executes the request anyway.
            case .waiting, .sending: current.request?.audit(by: client, nil, because: Self.unansweredReason)
            case .idle, .receiving, .discarding, .lingering: break
            }
        }
        if case .backup(let id)? = current.source { loop.service.abandonBackup(id) }
        if current.dialect.needsCleanup { current.request?.cleanUp() }
        current.body = nil
        _ = reserve(0)
        if let slot { loop.remove(slot: slot) }
        slot = nil
        self.context = nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let part = unwrapInboundIn(data)
        // The parser should have stopped, so it may interpret these bytes differently than the client intended.
        guard !decoder.isRestartDue else { return close() }
        if case .head(let head) = part { upgrade = UpgradeEffect(head.headers) }
        if case .end = part {
            switch upgrade {
            case .none: break
            case .stopsParser: decoder.restart()
            // The connection closes after the response.
            case .unclear: decoder.ignoreRest()
            }
        }
        if queue.isEmpty, mayHandle(part) {
            handle(part)
        } else {
            queue.append(part)
            decoder.pause()
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        current.pieces.noteEndOfRead()
        flush()
        endTurn()
    }

    /// Reading continues while the node handles a request, and pauses only if the client sends more before the
    /// response. A client that does not pipeline therefore causes no selector updates.
    func read(context: ChannelHandlerContext) {
        if queue.isEmpty {
            context.read()
        } else {
            readIsHeld = true
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        let isWritable = context.channel.isWritable
        perform(report(.writable(isWritable)))
        guard isWritable else { return }
        current.group?.sendLinesSoon()
        resume()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        switch event {
        case ChannelEvent.inputClosed:
            presence.noteInputClosed(
                at: loop.eventLoop.now, awaitsLockRequest: current.dialect.needsCleanup && queue.isEmpty)
            if let slot { loop.noteInputClosed(slot: slot) }
            current.group?.noteInputClosed()
            perform(report(.inputClosed))
            resume()
        case let opened as SecureChannel.Opened where client != nil:
            client?.certificate = opened.certificate.subject
            client?.fingerprint = opened.certificate.shortFingerprint
        default: break
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        switch error {
        case let error as HTTPParserError:
            if error.isHTTP2Preface { loop.warn(ofHTTP2ClientAt: context.remoteAddress) }
            malformation = .unparsable(error)
        case let error as SecureChannelError:
            if let client,
                let omitted = loop.accessLog.admitAuditLine(of: .anonymous, from: client.address, at: loop.now)
            {
                loop.auditLog?.write(AuditRecord(client: client, reason: error.description, omitted: omitted))
            }
            return close()
        default: return close()
        }
        perform(report(.malformed))
        resume()
    }

    // MARK: The exchange

    func report(_ event: HTTPExchange.Event) -> HTTPExchange.Action {
        exchange.handle(event, at: loop.now, taken: takenBytes)
    }

    func perform(_ action: HTTPExchange.Action) {
        switch action {
        case .none: break
        case .sendContinue: write(ByteBuffer(staticString: "HTTP/1.1 100 Continue\r\n\r\n"))
        case .serve: serveInTurn()
        case .askForPart:
            guard let slot, let source = current.source else { return close() }
            switch source {
            case .backup(let id): loop.backUp(.next(id), slot: slot)
            case .feed: loop.feed.partWasSent(slot)
            case .sharedBody(let rest): finishSharedBody(rest, slot: slot)
            }
        case .reject(let reason): reject(reason)
        case .linger: linger()
        case .closeOutput: context?.close(mode: .output, promise: nil)
        case .close: close()
        case .route, .keepBody, .respond: preconditionFailure("done by whoever reported the head, body or answer")
        }
    }

    /// Processes queued input: the rest of the current request, and the next one.
    func resume() {
        while let part = queue.first, mayHandle(part) {
            queue.removeFirst()
            handle(part)
        }
        if queue.isEmpty { decoder.resume() }
        // The decoder may just have queued more parts.
        if queue.isEmpty { perform(report(.drained)) }
        flush()
        endTurn()
        if readIsHeld, queue.isEmpty {
            readIsHeld = false
            context?.read()
        }
    }

    private func mayHandle(_ part: HTTPServerRequestPart) -> Bool {
        if hasHadTurn, case .head = part { return false }
        return exchange.takesInput
    }

    private func endTurn() {
        hasHadTurn = false
        guard !queue.isEmpty, exchange.takesInput, !awaitsTurn else { return }
        awaitsTurn = true
        loop.turns.awaitTurn(takeTurn)
    }

    private func handle(_ part: HTTPServerRequestPart) {
        switch part {
        case .head(let head): begin(head)
        case .body(let bytes):
            decoder.dueBodyBytes -= bytes.readableBytes
            current.pieces.add(bytes: bytes.readableBytes)
            let areTooSmall = current.pieces.areTooSmall
            switch report(.body(bytes.readableBytes)) {
            case .keepBody where areTooSmall:
                answer(.badFraming("the body comes in chunks of a few bytes: send larger ones"))
            case .keepBody: keep(bytes)
            case _ where areTooSmall: close()
            case let action: perform(action)
            }
        case .end:
            perform(report(.end))
            if exchange.ignoresInput { decoder.ignoreRest() }
        }
    }

    /// Makes every decision that needs only the head: redirects, rejections, and the response to `Expect`.
    private func begin(_ head: HTTPRequestHead) {
        current = RequestState(dialect: Dialect(of: head.uri, loop.options), isHTTP10: head.version.minor == 0)
        var framing = ResponseFraming(omitsBody: RequestMethod(head.method) == .head)
        if !head.isKeepAlive {
            framing.connection = .close
        } else if current.isHTTP10 {
            framing.connection = .keepAlive
        }
        if isReserved, let slot {
            // The connection may stay if there is room again.
            isReserved = !loop.settle(slot: slot)
            if isReserved { framing.connection = .close }
        }
        if loop.options.slowThreshold != nil {
            current.timer = RequestTimer(traceparent: head.headers.first(name: "traceparent"))
        }
        do throws(HTTPFailure) {
            route(head, try RequestFields(head.headers, isHTTP10: current.isHTTP10), framing)
        } catch {
            current.isRejectedWrite = Self.isWrite(head)
            if reportHead(framing, awaitsContinue: false) { answer(error) }
        }
    }

    /// Whether a request that was rejected before it was routed would have written.
    private static func isWrite(_ head: HTTPRequestHead) -> Bool {
        guard let target = try? RequestTarget.originForm(head.uri).target else { return false }
        return EndpointTable.isWrite(RequestMethod(head.method), target)
    }

    /// - Returns: whether the request gets a response.
    private func reportHead(_ framing: ResponseFraming, awaitsContinue: Bool) -> Bool {
        let action = report(.head(framing, awaitsContinue: awaitsContinue))
        if action == .route { hasHadTurn = true } else { perform(action) }
        return action == .route
    }

    private func route(_ head: HTTPRequestHead, _ fields: RequestFields, _ framing: ResponseFraming) {
        var framing = framing
        decoder.dueBodyBytes = fields.contentLength ?? 0
        // No tunnel is opened, but the client may send tunnel data without waiting for the response.
        if case .CONNECT = head.method { framing.connection = .close }
        if fields.asksUpgrade, UpgradeEffect(head.headers) == .unclear { framing.connection = .close }
        current.allowedOrigin = loop.browserRules.allowedOrigin(of: fields.source)
        current.mayShowDialog = fields.source.mayShowDialog
        guard reportHead(framing, awaitsContinue: fields.expectsContinue && fields.hasBody) else { return }
        do throws(HTTPFailure) {
            let request = try ClientRequest(
                RequestMethod(head.method), head.uri, in: current.dialect, fields, from: remoteAddress, loop)
            current.request = request
            if request.endpoint.traits.contains(.isGroup) { current.group = WriteGroup(fields, on: self, loop) }
            // The mode can change while the connection is open.
            if !isAdmitted, !loop.authenticator.isEnforcing {
                try LocalAccess.admit(context?.channel, to: loop.service.status, isAdminPort: loop.isAdmin)
                isAdmitted = true
            }
            let requestLimits = try request.requestLimits(fields, isReserved: isReserved, isLocal: isLocal)
            tokenID = request.tokenID
            // A watch's filter is built from its URL, and would wait for the body outside the watchers' budget.
            if fields.hasBody { current.bytes = head.uri.utf8.count * Self.memoryPerURLByte }
            guard reserve(current.bytes) else { throw .tooManyBodies }
            perform(report(.accepted(requestLimits)))
            // A doubtful token is checked while a large body arrives. Otherwise anybody could hold memory for a body
            // by making up a token.
            let mayBeLarge = fields.hasBody && (fields.contentLength ?? .max) >= GatewayOptions.countedBodyBytes
            if let slot, request.needsCatchUp, requestLimits.keepsBody, mayBeLarge {
                current.isCheckingToken = true
                try loop.submit(.catchUp(heldBytes: 0), slot: slot)
            }
        } catch {
            answer(error)
        }
    }

    /// Drops the reply to a check that the body, or a response, has overtaken.
    func stopCheckingToken() {
        guard current.isCheckingToken, let slot else { return }
        current.isCheckingToken = false
        loop.cancelRequest(slot: slot)
    }

    private func keep(_ bytes: ByteBuffer) {
        current.bytes += bytes.readableBytes
        guard reserve(current.bytes) else { return rejectBody() }
        if current.body == nil {
            current.body = bytes
        } else {
            current.body?.writeImmutableBuffer(bytes)
        }
    }

    /// Forgets the request in progress. The rest of its body may still arrive, so its pieces go on being counted.
    func finishRequest() {
        _ = reserve(0)
        current = RequestState(pieces: current.pieces)
    }

    /// Sets how much memory the request in progress holds.
    ///
    /// - Returns: false if there is no room for an increase.
    func reserve(_ bytes: Int) -> Bool {
        let counted: Int = bytes < GatewayOptions.countedBodyBytes ? 0 : bytes
        guard counted != reservedBytes, let slot else { return true }
        guard loop.changeBodyMemory(by: counted - reservedBytes, slot: slot) else { return false }
        reservedBytes = counted
        return true
    }

    private func rejectBody() {
        answer(.tooManyBodies)
    }

    private func serveInTurn() {
        guard let slot else { return close() }
        current.timer?.start = MonotonicClock.now
        let bytes: Int = current.body?.readableBytes ?? 0
        guard bytes >= TurnScheduler.minQueuedBytes, let traits = current.request?.endpoint.traits,
            !traits.contains(.renewsLeases)
        else { return serve() }
        let body = TurnScheduler.Body(bytes: bytes, isGroup: traits.contains(.isGroup))
        guard !loop.turns.admits(body) else { return serve() }
        current.awaitsParsing = true
        loop.turns.awaitTurn(for: body, of: loop.source(of: slot)) { [self] in
            // It may have been answered or closed meanwhile.
            guard current.awaitsParsing, self.slot != nil else { return }
            current.awaitsParsing = false
            serve()
            resume()
        }
    }

    /// Responds to a complete request, or hands it to the node.
    private func serve() {
        if current.dialect.needsCleanup { presence.noteLockRequest(at: loop.eventLoop.now) }
        do throws(HTTPFailure) {
            if current.request?.isForLeader == true, hasLeftBeforeStart { throw .givenUp }
            let body = current.body.take() ?? Self.noBody
            stopCheckingToken()
            guard let step = try current.request?.serve(body) else { return }
            try take(step)
        } catch {
            answer(error)
        }
    }

    private func reject(_ reason: HTTPExchange.Reason) {
        switch reason {
        case .malformed:
            guard let malformation else { return close() }
            answer(malformation)
        case .bodyTooLarge: answer(current.request?.bodyFailure ?? .bodyWithoutUse)
        case .bodyTooSlow: answer(.bodyTooSlow)
        case .noReply:
            guard let slot, let request = current.request else { return close() }
            loop.cancelRequest(slot: slot)
            answer(.unanswered(request.endpoint))
        case .noRequest: answer(.tooManyConnections(loop.budget.maxConnections))
        }
    }

    var socket: ClientPresence.Socket {
        guard let context else { return .closed }
        guard let descriptor else { return .open }
        // Once the channel is closed, its descriptor may be another's.
        guard context.channel.isActive else { return .closed }
        return ClientSocket.state(of: descriptor)
    }

    var hasLeftBeforeStart: Bool { ClientPresence.hasLeftBeforeStart(socket) }

    /// NIO asked the system for it when it accepted the connection.
    var remoteAddress: SocketAddress? { context?.channel.remoteAddress }

    var isWritable: Bool { context?.channel.isWritable ?? false }

    /// Whether the client is on this machine.
    private var isLocal: Bool { remoteAddress?.isLoopback ?? false }
}
