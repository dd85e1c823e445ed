import VikPlatform

/// The state machine that sequences requests and responses on one client connection. It takes events and returns
/// actions. It has no access to the channel or the node, and its only clock is the ticks it is given.
///
///                 ┌────────────── answer ──────────────┐
///                 ▼                                    │
///     start ──► idle ──head──► receiving ──end──► waiting ◄──part──► sending
///                 ▲                │ answer
///                 └──end── discarding
///
///     any of them ──► lingering, after a response that closes the connection
///
/// | state | the client | times out after |
/// |---|---|---|
/// | idle | may send a request, or has unread responses | the idle timeout, shorter at shutdown; a stalled transfer |
/// | receiving | sends the body of a request | a stalled transfer: 408 |
/// | waiting | waits for the node | the node's response timeout: 503 |
/// | sending | reads part of a long response, and then waits for the next one | a stalled transfer |
/// | discarding | sends the rest of a body that was answered early | a stalled transfer |
/// | lingering | has its last response, and may still be sending | the linger timeout; a stalled transfer |
///
/// A connection lingers instead of closing immediately, because unread input makes the kernel send a reset, which may
/// overtake the response.
///
/// The state machine holds the framing of the pending response, the byte counts and a single deadline. Its owner,
/// ``HTTPConnection``, holds the bytes, the request and the parts of later requests. The owner reports a part only
/// while ``takesInput`` is true, and reports ``Event/drained`` when none is left. Parse errors and the end of input
/// follow all parts, so they take effect only then.
package struct HTTPExchange: Sendable {
    package enum State: Equatable, Sendable {
        case idle
        case receiving(Receiving)
        case waiting(ResponseFraming)
        case sending(ResponseFraming)
        case discarding(bytes: Int)
        case lingering(Lingering)
    }

    package struct Receiving: Equatable, Sendable {
        package var framing: ResponseFraming
        package var requestLimits: RequestLimits
        /// Bytes of the body so far.
        package var bytes = 0
        /// Whether the client will send the rest of the body after an early response. False if it is waiting for a 100
        /// that never comes, or has stalled: the start of the next request is then unknown.
        package var isRestCertain: Bool

        package init(_ framing: ResponseFraming, _ requestLimits: RequestLimits, isRestCertain: Bool) {
            self.framing = framing
            self.requestLimits = requestLimits
            self.isRestCertain = isRestCertain
        }
    }

    package struct Lingering: Equatable, Sendable {
        /// The rest of a body that was answered early is still to come.
        package var isRestDue = false
        /// The kernel has accepted the last response, and the output side is closed.
        package var isFlushed = false
        /// Body bytes received since the response.
        package var bytes = 0

        package init(isRestDue: Bool = false, isFlushed: Bool = false) {
            self.isRestDue = isRestDue
            self.isFlushed = isFlushed
        }
    }

    /// A request's requirements, derived from its head.
    package struct RequestLimits: Equatable, Sendable {
        /// Bytes.
        package var maxBody: Int
        /// Whether the request needs its body. If not, the body is discarded.
        package var keepsBody: Bool
        /// Whether the node must read its whole state to respond.
        package var takesLong: Bool

        package init(maxBody: Int, keepsBody: Bool, takesLong: Bool = false) {
            self.maxBody = maxBody
            self.keepsBody = keepsBody
            self.takesLong = takesLong
        }

        static let unread = RequestLimits(maxBody: GatewayOptions.maxDiscardedBytes, keepsBody: false)
    }

    package enum Event: Equatable, Sendable {
        /// A request begins. `awaitsContinue`: its client sends the body only after a 100.
        case head(ResponseFraming, awaitsContinue: Bool)
        /// The request will be served if its body stays within `RequestLimits`.
        case accepted(RequestLimits)
        /// This many body bytes arrived.
        case body(Int)
        /// The request is complete.
        case end
        /// This response may take longer than usual.
        case longWait
        /// A response is ready. `closes`: further input cannot be trusted.
        case answer(closes: Bool)
        /// Part of a response is ready, and more will follow.
        case part
        /// The kernel has accepted that part.
        case partTaken
        /// Like ``part``, for all but the end of a body that is complete, and so is sent even while the node stops.
        case largeBody
        /// The kernel has accepted all responses, after ``Action/linger``.
        case flushed
        /// Whether the channel can take more responses without buffering too much.
        case writable(Bool)
        /// The parser rejected the remaining input.
        case malformed
        /// The client has closed its side.
        case inputClosed
        /// No part of a request is left to report.
        case drained
        /// The node is stopping: close after the next response, or shortly if no request arrives.
        case stop
        /// The connection is being evicted to make room for another.
        case displaced
        /// Time has passed.
        case tick
    }

    package enum Action: Equatable, Sendable {
        case none
        /// Decide whether to serve the request, and report ``Event/accepted(_:)`` or ``Event/answer(closes:)``.
        case route
        /// Send `100 Continue`.
        case sendContinue
        /// Keep the piece of the body that was reported.
        case keepBody
        /// Serve the request.
        case serve
        /// Ask the node for the next part of the response.
        case askForPart
        /// Send the reported response with this framing. If it closes the connection, continue as for ``linger``.
        case respond(ResponseFraming)
        /// Send an error response, and report it as ``Event/answer(closes:)``.
        case reject(Reason)
        /// Flush all responses, drop unhandled input, and report ``Event/flushed``.
        case linger
        /// Close only the output side of the connection.
        case closeOutput
        case close
    }

    package enum Reason: Equatable, Sendable {
        case malformed
        case bodyTooLarge
        case bodyTooSlow
        /// The node has not replied in time.
        case noReply
        /// A connection in the reserve sent no request.
        case noRequest
    }

    package private(set) var state = State.idle
    package private(set) var deadline: TransferDeadline
    private let timeouts: Timeouts
    /// The connection is in the node's reserve and has not sent a request yet.
    private var isReserved: Bool
    private var isWritable = true
    private var isMalformed = false
    private var isInputClosed = false
    private var isStopping = false
    /// Bytes of all bodies.
    private var receivedBytes = 0

    package init(_ timeouts: Timeouts, isReserved: Bool, at now: GatewayInstant) {
        self.timeouts = timeouts
        self.isReserved = isReserved
        deadline = TransferDeadline(fixed: now + (isReserved ? timeouts.reservedHead : timeouts.head))
    }

    /// No deadline expires before this, whatever is reported meanwhile, except for ``Event/stop``. Ticks can be skipped
    /// until then, and requests need not reset a timer.
    package func nextCheck(after now: GatewayInstant) -> GatewayInstant {
        min(deadline.tick, now + (isStopping ? .tick : timeouts.shortestWhileRunning))
    }

    /// Whether the next part of a request may be reported.
    package var takesInput: Bool {
        switch state {
        case .idle: isWritable
        case .waiting, .sending: false
        case .receiving, .discarding, .lingering: true
        }
    }

    /// Whether the pending or most recent response has no body.
    package private(set) var omitsBody = false

    /// Whether the final request has been received and answered, so that further input is ignored.
    package var ignoresInput: Bool {
        if case .lingering(let lingering) = state { !lingering.isRestDue } else { false }
    }

    /// - Parameters:
    ///   - taken: the total response bytes that the kernel has accepted. Rarely evaluated.
    /// - Returns: the action to perform. An event that is invalid in the current state closes the connection, because
    ///   the client's intent is unknown.
    package mutating func handle(_ event: Event, at now: GatewayInstant, taken: @autoclosure () -> Int) -> Action {
        switch event {
        case .head(let framing, let awaitsContinue):
            return begin(framing, awaitsContinue: awaitsContinue, now)
        case .accepted(let requestLimits): return accept(requestLimits)
        case .body(let bytes): return receive(bytes)
        case .end: return end(now, taken())
        case .longWait:
            if case .waiting = state, !isStopping { deadline = TransferDeadline(fixed: now + timeouts.longAnswer) }
            return .none
        case .answer(let closes): return answer(closes: closes, now, taken())
        // There is no time for the remaining parts.
        case .part where isStopping: return .close
        case .part, .largeBody: return sendPart(now, taken())
        case .partTaken:
            guard case .sending(let framing) = state else { return .none }
            state = .waiting(framing)
            deadline = TransferDeadline(fixed: now + timeouts.longAnswer)
            return .askForPart
        case .flushed: return finishFlush(now)
        case .writable(let isWritable):
            self.isWritable = isWritable
            if state == .idle { beginIdleTime(now, taken()) }
            return .none
        case .malformed:
            isMalformed = true
            return .none
        case .inputClosed:
            isInputClosed = true
            return .none
        case .drained: return settle(now, taken())
        case .stop:
            isStopping = true
            switch state {
            case .idle: beginIdleTime(now, taken())
            case .lingering: deadline = TransferDeadline(fixed: min(deadline.tick, now + timeouts.linger))
            case .receiving, .waiting, .sending, .discarding: break
            }
            return .none
        case .displaced:
            // A request to the node cannot be cancelled, so the node gets a moment to reply. Clients get no grace
            // period.
            guard case .waiting = state else { return .close }
            isStopping = true
            deadline = TransferDeadline(fixed: min(deadline.tick, now + timeouts.linger))
            return .none
        case .tick:
            guard now >= deadline.tick else { return .none }
            return expire(now, taken())
        }
    }

    // MARK: Parts of a request

    private mutating func begin(_ framing: ResponseFraming, awaitsContinue: Bool, _ now: GatewayInstant) -> Action {
        switch state {
        case .idle:
            isReserved = false
            omitsBody = framing.omitsBody
            state = .receiving(Receiving(framing, .unread, isRestCertain: !awaitsContinue))
            beginTransfer(timeouts.body, now, moved: receivedBytes)
            return .route
        case .lingering: return .none
        case .receiving, .waiting, .sending, .discarding: return .close
        }
    }

    private mutating func accept(_ requestLimits: RequestLimits) -> Action {
        guard case .receiving(var receiving) = state else { return .close }
        defer { state = .receiving(receiving) }
        receiving.requestLimits = requestLimits
        guard !receiving.isRestCertain else { return .none }
        receiving.isRestCertain = true
        return .sendContinue
    }

    private mutating func receive(_ bytes: Int) -> Action {
        receivedBytes += bytes
        switch state {
        case .receiving(var receiving):
            guard receiving.bytes + bytes <= receiving.requestLimits.maxBody else { return .reject(.bodyTooLarge) }
            receiving.bytes += bytes
            state = .receiving(receiving)
            return receiving.requestLimits.keepsBody ? .keepBody : .none
        case .discarding(let before):
            state = .discarding(bytes: before + bytes)
            return before + bytes > GatewayOptions.maxDiscardedBytes ? .close : .none
        case .lingering(var lingering):
            lingering.bytes += bytes
            state = .lingering(lingering)
            return lingering.bytes > GatewayOptions.maxDiscardedBytes ? .close : .none
        case .idle, .waiting, .sending: return .close
        }
    }

    private mutating func end(_ now: GatewayInstant, _ taken: @autoclosure () -> Int) -> Action {
        switch state {
        case .receiving(let receiving):
            state = .waiting(receiving.framing)
            deadline = TransferDeadline(
                fixed: now + (receiving.requestLimits.takesLong ? timeouts.longAnswer : timeouts.answer))
            return .serve
        case .discarding:
            state = .idle
            beginIdleTime(now, taken())
            return .none
        case .lingering(var lingering):
            if lingering.isRestDue, lingering.isFlushed { deadline = TransferDeadline(fixed: now + timeouts.linger) }
            lingering.isRestDue = false
            state = .lingering(lingering)
            return .none
        case .idle, .waiting, .sending: return .close
        }
    }

    /// Called after the last part of the last well-formed request.
    private mutating func settle(_ now: GatewayInstant, _ taken: @autoclosure () -> Int) -> Action {
        switch state {
        case .waiting, .sending: return .none
        case .lingering(let lingering): return isInputClosed && lingering.isFlushed ? .close : .none
        case .idle, .receiving:
            if isMalformed { return .reject(.malformed) }
            guard isInputClosed else { return .none }
        case .discarding:
            guard isMalformed || isInputClosed else { return .none }
        }
        return linger(isRestDue: false, now, taken())
    }

    // MARK: Responses

    private mutating func answer(closes: Bool, _ now: GatewayInstant, _ taken: @autoclosure () -> Int) -> Action {
        var framing: ResponseFraming
        var isRestDue = false
        switch state {
        case .idle: framing = ResponseFraming()
        case .receiving(let receiving):
            framing = receiving.framing
            isRestDue = receiving.isRestCertain
            if !isRestDue { framing.connection = .close }
        case .waiting(let due): framing = due
        case .sending, .discarding, .lingering: return .close
        }
        if closes || isStopping { framing.connection = .close }
        if framing.connection == .close {
            _ = linger(isRestDue: isRestDue, now, taken())
        } else if isRestDue {
            state = .discarding(bytes: 0)
        } else {
            state = .idle
            beginIdleTime(now, taken())
        }
        return .respond(framing)
    }

    private mutating func sendPart(_ now: GatewayInstant, _ taken: @autoclosure () -> Int) -> Action {
        guard case .waiting(let framing) = state else { return .close }
        state = .sending(framing)
        beginTransfer(timeouts.write, now, moved: taken())
        return .none
    }

    private mutating func linger(isRestDue: Bool, _ now: GatewayInstant, _ taken: @autoclosure () -> Int) -> Action {
        state = .lingering(Lingering(isRestDue: isRestDue))
        if isStopping {
            deadline = TransferDeadline(fixed: now + timeouts.write)
        } else {
            beginTransfer(timeouts.write, now, moved: taken())
        }
        return .linger
    }

    private mutating func finishFlush(_ now: GatewayInstant) -> Action {
        guard case .lingering(var lingering) = state else { return .close }
        lingering.isFlushed = true
        state = .lingering(lingering)
        if isInputClosed { return .close }
        if lingering.isRestDue, !isMalformed, !isStopping {
            beginTransfer(timeouts.rate.maxPause, now, moved: receivedBytes)
        } else {
            deadline = TransferDeadline(fixed: now + timeouts.linger)
        }
        return .closeOutput
    }

    // MARK: Time

    /// Sets the deadline between requests: for the next request to arrive, or for the client to read its responses.
    ///
    /// At shutdown the connection stays open briefly, because a request may be in flight. Most busy clients then learn
    /// of the shutdown from their next response, and lose nothing.
    private mutating func beginIdleTime(_ now: GatewayInstant, _ taken: @autoclosure () -> Int) {
        if isStopping {
            deadline = TransferDeadline(fixed: min(deadline.tick, now + timeouts.farewell))
        } else if isWritable {
            deadline = TransferDeadline(fixed: now + timeouts.idle)
        } else {
            beginTransfer(timeouts.write, now, moved: taken())
        }
    }

    private mutating func beginTransfer(_ grace: GatewayDuration, _ now: GatewayInstant, moved: Int) {
        deadline = TransferDeadline(grace: now + grace, end: now + timeouts.transfer, moved: moved)
    }

    private mutating func expire(_ now: GatewayInstant, _ taken: @autoclosure () -> Int) -> Action {
        let moved =
            switch state {
            case .idle: taken()
            case .sending: taken()
            case .lingering(let lingering) where !lingering.isFlushed: taken()
            case .receiving, .waiting, .discarding, .lingering: receivedBytes
            }
        if deadline.extend(at: now, moved: moved, timeouts.rate) { return .none }
        switch state {
        case .receiving(var receiving):
            receiving.isRestCertain = false
            state = .receiving(receiving)
            return .reject(.bodyTooSlow)
        case .waiting: return .reject(.noReply)
        case .idle where isStopping: return linger(isRestDue: false, now, taken())
        case .idle where isReserved: return .reject(.noRequest)
        case .idle, .sending, .discarding, .lingering: return .close
        }
    }
}
