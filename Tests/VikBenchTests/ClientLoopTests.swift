import Glibc
import NIOCore
import NIOPosix
import Testing
import VikBench

@Suite struct ClientLoopTests {
    private final class CountingSystem: SystemUnderTest {
        var completion: (Int, Outcome) -> Void = { _, _ in }
        var attempts = 0

        func perform(_ operation: Operation, client: Int) { attempts += 1 }
        func findLeader() {}
    }

    @Test func stopPreventsAnAttemptThatIsAlreadyDue() async throws {
        let eventLoop = MultiThreadedEventLoopGroup.singleton.next()
        let attempts = try await eventLoop.flatSubmit { Self.attemptsIfStoppedBeforeADueRetry(on: eventLoop) }.get()
        #expect(attempts == 1)
    }

    private static func attemptsIfStoppedBeforeADueRetry(on eventLoop: any EventLoop) -> EventLoopFuture<Int> {
        let ledger = Ledger(keys: 1, Workload(valueSize: 9, seed: 1, folder: nil))
        let load = Load(total: 1, readPercent: 0, ledger: ledger, keys: KeyCycles(keys: 1, clients: 1, seed: 1))
        let system = CountingSystem()
        let clients = ClientLoop(
            load, clients: 1, RetryPolicy(timeout: .hours(1)), system: system, eventLoop: eventLoop, progress: nil)
        let ended = clients.run()
        eventLoop.assumeIsolated().scheduleTask(in: .zero) { clients.stop(because: "interrupted") }
        system.completion(0, .failed(AttemptFailure(.transient, cause: "test")))
        // This outlasts the retry's pause, so the event loop takes both timers from its queue at once.
        usleep(200_000)
        let attempts = eventLoop.assumeIsolated().scheduleTask(in: .zero) { system.attempts }.futureResult
        return ended.flatMap { attempts }
    }
}
