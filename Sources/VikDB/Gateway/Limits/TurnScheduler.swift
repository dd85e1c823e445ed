import NIOCore

/// Divides an event loop's time, so that neither large responses nor pipelining clients keep it from its sockets. What
/// does not fit waits for the next round. Bound to that loop.
final class TurnScheduler {
    /// The pause between rounds. It is needed because the event loop polls its sockets only when no task is due.
    private static let roundPause: TimeAmount = .microseconds(50)
    /// Turns per round, limited so that thousands of pipelining clients delay the others no more than a few do.
    private static let maxTurns: Int = 64
    /// How long the loop may spend on responses and turns before it polls its sockets again. A large response takes
    /// milliseconds, and more may arrive before it is done.
    private static let maxBusyNanoseconds: UInt64 = 5_000_000

    private let eventLoop: any EventLoop
    private let service: any KeyValueService
    /// Each resumes a connection with pipelined requests.
    private var turns: CircularBuffer<() -> Void> = []
    private var deferred: [() -> Void] = []
    private var isRoundDue: Bool = false
    /// Spent since the last round.
    private var busyNanoseconds: UInt64 = 0

    init(eventLoop: any EventLoop, service: any KeyValueService) {
        self.eventLoop = eventLoop
        self.service = service
    }

    private var nanoseconds: UInt64 { eventLoop.now.uptimeNanoseconds }

    /// Handles items in order until the time is used up, and returns the others.
    ///
    /// - Parameter handle: returns whether the item was too cheap to be worth reading the clock.
    func run<Item>(_ items: ArraySlice<Item>, _ handle: (Item) -> Bool) -> ArraySlice<Item> {
        let (start, before) = (nanoseconds, busyNanoseconds)
        var (position, busy) = (items.startIndex, before)
        while position < items.endIndex, busy < Self.maxBusyNanoseconds {
            if !handle(items[position]) { busy = before + nanoseconds - start }
            position += 1
        }
        busyNanoseconds = before + nanoseconds - start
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
        busyNanoseconds = 0
        for work in exchange(&deferred, with: []) { work() }
        let start = nanoseconds
        for _ in 0..<min(turns.count, Self.maxTurns) {
            let turn = turns.removeFirst()
            turn()
            if nanoseconds - start >= Self.maxBusyNanoseconds { break }
        }
        service.flush()
        isRoundDue = false
        if !turns.isEmpty || !deferred.isEmpty { scheduleRound() }
    }
}
