import NIOCore
import VikNetwork
import VikService

/// Divides an event loop's time, so that neither large responses nor pipelining clients keep it from its sockets. What
/// does not fit waits for the next round. Bound to that loop.
final class TurnScheduler {
    /// The pause between rounds. It is needed because the event loop polls its sockets only when no task is due.
    private static let roundPause: TimeAmount = .microseconds(50)
    /// Turns per round, limited so that thousands of pipelining clients delay the others no more than a few do.
    private static let maxTurns: Int = 64
    /// How long the loop may spend on responses and turns before it polls its sockets again. A large response takes
    /// milliseconds, and more may arrive before it is done.
    private static let maxBusyTime: TimeAmount = .milliseconds(5)

    /// Bodies of this size are parsed in turns, so that smaller requests pass them.
    static let largeBodyBytes: Int = 1 << 10
    /// Parsed requests bring replies. If those outlasted the pause, rounds would follow each other without a poll.
    private static let parsingPause: TimeAmount = .milliseconds(1)
    /// A few milliseconds of parsing.
    private static let maxParsedBytes: Int = 256 << 10

    private let eventLoop: any EventLoop
    private let service: any KeyValueService
    /// Each resumes a connection with pipelined requests.
    private var turns: CircularBuffer<() -> Void> = []
    private var deferred: [() -> Void] = []
    /// The large bodies that wait, by client, and the order in which those clients take turns.
    private var bodies: [SourceAddress: CircularBuffer<(bytes: Int, parse: () -> Void)>] = [:]
    private var senders: CircularBuffer<SourceAddress> = []
    /// Since the last round.
    private var parsedBytes: Int = 0
    private var isRoundDue: Bool = false
    /// Spent since the last round.
    private var busyTime: TimeAmount = .zero

    init(eventLoop: any EventLoop, service: any KeyValueService) {
        self.eventLoop = eventLoop
        self.service = service
    }

    /// Handles items in order until the time is used up, and returns the others.
    ///
    /// - Parameter handle: returns whether the item was too cheap to be worth reading the clock.
    func run<Item>(_ items: ArraySlice<Item>, _ handle: (Item) -> Bool) -> ArraySlice<Item> {
        let start = eventLoop.now
        let before = busyTime
        var position = items.startIndex
        var busy = before
        while position < items.endIndex, busy < Self.maxBusyTime {
            let wasCheap = handle(items[position])
            if !wasCheap { busy = before + (eventLoop.now - start) }
            position += 1
        }
        busyTime = before + (eventLoop.now - start)
        return items[position...]
    }

    func deferToNextRound(_ work: @escaping () -> Void) {
        deferred.append(work)
        scheduleRound()
    }

    func awaitTurn(_ turn: @escaping () -> Void) {
        turns.append(turn)
        scheduleRound()
    }

    /// Whether a large body may be parsed at once. Otherwise it must await its turn.
    func admitsBody(bytes: Int) -> Bool {
        guard senders.isEmpty, parsedBytes < Self.maxParsedBytes else { return false }
        parsedBytes += bytes
        return true
    }

    func awaitTurn(forBody bytes: Int, of source: SourceAddress, _ parse: @escaping () -> Void) {
        if bodies[source] == nil { senders.append(source) }
        bodies[source, default: []].append((bytes, parse))
        scheduleRound()
    }

    private func parseBodies() {
        parsedBytes = 0
        while parsedBytes < Self.maxParsedBytes, let source = senders.popFirst(),
            let body = bodies[source]?.removeFirst()
        {
            if bodies[source]?.isEmpty == true { bodies[source] = nil } else { senders.append(source) }
            parsedBytes += body.bytes
            body.parse()
        }
    }

    private func scheduleRound(after pause: TimeAmount = roundPause) {
        guard !isRoundDue else { return }
        isRoundDue = true
        eventLoop.assumeIsolated().scheduleTask(in: pause) { [self] in runRound() }
    }

    private func runRound() {
        busyTime = .zero
        for work in exchange(&deferred, with: []) { work() }
        let start = eventLoop.now
        for _ in 0..<min(turns.count, Self.maxTurns) {
            let turn = turns.removeFirst()
            turn()
            if eventLoop.now - start >= Self.maxBusyTime { break }
        }
        parseBodies()
        service.flush()
        isRoundDue = false
        if !senders.isEmpty { scheduleRound(after: Self.parsingPause) }
        if !turns.isEmpty || !deferred.isEmpty { scheduleRound() }
    }
}
