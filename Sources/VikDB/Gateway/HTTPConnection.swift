import NIOCore
import NIOHTTP1
import VikWire

/// One client connection. It reports events to ``HTTPExchange`` and performs the resulting actions. Bound to its event
/// loop. Only this type and ``RequestDecoder`` depend on the HTTP server.
///
/// The node handles one request of a connection at a time. Parts of later requests wait in a queue, and nothing more is
/// read or parsed until it is empty. Each request starts in its own turn, so that a pipelining client does not delay
/// others. A response is written as one buffer, so the pipeline has no encoder.
final class HTTPConnection: ChannelDuplexHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let loop: GatewayLoop
    private let decoder: RequestDecoder
    private var context: ChannelHandlerContext?
    /// Nil: the connection was not admitted, or is closed.
    private var slot: Int?
    /// The connection is in the reserve, which is for probes and operators.
    private var isReserved = false
    /// The client's identity in the audit log; nil if there is no audit log.
    private var client: AuditRecord.Client?

    private var exchange: HTTPExchange
    /// The request in progress. Nil until its method and target are known to be valid.
    private var request: ClientRequest?
    /// Its body so far, counted by ``GatewayLoop/collect(_:slot:)`` once it is large.
    private var body: ByteBuffer?
    /// The number of pieces in the body, less one per read, and their total size.
    private var pieces = (count: 0, bytes: 0)
    /// The request's origin, if that origin may read the response.
    private var allowedOrigin: String?
    /// The request in progress is a write whose header fields were rejected.
    private var isRefusedWrite = false
    private var isHTTP10 = false
    /// Times the request in progress; nil without `-slow-request`.
    private var timer: RequestTimer?
    /// The source of the response being streamed. While it is set, no other response can be sent.
    private var source: PartSource?

    private enum PartSource {
        case node(UInt64)
        case feed
    }

    /// Starts small, because few clients pipeline requests.
    private var queue = CircularBuffer<HTTPServerRequestPart>(initialCapacity: 1)
    /// Why the parser rejected the remaining input.
    private var malformation: HTTPFailure?
    /// How the incoming request's `Upgrade` field affects the parser.
    private var upgrade = UpgradeEffect.none
    private var readIsHeld = false
    /// A request has begun in this turn, so the next one waits for another.
    private var hasHadTurn = false
    /// The loop will call ``takeTurn()``.
    private var awaitsTurn = false
    private var needsFlush = false
    /// The total size of all responses.
    private var writtenBytes = 0

    init(loop: GatewayLoop, decoder: RequestDecoder) {
        self.loop = loop
        self.decoder = decoder
        exchange = HTTPExchange(loop.times, isReserved: false, at: loop.now)
    }

    // MARK: Called by the loop

    /// The node's reply to the request in progress.
    func complete(_ reply: Reply) {
        guard request != nil, let slot else { preconditionFailure("a reply has the token of the request in progress") }
        if case .answered(.part(let part), let index) = reply.outcome {
            send(part.bytes, isLast: part.isLast, from: .node(part.id), at: index, slot: slot)
            return resume()
        }
        timer?.stages = reply.stages
        do throws(HTTPFailure) {
            if let response = try request?.response(to: reply.outcome) { answer(response) }
        } catch {
            answer(error)
        }
        resume()
    }

    /// Marks the request as waiting for other clients' writes, so that it does not count as slow.
    func waitsForOthers() {
        timer = nil
        perform(report(.longWait))
    }

    func checkDeadline() {
        let action = report(.tick)
        guard action != .none else { return }
        if action == .close, untakenBytes > 0, !loop.isStopping {
            loop.warn(ofSlowReaderAt: context?.remoteAddress)
            if let slot, loop.feed.has(slot) { loop.service.observeLostWatcher() }
        }
        perform(action)
        resume()
    }

    func takeTurn() {
        awaitsTurn = false
        if slot != nil { resume() }
    }

    /// Evicts this connection to make room for another.
    func makeWay() {
        perform(report(.displaced))
    }

    /// Drops this request's body to make room for another client's.
    func giveUpBody() {
        // The request may be waiting to be forwarded again.
        if let slot { loop.voidToken(slot: slot) }
        refuseBody()
        // Continue in a later turn: the next request may need room too, and the other client's is still being handled.
        guard !awaitsTurn else { return }
        awaitsTurn = true
        loop.awaitTurn(self)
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
        if loop.auditLog != nil {
            client = AuditRecord.Client(address: context.channel.remoteAddress?.ipAddress ?? "")
        }
        guard let admission = loop.admit(self, from: SourceAddress(context.channel.remoteAddress)) else { return }
        slot = admission.slot
        isReserved = admission.isReserved
        exchange = HTTPExchange(loop.times, isReserved: isReserved, at: loop.now)
    }

    func channelActive(context: ChannelHandlerContext) {
        if slot == nil { close() }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        if let client {
            switch exchange.state {
            // The node executes the request anyway.
            case .waiting, .sending:
                request?.audit(by: client, nil, because: "the connection ended before the answer")
            case .idle, .receiving, .discarding, .lingering: break
            }
        }
        if case .node(let id)? = source { loop.abandonStream(id) }
        _ = takeBody()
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
        // The end of a read also ends a piece, regardless of the client's chunk sizes.
        if pieces.count > 0 { pieces.count -= 1 }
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
        if isWritable { resume() }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        switch event {
        case ChannelEvent.inputClosed:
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
        case let error as HTTPParserError: malformation = .unparsable(error)
        case let error as SecureChannelError:
            if let client { loop.auditLog?.write(AuditRecord(client: client, reason: error.description)) }
            return close()
        default: return close()
        }
        perform(report(.malformed))
        resume()
    }

    // MARK: The exchange

    private func report(_ event: HTTPExchange.Event) -> HTTPExchange.Action {
        exchange.handle(event, at: loop.now, taken: takenBytes)
    }

    private func perform(_ action: HTTPExchange.Action) {
        switch action {
        case .none: break
        case .sendContinue: write(ByteBuffer(staticString: "HTTP/1.1 100 Continue\r\n\r\n"))
        case .serve: serve()
        case .askForPart:
            guard let slot, let source else { return close() }
            switch source {
            case .node(let id): loop.read(.stream(.next(id)), .stale, slot: slot)
            case .feed: loop.feed.partWasSent(slot)
            }
        case .refuse(let reason): refuse(reason)
        case .linger: linger()
        case .closeOutput: context?.close(mode: .output, promise: nil)
        case .close: close()
        case .route, .keepBody, .respond: preconditionFailure("done by whoever reported the head, body or answer")
        }
    }

    /// Processes queued input: the rest of the current request, and the next one.
    private func resume() {
        while let part = queue.first, mayHandle(part) {
            queue.removeFirst()
            handle(part)
        }
        if queue.isEmpty { decoder.resume() }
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
        loop.awaitTurn(self)
    }

    private func handle(_ part: HTTPServerRequestPart) {
        switch part {
        case .head(let head): begin(head)
        case .body(let bytes):
            decoder.dueBodyBytes -= bytes.readableBytes
            pieces.count += 1
            pieces.bytes += bytes.readableBytes
            // Parsing one piece costs as much as parsing a contiguous kilobyte.
            let most = GatewayOptions.maxSmallPieces + pieces.bytes / GatewayOptions.leastPieceBytes
            let areTooSmall = pieces.count > most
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
        isHTTP10 = head.version.minor == 0
        pieces = (0, 0)
        var framing = ResponseFraming(omitsBody: head.method == .HEAD)
        framing.connection = head.isKeepAlive ? (isHTTP10 ? .keepAlive : .keep) : .close
        if isReserved, let slot {
            // The connection may stay if there is room again.
            isReserved = !loop.settle(slot: slot)
            if isReserved { framing.connection = .close }
        }
        if loop.options.slowNanoseconds != nil {
            timer = RequestTimer(traceparent: head.headers.first(name: "traceparent"))
        }
        let fields = Result { () throws(HTTPFailure) in try RequestFields(head.headers, isHTTP10: isHTTP10) }
        var awaitsContinue = false
        if case .success(let fields) = fields {
            decoder.dueBodyBytes = fields.contentLength ?? 0
            // No tunnel is opened, but the client may send tunnel data without waiting for the response.
            if head.method == .CONNECT || fields.asksUpgrade && UpgradeEffect(head.headers) == .unclear {
                framing.connection = .close
            }
            awaitsContinue = fields.expectsContinue && fields.hasBody
            allowedOrigin = loop.options.browserRules.allowedOrigin(of: fields.source)
        }
        if case .failure = fields {
            let target = try? RequestTarget.originForm(head.uri).target
            isRefusedWrite = target.map { EndpointTable.isWrite(RequestMethod(head.method), $0) } ?? false
        }
        let action = report(.head(framing, awaitsContinue: awaitsContinue))
        guard action == .route else { return perform(action) }
        hasHadTurn = true
        do throws(HTTPFailure) {
            let fields = try fields.get()
            let request = try ClientRequest(RequestMethod(head.method), head.uri, fields, loop)
            self.request = request
            let terms = try request.terms(fields, isReserved: isReserved, isLocal: isLocal)
            perform(report(.accepted(terms)))
        } catch {
            answer(error)
        }
    }

    private func keep(_ bytes: ByteBuffer) {
        let before = body?.readableBytes ?? 0
        let count = before + bytes.readableBytes
        if count >= GatewayOptions.countedBodyBytes {
            let uncounted = before < GatewayOptions.countedBodyBytes ? count : bytes.readableBytes
            guard let slot, loop.collect(uncounted, slot: slot) else { return refuseBody() }
        }
        if body == nil {
            body = bytes
        } else {
            body?.writeImmutableBuffer(bytes)
        }
    }

    private func takeBody() -> ByteBuffer {
        guard let body else { return ByteBuffer() }
        self.body = nil
        if let slot, body.readableBytes >= GatewayOptions.countedBodyBytes { loop.releaseBody(slot: slot) }
        return body
    }

    private func refuseBody() {
        answer(.tryAgain(.overloaded, "the node is receiving too many request bodies, try again"))
    }

    /// Responds to a complete request, or hands it to the node.
    private func serve() {
        guard let slot else { return close() }
        timer?.start = MonotonicClock.nanoseconds
        do throws(HTTPFailure) {
            if request?.isForLeader == true, hasGivenUp { throw .givenUp }
            if let response = try request?.serve(takeBody(), slot: slot) { answer(response) }
        } catch {
            answer(error)
        }
    }

    private func refuse(_ reason: HTTPExchange.Reason) {
        switch reason {
        case .malformed:
            guard let malformation else { return close() }
            answer(malformation)
        case .bodyTooLarge: answer(request?.bodyFailure ?? .bodyWithoutUse)
        case .bodyTooSlow: answer(.bodyTooSlow)
        case .noReply:
            guard let slot, let request else { return close() }
            loop.voidToken(slot: slot)
            answer(.unanswered(request.endpoint))
        case .noRequest: answer(.tooManyConnections(loop.budget.maxConnections))
        }
    }

    /// Whether the client has stopped waiting for the response.
    var hasGivenUp: Bool { context.map { ClientSocket.hasGivenUp($0.channel) } ?? true }

    /// Whether the client is on this machine. NIO asked the system for the address when it accepted the connection.
    private var isLocal: Bool { context?.channel.remoteAddress?.isLoopback ?? false }

    // MARK: Responses

    private func answer(_ failure: HTTPFailure) {
        var failure = failure
        if failure.outcome == nil, request?.endpoint.isWrite ?? isRefusedWrite { failure.outcome = .notApplied }
        if request?.hasOpenAttempt == true { failure.outcome = .unknown }
        answer(.failed(failure), closes: failure.closes, because: failure.message)
    }

    private func answer(_ response: Response, closes: Bool = false, because reason: String? = nil) {
        guard source == nil, case .respond(let framing) = report(.answer(closes: closes)) else { return close() }
        if let client { request?.audit(by: client, response.status, because: reason) }
        if let timer, let request { loop.note(timer, request.method, request.endpoint, response.status) }
        var bytes = response.encoded(framing, loop.commonFields, allowing: allowedOrigin)
        guard let slot else { return close() }
        if !hold(bytes, slot: slot) {
            let shorter = request?.answerWithoutValues ?? .failed(.tooManyAnswers)
            bytes = shorter.encoded(framing, loop.commonFields, allowing: allowedOrigin)
        }
        write(bytes)
        if framing.connection == .close { return linger() }
        request = nil
        isRefusedWrite = false
        allowedOrigin = nil
        _ = takeBody()
    }

    /// Sends part of a response, and requests the next part once the kernel has accepted this one.
    private func send(_ part: ByteBuffer, isLast: Bool, from next: PartSource, at index: LogIndex, slot: Int) {
        let isFirst = source == nil
        source = isLast ? nil : next
        let isEnd = isLast || exchange.omitsBody
        switch report(isEnd ? .answer(closes: true) : .part) {
        case .respond, .none: break
        default: return close()
        }
        if isFirst, var head = request?.head(at: index) {
            head.extent = isHTTP10 ? .untilClose : .chunked
            write(head.encoded(ResponseFraming(.close), loop.commonFields, allowing: allowedOrigin))
        }
        if !exchange.omitsBody {
            let bytes = isHTTP10 ? part : part.asChunk(isLast: isLast)
            guard hold(bytes, slot: slot) else { return close() }
            write(bytes, isPart: !isEnd)
        }
        guard isEnd else { return }
        if let client { request?.audit(by: client, .ok, because: nil) }
        if case .node(let id)? = source { loop.abandonStream(id) }
        source = nil
        linger()
    }

    /// Reserves memory for a response until the client has read it. Returns false if there is no room.
    private func hold(_ bytes: ByteBuffer, slot: Int) -> Bool {
        let count = bytes.readableBytes
        return count < GatewayOptions.countedAnswerBytes || loop.holdAnswer(count, slot: slot)
    }

    /// - Parameter isPart: whether there is more to send once the kernel has taken the bytes.
    private func write(_ bytes: ByteBuffer, isPart: Bool = false) {
        guard let context else { return }
        var written: EventLoopPromise<Void>?
        let count = bytes.readableBytes
        let isCounted = count >= GatewayOptions.countedAnswerBytes
        if isCounted || isPart {
            let promise = loop.eventLoop.makePromise(of: Void.self)
            promise.futureResult.assumeIsolated().whenComplete { [self] _ in
                if isCounted, let slot { loop.releaseAnswer(count, slot: slot) }
                if isPart { perform(report(.partTaken)) }
            }
            written = promise
        }
        writtenBytes += count
        needsFlush = true
        context.write(wrapOutboundOut(bytes), promise: written)
        // TLS writes a large response in pieces, and the writability reported meanwhile covers only the first ones.
        if written != nil, !context.channel.isWritable { perform(report(.writable(false))) }
    }

    private func flush() {
        guard needsFlush else { return }
        needsFlush = false
        context?.flush()
    }

    /// Response bytes that the kernel has not accepted yet, because the client reads slowly.
    private var untakenBytes: Int {
        (try? context?.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
    }

    private var takenBytes: Int { writtenBytes - untakenBytes }

    /// After the last response, drops unhandled input and waits until all output is flushed to the kernel.
    private func linger() {
        request = nil
        queue.removeAll()
        if exchange.ignoresInput { decoder.ignoreRest() }
        _ = takeBody()
        guard let context else { return }
        needsFlush = false
        hasHadTurn = false
        let flushed = loop.eventLoop.makePromise(of: Void.self)
        flushed.futureResult.assumeIsolated().whenComplete { [self] _ in
            // Deferred, because during a flush TLS could not send its close_notify before the connection closes.
            loop.eventLoop.assumeIsolated().execute { [self] in perform(report(.flushed)) }
        }
        context.writeAndFlush(wrapOutboundOut(ByteBuffer()), promise: flushed)
    }
}

extension HTTPConnection: WatcherConnection {
    func send(_ lines: ByteBuffer, isLast: Bool) {
        guard let slot, request != nil else { return }
        send(lines, isLast: isLast, from: .feed, at: 0, slot: slot)
        resume()
    }

    func end(_ outcome: Result<WatchAnswer, HTTPFailure>) {
        guard let slot, request != nil else { return }
        loop.feed.remove(slot)
        do throws(HTTPFailure) {
            if let response = try request?.response(to: try outcome.get()) { answer(response) }
        } catch {
            answer(error)
        }
        resume()
    }
}

extension SocketAddress {
    /// 127.0.0.0/8, as itself or mapped into IPv6, or ::1.
    fileprivate var isLoopback: Bool {
        guard let text = ipAddress else { return false }
        return text == "::1" || text.hasPrefix("127.") || text.hasPrefix("::ffff:127.")
    }
}
