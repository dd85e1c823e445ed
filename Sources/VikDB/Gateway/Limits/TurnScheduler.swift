import NIOCore
import VikNetwork
import VikService

/// Divides an event loop's time, so that neither large responses nor pipelining clients keep it from its sockets. What
/// does not fit waits for the next round. Bound to that loop.
final class TurnScheduler {
    /// A request's body that is ready to be parsed.
    struct Body {
        /// Each has its own queue, so that a flood of one kind does not hold up another.
        fileprivate enum Kind: Int, CaseIterable {
            /// A client's grouped gets are of this kind.
            case small
            case group
            case bulk
        }

        /// In bytes that take as long to parse.
        fileprivate let cost: Int
        fileprivate let kind: Kind

        /// A group stands for many small requests, and takes longer than its size suggests.
        init(bytes: Int, isGroup: Bool) {
            cost = isGroup ? 4 * bytes : bytes
            kind = isGroup ? .group : bytes < 64 << 10 ? .small : .bulk
        }
    }

    /// The pause between rounds. It is needed because the event loop polls its sockets only when no task is due.
    private static let roundPause: TimeAmount = .microseconds(50)
    /// Turns per round, limited so that thousands of pipelining clients delay the others no more than a few do.
    private static let maxTurns: Int = 64
    /// How long the loop may spend on responses and turns before it polls its sockets again. A large response takes
    /// milliseconds, and more may arrive before it is done.
    private static let maxBusyTime: TimeAmount = .milliseconds(5)

    /// Bodies of this size are parsed in turns, so that smaller requests pass them.
    static let minQueuedBytes: Int = 1 << 10
    /// Parsed requests bring replies. If those outlasted the pause, rounds would follow each other without a poll.
    private static let parsingPause: TimeAmount = .milliseconds(1)

    private let eventLoop: any EventLoop
    private let service: any KeyValueService
    /// Each resumes a connection with pipelined requests.
    private var turns: CircularBuffer<() -> Void> = []
    private var deferred: [() -> Void] = []
    private let bodies: [BodyQueue] = Body.Kind.allCases.map { _ in BodyQueue() }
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

    /// Whether a body may be parsed at once. Otherwise it must await its turn.
    func admits(_ body: Body) -> Bool { bodies[body.kind.rawValue].admits(cost: body.cost) }

    func awaitTurn(for body: Body, of source: SourceAddress, _ parse: @escaping () -> Void) {
        bodies[body.kind.rawValue].append(cost: body.cost, of: source, parse)
        scheduleRound()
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
        for queue in bodies { queue.parseNext() }
        service.flush()
        isRoundDue = false
        if !bodies.allSatisfy(\.isEmpty) { scheduleRound(after: Self.parsingPause) }
        if !turns.isEmpty || !deferred.isEmpty { scheduleRound() }
    }
}

/// Bodies that wait to be parsed. Their clients take turns.
private final class BodyQueue {
    /// A few milliseconds of parsing.
    private static let maxCost: Int = 256 << 10

    private var bodies: [SourceAddress: CircularBuffer<(cost: Int, parse: () -> Void)>] = [:]
    private var senders: CircularBuffer<SourceAddress> = []
    /// Since the last round.
    private var spent: Int = 0

    var isEmpty: Bool { senders.isEmpty }

    func admits(cost: Int) -> Bool {
        guard isEmpty, spent < Self.maxCost else { return false }
        spent += cost
        return true
    }

    func append(cost: Int, of source: SourceAddress, _ parse: @escaping () -> Void) {
        if bodies[source] == nil { senders.append(source) }
        bodies[source, default: []].append((cost, parse))
    }

    /// Parses one round's share.
    func parseNext() {
        spent = 0
        while spent < Self.maxCost, let source = senders.popFirst(), let body = bodies[source]?.removeFirst() {
            if bodies[source]?.isEmpty == true { bodies[source] = nil } else { senders.append(source) }
            spent += body.cost
            body.parse()
        }
    }
}
