import Testing
import VikGateway
import VikPlatform
import VikTestSupport
import VikWire

/// The state machine of a client connection: every event in every state, then the rules that span several states. Times
/// are ticks of a clock that the tests advance.
@Suite struct HTTPExchangeTests {
    private typealias Event = HTTPExchange.Event
    private typealias Action = HTTPExchange.Action

    private static let timeouts = HTTPExchange.Timeouts(
        head: 10, reservedHead: 2, idle: 60, body: 20, answer: 50, longAnswer: 500, write: 30, transfer: 1_000,
        linger: 3, farewell: 5, rate: TransferRate(bytesPerTick: 10, maxPause: 12))
    private static let keep = ResponseFraming()
    private static let last = ResponseFraming(.close)
    private static let put = HTTPExchange.RequestLimits(maxBody: 1_000, keepsBody: true)
    private static let get = HTTPExchange.RequestLimits(maxBody: 1_000, keepsBody: false)

    /// A state without its associated data.
    private enum Name: CaseIterable {
        case idle, receiving, waiting, sending, discarding
        /// Before and after the kernel has accepted the last response.
        case lingering, flushed

        init(_ state: HTTPExchange.State) {
            switch state {
            case .idle: self = .idle
            case .receiving: self = .receiving
            case .waiting: self = .waiting
            case .sending: self = .sending
            case .discarding: self = .discarding
            case .lingering(let lingering): self = lingering.isFlushed ? .flushed : .lingering
            }
        }

        /// The events that bring a new connection to this state.
        var path: [Event] {
            let head = Event.head(HTTPExchangeTests.keep, awaitsContinue: false)
            return switch self {
            case .idle: []
            case .receiving: [head, .accepted(HTTPExchangeTests.put)]
            case .waiting: [head, .accepted(HTTPExchangeTests.put), .end]
            case .sending: [head, .accepted(HTTPExchangeTests.put), .end, .part]
            case .discarding: [head, .answer(closes: false)]
            case .lingering: [head, .answer(closes: true)]
            case .flushed: [head, .answer(closes: true), .flushed]
            }
        }
    }

    /// An exchange with its clock and the number of response bytes that the kernel has accepted.
    private struct Script {
        var exchange: HTTPExchange
        var now: Int = 0
        var taken = 0

        init(_ events: [Event] = [], isReserved: Bool = false) {
            exchange = HTTPExchange(timeouts, isReserved: isReserved, at: 0)
            for event in events { _ = report(event) }
        }

        var name: Name { Name(exchange.state) }

        mutating func report(_ event: Event) -> Action {
            exchange.handle(event, at: GatewayInstant(ticks: now), taken: taken)
        }

        /// Moves the clock to the deadline.
        mutating func expire() -> Action {
            now = exchange.deadline.tick.ticks - 1
            #expect(report(.tick) == .none)
            now += 1
            return report(.tick)
        }
    }

    private func check(_ event: Event, after flags: [Event] = [], _ expected: [(Action, Name)]) {
        #expect(expected.count == Name.allCases.count)
        for (start, expected) in zip(Name.allCases, expected) {
            var script = Script(start.path + flags)
            #expect(script.name == start)
            let action = script.report(event)
            #expect(action == expected.0, "\(event) after \(flags) while \(start)")
            #expect(script.name == expected.1, "\(event) after \(flags) while \(start)")
        }
    }

    @Test func everyEventInEveryStateMakesTheExpectedTransition() {
        let keep = Action.respond(Self.keep)
        let last = Action.respond(Self.last)
        // While idle, receiving, waiting, sending, discarding, lingering, and lingering with all responses flushed.
        check(
            .head(Self.keep, awaitsContinue: false),
            [
                (.route, .receiving), (.close, .receiving), (.close, .waiting), (.close, .sending),
                (.close, .discarding), (.none, .lingering), (.none, .flushed),
            ])
        check(
            .accepted(Self.put),
            [
                (.close, .idle), (.none, .receiving), (.close, .waiting), (.close, .sending), (.close, .discarding),
                (.close, .lingering), (.close, .flushed),
            ])
        check(
            .body(10),
            [
                (.close, .idle), (.keepBody, .receiving), (.close, .waiting), (.close, .sending), (.none, .discarding),
                (.none, .lingering), (.none, .flushed),
            ])
        check(
            .end,
            [
                (.close, .idle), (.serve, .waiting), (.close, .waiting), (.close, .sending), (.none, .idle),
                (.none, .lingering), (.none, .flushed),
            ])
        check(
            .answer(closes: false),
            [
                (keep, .idle), (keep, .discarding), (keep, .idle), (.close, .sending), (.close, .discarding),
                (.close, .lingering), (.close, .flushed),
            ])
        check(
            .answer(closes: true),
            [
                (last, .lingering), (last, .lingering), (last, .lingering), (.close, .sending), (.close, .discarding),
                (.close, .lingering), (.close, .flushed),
            ])
        check(
            .flushed,
            [
                (.close, .idle), (.close, .receiving), (.close, .waiting), (.close, .sending), (.close, .discarding),
                (.closeOutput, .flushed), (.closeOutput, .flushed),
            ])
        check(
            .part,
            [
                (.close, .idle), (.close, .receiving), (.none, .sending), (.close, .sending), (.close, .discarding),
                (.close, .lingering), (.close, .flushed),
            ])
        check(
            .partTaken,
            [
                (.none, .idle), (.none, .receiving), (.none, .waiting), (.askForPart, .waiting), (.none, .discarding),
                (.none, .lingering), (.none, .flushed),
            ])
        check(
            .displaced,
            [
                (.close, .idle), (.close, .receiving), (.none, .waiting), (.close, .sending), (.close, .discarding),
                (.close, .lingering), (.close, .flushed),
            ])
        // Events that take effect later.
        for event in [Event.writable(false), .writable(true), .malformed, .inputClosed, .stop, .drained, .tick] {
            check(event, Name.allCases.map { (.none, $0) })
        }
    }

    /// A parse error, the end of the client's input and a stop are handled only after the parts that precede them.
    @Test func endOfInputIsHandledOnlyAfterEarlierInputIsDrained() {
        check(
            .drained, after: [.malformed],
            [
                (.reject(.malformed), .idle), (.reject(.malformed), .receiving), (.none, .waiting), (.none, .sending),
                (.linger, .lingering), (.none, .lingering), (.none, .flushed),
            ])
        check(
            .drained, after: [.inputClosed],
            [
                (.linger, .lingering), (.linger, .lingering), (.none, .waiting), (.none, .sending),
                (.linger, .lingering), (.none, .lingering), (.close, .flushed),
            ])
        check(
            .drained, after: [.stop],
            [
                (.none, .idle), (.none, .receiving), (.none, .waiting), (.none, .sending), (.none, .discarding),
                (.none, .lingering), (.none, .flushed),
            ])
        check(
            .flushed, after: [.inputClosed],
            [
                (.close, .idle), (.close, .receiving), (.close, .waiting), (.close, .sending), (.close, .discarding),
                (.close, .flushed), (.close, .flushed),
            ])
    }

    @Test func everyStateTimesOutAtItsOwnDeadline() {
        let expected: [(Int, Action)] = [
            (10, .close), (20, .reject(.bodyTooSlow)), (50, .reject(.noReply)), (30, .close), (20, .close),
            (30, .close),
            (12, .close),
        ]
        for (start, (tick, action)) in zip(Name.allCases, expected) {
            var script = Script(start.path)
            #expect(script.expire() == action, "\(start)")
            #expect(script.now == tick, "\(start)")
        }
        var reserved = Script(isReserved: true)
        #expect(reserved.expire() == .reject(.noRequest))
        #expect(reserved.now == 2)
        #expect(reserved.report(.answer(closes: true)) == .respond(Self.last))
        // Once it has sent a request, it is an ordinary connection.
        var admitted = Script(Name.waiting.path + [.answer(closes: false)], isReserved: true)
        #expect(admitted.expire() == .close)
        #expect(admitted.now == 60)
        var long = Script([
            .head(Self.keep, awaitsContinue: false),
            .accepted(HTTPExchange.RequestLimits(maxBody: 0, keepsBody: false, takesLong: true)), .end,
        ])
        #expect(long.expire() == .reject(.noReply))
        #expect(long.now == 500)
    }

    /// Each request on a connection resets the idle timeout.
    @Test func eachRequestResetsTheIdleTimeout() {
        var script = Script()
        for _ in 0..<3 {
            script.now += 5
            #expect(script.report(.head(ResponseFraming(.keepAlive, omitsBody: true), awaitsContinue: false)) == .route)
            #expect(script.report(.accepted(Self.get)) == .none)
            #expect(script.report(.body(10)) == .none)
            #expect(!Script(Name.waiting.path).exchange.takesInput)
            #expect(script.report(.end) == .serve)
            #expect(script.report(.answer(closes: false)) == .respond(ResponseFraming(.keepAlive, omitsBody: true)))
            #expect(script.exchange.deadline.tick.ticks == script.now + 60)
        }
        #expect(script.expire() == .close)
    }

    /// A client that was told to continue will send its body; one that was not may or may not, so the connection
    /// closes.
    @Test func responseInsteadOfContinueClosesTheConnection() {
        var accepted = Script([.head(Self.keep, awaitsContinue: true)])
        #expect(accepted.report(.accepted(Self.put)) == .sendContinue)
        #expect(accepted.report(.answer(closes: false)) == .respond(Self.keep))
        #expect(accepted.name == .discarding)
        var rejected = Script([.head(Self.keep, awaitsContinue: true)])
        #expect(rejected.report(.answer(closes: false)) == .respond(Self.last))
        #expect(rejected.report(.flushed) == .closeOutput)
        #expect(rejected.expire() == .close)
        #expect(rejected.now == 3)
    }

    @Test func keptAndDiscardedBodiesAreBothLimitedInSize() {
        var script = Script(Name.receiving.path)
        #expect(script.report(.body(600)) == .keepBody)
        #expect(script.report(.body(400)) == .keepBody)
        #expect(script.report(.body(1)) == .reject(.bodyTooLarge))
        #expect(script.report(.answer(closes: true)) == .respond(Self.last))
        // Input that follows a response is discarded, up to 32 MiB.
        for start in [Name.discarding, .lingering, .flushed] {
            var script = Script(start.path)
            #expect(script.report(.body(32 << 20)) == .none)
            #expect(script.report(.body(1)) == .close, "\(start)")
        }
    }

    /// A body that maintains the minimum rate completes, however long it takes; one that stalls is cut off.
    @Test func bodyDeadlineIsExtendedOnlyAtTheMinimumRate() {
        var script = Script(Name.receiving.path)
        _ = script.report(.body(100))
        #expect(script.expire() == .none)
        #expect(script.now == 20)
        _ = script.report(.body(60))
        _ = script.report(.body(40))
        #expect(script.expire() == .none)
        #expect(script.now == 30)
        _ = script.report(.body(9))
        #expect(script.expire() == .reject(.bodyTooSlow))
        #expect(script.now == 40)
        // The server does not wait for the rest of it.
        #expect(script.report(.answer(closes: true)) == .respond(Self.last))
        #expect(script.report(.flushed) == .closeOutput)
        #expect(script.exchange.deadline.tick == 40 + 3)

        var endless = Script(Name.discarding.path)
        var looks = 0
        repeat {
            _ = endless.report(.body(200))
            looks += 1
        } while endless.expire() == .none
        #expect(endless.now == 1_000)
        #expect(looks > 80)
    }

    /// A client that reads at the minimum rate gets all its responses, and sends no further request in the meantime.
    @Test(arguments: [false, true]) func responseDeadlineIsExtendedOnlyAtTheMinimumRate(closes: Bool) {
        var script = Script(Name.waiting.path)
        script.now = 40
        _ = script.report(.answer(closes: closes))
        #expect(script.report(.writable(false)) == .none)
        #expect(script.exchange.takesInput == closes)
        script.taken = 100
        #expect(script.expire() == .none)
        #expect(script.now == 70)
        script.taken = 250
        #expect(script.expire() == .none)
        #expect(script.now == 80)
        script.taken = 255
        #expect(script.expire() == .none)
        #expect(script.now == 92)
        #expect(script.expire() == .close)
        #expect(script.now == 95)
        #expect(script.report(.writable(true)) == .none)
        #expect(script.exchange.takesInput)
    }

    /// After an early response, the server waits for the rest of the body at the minimum rate. The client then has a
    /// moment to close.
    @Test func closeWaitsForTheRestOfTheBodyAfterTheLastResponse() {
        var script = Script(Name.flushed.path)
        _ = script.report(.body(100))
        #expect(script.expire() == .none)
        #expect(script.now == 12)
        _ = script.report(.end)
        #expect(script.exchange.deadline.tick == 15)
        #expect(script.expire() == .close)

        // It arrived before the client read its response.
        var early = Script(Name.lingering.path + [.end])
        #expect(early.exchange.deadline.tick == 30)
        _ = early.report(.flushed)
        #expect(early.exchange.deadline.tick == 3)

        // Nothing follows a parse error.
        var malformed = Script(Name.receiving.path + [.malformed, .drained, .answer(closes: true), .flushed])
        #expect(malformed.expire() == .close)
        #expect(malformed.now == 3)
    }

    /// A long response is sent in parts. The node must deliver each one in time, and the client must read it in time.
    @Test func streamedResponseRequestsEachPartAfterThePreviousIsSent() {
        var script = Script(Name.sending.path)
        script.taken = 250
        #expect(script.expire() == .none)
        #expect(script.report(.partTaken) == .askForPart)
        #expect(script.exchange.deadline.tick.ticks == script.now + 500)
        #expect(script.report(.part) == .none)
        #expect(script.report(.partTaken) == .askForPart)
        #expect(script.report(.answer(closes: true)) == .respond(Self.last))
        // A stopping node does not wait for the rest.
        var stopped = Script(Name.sending.path + [.stop, .partTaken])
        #expect(stopped.report(.part) == .close)
        #expect(stopped.report(.largeBody) == .none)
    }

    /// An evicted connection still gets the response that the node is about to give.
    @Test func evictedConnectionStillGetsItsPendingResponse() {
        var prompt = Script(Name.waiting.path + [.displaced])
        #expect(prompt.report(.answer(closes: false)) == .respond(Self.last))
        var slow = Script(Name.waiting.path + [.displaced, .longWait])
        #expect(slow.expire() == .reject(.noReply))
        #expect(slow.now == 3)
    }

    /// The next response announces a stop; an idle client has a moment to send a request.
    @Test func shutdownAllowsAnIdleClientOneMoreRequest() {
        var idle = Script([.stop, .drained])
        idle.now = 4
        for event in [Event.writable(false), .writable(true)] { #expect(idle.report(event) == .none) }
        #expect(idle.expire() == .linger)
        #expect(idle.now == 5)

        var busy = Script([.stop, .drained] + Name.waiting.path)
        #expect(busy.report(.answer(closes: false)) == .respond(Self.last))

        // Its response had not announced the stop.
        var discarding = Script(Name.discarding.path + [.stop, .end])
        #expect(discarding.name == .idle)
        #expect(discarding.expire() == .linger)
        #expect(discarding.now == 5)
    }

    /// A stop lets the current request finish, closes the connection with its response, and waits for nothing else.
    @Test func shutdownFinishesTheCurrentRequestAndExtendsNoDeadline() {
        var waiting = Script(Name.waiting.path + [.stop, .drained])
        #expect(waiting.report(.answer(closes: false)) == .respond(Self.last))
        waiting.taken = 1_000
        #expect(waiting.expire() == .close)
        #expect(waiting.now == 30)

        var flushed = Script(Name.waiting.path + [.stop, .answer(closes: false), .flushed, .body(500)])
        #expect(flushed.expire() == .close)
        #expect(flushed.now == 3)

        var lingering = Script(Name.flushed.path)
        _ = lingering.report(.body(500))
        lingering.now = 10
        _ = lingering.report(.stop)
        #expect(lingering.expire() == .close)
        #expect(lingering.now == 12)
    }

    @Test(arguments: Seeds.list(3)) func noDeadlinePrecedesTheNextCheck(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        func time() -> GatewayDuration { .ticks(.random(in: 2...50, using: &random)) }
        let events: [Event] =
            Name.allCases.flatMap(\.path) + [
                .longWait, .partTaken, .writable(false), .writable(true), .malformed, .drained, .displaced, .stop,
            ]
        for _ in 0..<2_000 {
            let timeouts = HTTPExchange.Timeouts(
                head: time(), reservedHead: time(), idle: time(), body: time(), answer: time(), longAnswer: time(),
                write: time(), transfer: time(), linger: time(), farewell: time(),
                rate: TransferRate(bytesPerTick: 10, maxPause: time()))
            var exchange = HTTPExchange(timeouts, isReserved: false, at: 0)
            var check = exchange.nextCheck(after: 0)
            #expect(check > 1)
            for event in Name.allCases.randomElement(using: &random)!.path + events.shuffled(using: &random) {
                guard exchange.handle(event, at: 0, taken: 0) != .close else { break }
                if case .stop = event { check = exchange.nextCheck(after: 0) }
                #expect(exchange.deadline.tick >= check, "after \(event)")
            }
        }
    }
}

/// A deadline that progress extends.
@Suite struct TransferDeadlineTests {
    private static let rate = TransferRate(bytesPerTick: 10, maxPause: 5)

    @Test func fixedDeadlineIsNeverExtended() {
        var fixed = TransferDeadline(fixed: 7)
        #expect(fixed.extend(at: 7, moved: 1_000, Self.rate) == false)
    }

    /// Every ten bytes add a tick to the grace period, regardless of when they arrived.
    @Test func deadlineIsExtendedByTheAverageTransferRate() {
        var transfer = TransferDeadline(grace: 20, end: 100, moved: 3)
        #expect(transfer.extend(at: 20, moved: 12, Self.rate) == false)
        // With TLS, pending encrypted bytes are subtracted from the plaintext bytes written.
        #expect(transfer.extend(at: 20, moved: -50, Self.rate) == false)
        #expect(transfer == TransferDeadline(grace: 20, end: 100, moved: 3))
        #expect(transfer.extend(at: 20, moved: 33, Self.rate) == true)
        #expect(transfer.tick == 23)
        #expect(transfer.extend(at: 23, moved: 42, Self.rate) == false)
        #expect(transfer.extend(at: 23, moved: 203, Self.rate) == true)
        #expect(transfer.tick == 28, "no more than a pause at a time")
        #expect(transfer.extend(at: 28, moved: 204, Self.rate) == true)
        #expect(transfer.tick == 33)
        #expect(transfer.extend(at: 33, moved: 204, Self.rate) == false, "nothing moved")
    }

    @Test func deadlineIsNeverExtendedPastItsMaximum() {
        var transfer = TransferDeadline(grace: 20, end: 23, moved: 0)
        #expect(transfer.extend(at: 20, moved: 1_000, Self.rate) == true)
        #expect(transfer.tick == 23)
        #expect(transfer.extend(at: 23, moved: 2_000, Self.rate) == false)
    }
}
