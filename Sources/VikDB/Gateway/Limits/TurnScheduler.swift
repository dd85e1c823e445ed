import NIOCore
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

    private let eventLoop: any EventLoop
    private let service: any KeyValueService
    /// Each resumes a connection with pipelined requests.
    private var turns: CircularBuffer<() -> Void> = []
    private var deferred: [() -> Void] = []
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

    private func scheduleRound() {
        guard !isRoundDue else { return }
        isRoundDue = true
        eventLoop.assumeIsolated().scheduleTask(in: Self.roundPause) { [self] in runRound() }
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
        service.flush()
        isRoundDue = false
        if !turns.isEmpty || !deferred.isEmpty { scheduleRound() }
    }
}
