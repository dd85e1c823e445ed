import Glibc
import NIOCore
import Synchronization
import Testing
import VikPlatform

/// The threads behind the lanes.
@Suite struct ThreadExecutorTests {
    @Test(arguments: [Lane.log, .apply, .background])
    func anOrderedLaneKeepsTheOrderAndOneThread(lane: Lane) {
        let executor = ThreadExecutor()
        let ran = Mutex<(numbers: [Int], threads: Set<UInt>)>(([], []))
        for number in 0..<20_000 {
            executor.submit(lane) {
                ran.withLock {
                    $0.numbers.append(number)
                    $0.threads.insert(pthread_self())
                }
            }
        }
        executor.shutdown()
        ran.withLock {
            #expect($0.numbers == Array(0..<20_000))
            #expect($0.threads.count == 1 && !$0.threads.contains(pthread_self()))
        }
    }

    /// Two reads that wait for each other only finish if they run at the same time.
    @Test func readsRunAtTheSameTime() {
        let executor = ThreadExecutor(cores: 1)
        let arrived = Atomic(0)
        let met = Atomic(0)
        for _ in 0..<2 {
            executor.submit(.read) {
                arrived.add(1, ordering: .sequentiallyConsistent)
                let deadline = NIODeadline.now() + starvationTimeout
                while arrived.load(ordering: .sequentiallyConsistent) < 2, NIODeadline.now() < deadline {
                    usleep(1_000)
                }
                met.add(arrived.load(ordering: .sequentiallyConsistent), ordering: .sequentiallyConsistent)
            }
        }
        executor.shutdown()
        let meetings = met.load(ordering: .sequentiallyConsistent)
        #expect(meetings == 4)
    }

    /// Each job submits the next one to an idle lane, so a lost wake-up would hang.
    @Test func lanesWakeEachOther() {
        let executor = ThreadExecutor()
        let done = OneTimeEvent()
        let chain = Chain(executor: executor) { done.signal() }
        chain.hop(10_000)
        let isDone = done.wait(atMost: starvationTimeout)
        #expect(isDone)
        executor.shutdown()
    }

    private final class Chain: Sendable {
        private let executor: ThreadExecutor
        private let finish: @Sendable () -> Void

        init(executor: ThreadExecutor, finish: @escaping @Sendable () -> Void) {
            self.executor = executor
            self.finish = finish
        }

        func hop(_ rest: Int) {
            guard rest > 0 else { return finish() }
            executor.submit(Lane(rawValue: rest % Lane.allCases.count)!) { self.hop(rest - 1) }
        }
    }

    @Test func diskLaneAddsThreadsUpToItsLimitAndEndsThemWhenIdle() {
        let executor = ThreadExecutor(idleTimeout: .milliseconds(20))
        let release = OneTimeEvent()
        let started = Atomic(0)
        let finished = Atomic(0)
        let limit = Lane.disk.maxThreads(cores: 2)
        for _ in 0..<3 * limit {
            executor.submit(.disk) {
                started.add(1, ordering: .relaxed)
                _ = release.wait(atMost: starvationTimeout)
                finished.add(1, ordering: .relaxed)
            }
        }
        let isFull = eventually { started.load(ordering: .relaxed) == limit }
        #expect(isFull && executor.threadCount(of: .disk) == limit)
        release.signal()
        let hasShrunk = eventually { executor.threadCount(of: .disk) == 1 }
        #expect(hasShrunk)

        executor.submit(.disk) { finished.add(1, ordering: .relaxed) }
        executor.shutdown()
        let count = finished.load(ordering: .relaxed)
        #expect(count == 3 * limit + 1 && executor.threadCount(of: .disk) == 0)
    }

    private func eventually(_ condition: () -> Bool) -> Bool {
        let deadline = NIODeadline.now() + starvationTimeout
        while !condition(), NIODeadline.now() < deadline { usleep(1_000) }
        return condition()
    }
}
