import NIOCore
import VikService
import VikWire

/// A connection's output: turns the node's replies into responses, and writes them.
extension HTTPConnection {
    // MARK: Replies to the request in progress

    /// - Parameter element: the position in the request's group, if the reply is for one of its writes.
    func complete(_ reply: Reply<WriteOutcome>, element: Int?) {
        guard let slot else { return }
        current.timer?.stages = reply.stages
        if let element { return advanceGroup { $0.complete(reply.outcome, at: element) } }
        // Scheduling may evict other clients' bodies, but never calls back into this connection.
        advance { request throws(HTTPFailure) in
            try request.step(after: reply.outcome) { reserve($0.proposal.bytes) && loop.schedule($0, slot: slot) }
        }
    }

    func complete(_ outcome: ReadOutcome) {
        advance { request throws(HTTPFailure) in try request.step(after: outcome) }
    }

    func complete(_ outcome: FolderOutcome) {
        advance { request throws(HTTPFailure) in try request.step(after: outcome) }
    }

    func complete(catchingUp outcome: ReadOutcome, element: Int?) {
        if let element { return advanceGroup { $0.complete(catchingUp: outcome, at: element) } }
        if current.isCheckingToken { return checkToken(afterCatchingUp: outcome) }
        let isTooLate = current.request?.isForLeader == true && hasLeftBeforeStart
        advance { request throws(HTTPFailure) in
            guard !isTooLate else { throw .givenUp }
            defer { tokenID = request.tokenID }
            return try request.step(afterCatchingUp: outcome)
        }
    }

    /// Rejects a request whose body is still arriving, if its token does not allow it.
    private func checkToken(afterCatchingUp outcome: ReadOutcome) {
        current.isCheckingToken = false
        advance { request throws(HTTPFailure) in
            try request.checkRoute(afterCatchingUp: outcome)
            tokenID = request.tokenID
            return nil
        }
    }

    func complete(_ outcome: AdminOutcome) {
        advance { request throws(HTTPFailure) in try request.step(after: outcome) }
    }

    func complete(_ outcome: ReportOutcome) {
        advance { request throws(HTTPFailure) in try request.step(after: outcome) }
    }

    func complete(_ outcome: BackupOutcome) {
        guard let slot, let request = current.request else { return }
        switch outcome {
        case .part(let part, let index):
            if let failure = accessFailure() {
                loop.service.abandonBackup(part.id)
                answer(failure)
            } else {
                send(part.bytes, isLast: part.isLast, from: .backup(part.id), at: index, slot: slot)
            }
        case .notServed(let rejection): answer(request.failure(ofRead: rejection))
        }
        resume()
    }

    /// Takes the request's next step, if it has one, and then continues with queued input.
    private func advance(_ next: (ClientRequest) throws(HTTPFailure) -> RequestStep?) {
        do throws(HTTPFailure) {
            if let request = current.request, let step = try next(request) {
                try request.checkClient(before: step, hasLeft: presence.hasLeftBetweenSteps(socket))
                try take(step)
            }
        } catch {
            answer(error)
        }
        resume()
    }

    private func advanceGroup(_ body: (WriteGroup) -> Void) {
        guard let group = current.group else { return }
        body(group)
        if !group.isRunning { resume() }
    }

    func take(_ step: RequestStep) throws(HTTPFailure) {
        if case .respond(let response, let withoutValues) = step {
            return answer(response, withoutValues: withoutValues)
        }
        guard let slot else { return }
        guard reserve(heldBytes(during: step)) else { throw .tooManyBodies }
        if case .serveEach(let requests) = step { current.group?.start(requests, slot: slot) }
        try loop.submit(step, slot: slot)
    }

    private func heldBytes(during step: RequestStep) -> Int {
        // The node's budget counts only writes, and a transaction may wait for a read.
        if case .query = step { return current.bytes }
        // A request must not be rejected to make room while or after the node has its write.
        current.bytes = 0
        return switch step {
        case .catchUp(let bytes): bytes
        case .serveEach(let requests): requests.heldBytes
        default: 0
        }
    }

    // MARK: Responses

    func answer(_ failure: HTTPFailure) {
        if let group = current.group, group.isRunning { return group.end(with: failure) }
        var failure: HTTPFailure = current.request?.end(with: failure) ?? failure
        if current.isRejectedWrite, failure.outcome == nil { failure.outcome = .notApplied }
        answer(response(to: failure, of: current.request?.endpoint), closes: failure.closes, because: failure.message)
    }

    /// Sends the results of a group's writes. For the exchange, the request is unanswered until the last of them.
    func send(lines: ByteBuffer, isFirst: Bool, isLast: Bool) {
        guard let slot, case .waiting(var framing) = exchange.state else { return close() }
        if isFirst {
            var head = Response(.ok, bodyCapacity: 0)
            head.content = .changes(.objects)
            guard !isLast else {
                var whole: Response = head
                whole.body = lines
                return answer(whole, withoutValues: { head })
            }
            head.extent = current.isHTTP10 ? .untilClose : .chunked
            if current.isHTTP10 { framing.connection = .close }
            write(encoded(head, framing))
        }
        let bytes: ByteBuffer = current.dialect.framed(lines, isLast: isLast, isHTTP10: current.isHTTP10)
        guard hold(bytes, slot: slot) else { return close() }
        write(bytes)
        guard isLast else { return }
        guard case .respond(let ending) = report(.answer(closes: current.isHTTP10)) else { return close() }
        record(.ok, because: nil)
        endResponse(ending)
    }

    private func response(to failure: HTTPFailure, of endpoint: Endpoint? = nil) -> Response {
        var response = current.dialect.response(to: failure, of: endpoint)
        response.offersBasic = response.status == .unauthorized && !current.mayShowDialog
        return response
    }

    private func answer(
        _ response: Response, withoutValues: (() -> Response)? = nil, closes: Bool = false,
        because reason: String? = nil
    ) {
        stopCheckingToken()
        if current.dialect.needsCleanup { current.request?.cleanUp() }
        // A stream that has begun cannot be followed by another response.
        guard current.source == nil else { return close() }
        guard let slot else { return close() }
        if response.hasLargeSharedBody, case .waiting(let framing) = exchange.state, !framing.omitsBody {
            guard loop.share(response.body, slot: slot) else { return answer(.tooManyAnswers) }
            record(response.status, because: reason)
            write(encoded(response, ResponseFraming(framing.connection, omitsBody: true)))
            perform(report(.largeBody))
            return sendPart(of: response.body)
        }
        guard case .respond(let framing) = report(.answer(closes: closes)) else { return close() }
        record(response.status, because: reason)
        let bytes = encoded(response, framing)
        if hold(bytes, slot: slot) {
            write(bytes)
        } else {
            write(encoded(withoutValues?() ?? self.response(to: .tooManyAnswers), framing))
        }
        endResponse(framing)
    }

    /// Sends the next part of a shared body. TLS copies what it is given, so a part is too small to be counted.
    private func sendPart(of body: ByteBuffer) {
        var rest = body
        guard let part = rest.readSlice(length: GatewayOptions.countedAnswerBytes - 1) else {
            return perform(report(.partTaken))
        }
        current.source = .sharedBody(rest)
        write(part, isPart: true)
    }

    /// For the exchange, a shared body is one transfer with one deadline.
    private func continueAfterPart() {
        guard case .sharedBody(let rest) = current.source else { return perform(report(.partTaken)) }
        loop.eventLoop.assumeIsolated().execute { [self] in
            guard slot != nil else { return }
            sendPart(of: rest)
            resume()
        }
    }

    func finishSharedBody(_ rest: ByteBuffer, slot: Int) {
        current.source = nil
        loop.stopSharing(slot: slot)
        guard case .respond(let framing) = report(.answer(closes: false)) else { return close() }
        // A slice would keep the whole body alive.
        write(ByteBuffer(buffer: rest))
        endResponse(framing)
    }

    private func record(_ status: HTTPStatus, because reason: String?) {
        if let client { current.request?.audit(by: client, status, because: reason) }
        if let timer = current.timer, let request = current.request {
            loop.note(timer, request.method, request.endpoint, status)
        }
    }

    private func endResponse(_ framing: ResponseFraming) {
        if framing.connection == .close { return linger() }
        finishRequest()
    }

    private func encoded(_ response: consuming Response, _ framing: ResponseFraming) -> ByteBuffer {
        response.endsWithNewline = current.dialect.endsJSONWithNewline && response.isWholeJSON
        return response.encoded(framing, loop.commonFields, allowing: current.allowedOrigin)
    }

    /// Sends part of a response, and requests the next part once the kernel has accepted this one.
    private func send(
        _ part: ByteBuffer, isLast: Bool, from next: RequestState.PartSource, at index: LogIndex, slot: Int
    ) {
        let isFirst = current.source == nil
        current.source = isLast ? nil : next
        let isEnd = isLast || exchange.omitsBody
        switch report(isEnd ? .answer(closes: true) : .part) {
        case .respond, .none: break
        default: return close()
        }
        if isFirst, var head = current.request?.head(at: index) {
            head.extent = current.isHTTP10 ? .untilClose : .chunked
            let framing = current.dialect.streamFraming(isHTTP10: current.isHTTP10)
            write(encoded(head, framing))
        }
        if !exchange.omitsBody {
            let bytes = current.dialect.framed(part, isLast: isLast, isHTTP10: current.isHTTP10)
            guard hold(bytes, slot: slot) else { return close() }
            write(bytes, isPart: !isEnd)
        }
        guard isEnd else { return }
        if let client { current.request?.audit(by: client, .ok, because: nil) }
        if case .backup(let id)? = current.source { loop.service.abandonBackup(id) }
        current.source = nil
        linger()
    }

    /// Reserves memory for a response until the client has read it. Returns false if there is no room.
    private func hold(_ bytes: ByteBuffer, slot: Int) -> Bool {
        let count = bytes.readableBytes
        return count < GatewayOptions.countedAnswerBytes || loop.holdAnswer(count, slot: slot)
    }

    /// - Parameter isPart: whether there is more to send once the kernel has taken the bytes.
    func write(_ bytes: ByteBuffer, isPart: Bool = false) {
        guard let context else { return }
        var written: EventLoopPromise<Void>?
        let count = bytes.readableBytes
        let isCounted = count >= GatewayOptions.countedAnswerBytes
        if isCounted || isPart {
            let promise = loop.eventLoop.makePromise(of: Void.self)
            promise.futureResult.assumeIsolated().whenComplete { [self] _ in
                if isCounted, let slot { loop.releaseAnswer(count, slot: slot) }
                if isPart { continueAfterPart() }
            }
            written = promise
        }
        writtenBytes += count
        needsFlush = true
        context.write(wrapOutboundOut(bytes), promise: written)
        // TLS writes a large response in pieces, and the writability reported meanwhile covers only the first ones.
        if written != nil, !context.channel.isWritable { perform(report(.writable(false))) }
    }

    func flush() {
        guard needsFlush else { return }
        needsFlush = false
        context?.flush()
    }

    /// Response bytes that the kernel has not accepted yet, because the client reads slowly.
    var untakenBytes: Int {
        (try? context?.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
    }

    var takenBytes: Int { writtenBytes - untakenBytes }

    /// After the last response, drops unhandled input and waits until all output is flushed to the kernel.
    func linger() {
        finishRequest()
        queue.removeAll()
        if exchange.ignoresInput { decoder.ignoreRest() }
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
        guard let slot, current.request != nil else { return }
        send(lines, isLast: isLast, from: .feed, at: 0, slot: slot)
        resume()
    }

    func oldestState(of keys: KeyRange) -> LogIndex { current.request?.access?.oldestState(of: keys) ?? 0 }

    func accessFailure() -> HTTPFailure? {
        do throws(HTTPFailure) {
            try current.request?.confirmAccess()
            return nil
        } catch {
            // The stream ends without an error response.
            if case .feed = current.source { current.request?.noteEnd(with: error) }
            return error
        }
    }

    func end(_ outcome: Result<WatchResult, HTTPFailure>) {
        guard let slot, current.request != nil else { return }
        loop.feed.remove(slot)
        // A waiter that has left must not go on to take a lock.
        let isTooLate = current.request?.isForLeader == true && presence.hasLeftDuringWait(socket)
        advance { request throws(HTTPFailure) in
            guard !isTooLate else { throw .givenUp }
            return try request.step(after: outcome.get())
        }
    }
}
