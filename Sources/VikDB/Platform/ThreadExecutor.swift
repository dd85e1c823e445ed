import DequeModule
import Glibc

/// The production executor, with two threads for reads by default and one for each other lane. They run until
/// ``shutdown()``.
package final class ThreadExecutor: Executor {
    /// Indexed by the raw value of the lane.
    private let lanes: [LaneThreads]

    package init(readThreads: Int = 2) {
        precondition(readThreads >= 1, "reads need a thread")
        lanes = Lane.allCases.map { lane in
            LaneThreads(
                name: "vikdb-\(lane)", threadCount: lane == .read ? readThreads : 1, niceness: lane.niceness)
        }
    }

    package func submit(_ lane: Lane, _ job: @escaping @Sendable () -> Void) {
        lanes[lane.rawValue].submit(job)
    }

    /// Runs all submitted jobs and then stops the threads. Must not be called by a job. Jobs submitted after the
    /// threads of a lane have exited never run.
    package func shutdown() {
        for lane in lanes { lane.stop() }
        for lane in lanes { lane.join() }
    }

    /// Like ``shutdown()``, but waits for at most this many milliseconds, because a disk may hang.
    ///
    /// - Returns: The lanes with a job that has not finished. Their threads are abandoned.
    package func shutdown(milliseconds: UInt64) -> [Lane] {
        let deadline = MonotonicClock.nanoseconds + milliseconds * 1_000_000
        for lane in lanes { lane.stop() }
        return Lane.allCases.filter { !lanes[$0.rawValue].join(until: deadline) }
    }
}

/// The queue of a lane, and the threads that run its jobs.
///
/// `@unchecked Sendable`: `jobs`, `idleThreads`, `isStopping` and `threads` are only accessed under `queue`,
/// `endedThreads` under `ending`.
private final class LaneThreads: @unchecked Sendable {
    typealias Job = @Sendable () -> Void

    /// Submitters limit their jobs to far fewer than this, so a longer queue indicates a bug rather than high load.
    private static let maxQueuedJobs = 1 << 20

    private let name: String
    private let niceness: Int32
    private let isOrdered: Bool
    /// Notified when a job arrives or the lane is stopping.
    private let queue = Monitor()
    private var jobs = Deque<Job>()
    private var idleThreads = 0
    private var isStopping = false
    private var threads: [pthread_t] = []
    private let threadCount: Int
    /// Notified when a thread has run its last job.
    private let ending = Monitor()
    private var endedThreads = 0

    init(name: String, threadCount: Int, niceness: Int32) {
        self.name = name
        self.niceness = niceness
        self.threadCount = threadCount
        isOrdered = threadCount == 1
        queue.locked { for _ in 0..<threadCount { threads.append(startThread()) } }
    }

    func submit(_ job: @escaping Job) {
        let mustWake = queue.locked {
            precondition(jobs.count < Self.maxQueuedJobs, "the queue of \(name) is bounded by its submitters")
            jobs.append(job)
            return idleThreads > 0
        }
        if mustWake { queue.notifyOne() }
    }

    func stop() {
        queue.locked { isStopping = true }
        queue.notifyAll()
    }

    func join() {
        let endingThreads = queue.locked {
            defer { threads = [] }
            return threads
        }
        for thread in endingThreads { check(pthread_join(thread, nil), "pthread_join") }
    }

    /// - Returns: False if a thread still has a job at `deadline`, in nanoseconds on ``MonotonicClock``.
    func join(until deadline: UInt64) -> Bool {
        guard ending.locked({ ending.wait(until: deadline) { endedThreads == threadCount } }) else { return false }
        join()
        return true
    }

    private func startThread() -> pthread_t {
        var thread = pthread_t()
        let owner = Unmanaged.passRetained(self)
        let code = pthread_create(
            &thread, nil,
            { owner in
                Unmanaged<LaneThreads>.fromOpaque(owner!).takeRetainedValue().run()
                return nil
            }, owner.toOpaque())
        check(code, "pthread_create")
        return thread
    }

    private func run() {
        nameThread(name)
        // On Linux this affects only the calling thread. If it fails, the thread keeps its normal priority.
        if niceness != 0 { _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, niceness) }
        var batch = Deque<Job>()
        while takeJobs(into: &batch) {
            while let job = batch.popFirst() { job() }
        }
        ending.locked { endedThreads += 1 }
        ending.notifyAll()
    }

    /// Waits for jobs. The thread of an ordered lane takes all queued jobs; threads that share a lane take one at a
    /// time.
    ///
    /// - Returns: False if the lane has stopped and there are no more jobs.
    private func takeJobs(into batch: inout Deque<Job>) -> Bool {
        queue.locked {
            while jobs.isEmpty {
                if isStopping { return false }
                idleThreads += 1
                queue.wait()
                idleThreads -= 1
            }
            if isOrdered {
                swap(&jobs, &batch)
            } else {
                batch.append(jobs.removeFirst())
            }
            return true
        }
    }
}

extension Lane {
    /// Merges and snapshots run for milliseconds at a time; on a machine with few cores, writes must not wait for them.
    fileprivate var niceness: Int32 {
        switch self {
        case .log, .apply, .read: 0
        case .background, .snapshot: 10
        }
    }
}

/// Names the calling thread, as shown by `top -H`. Uses /proc, because Swift's Glibc module lacks `pthread_setname_np`;
/// without /proc the thread keeps the name of the process. Linux allows 15 bytes.
package func nameThread(_ name: String) {
    let descriptor = open("/proc/thread-self/comm", O_WRONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return }
    _ = Array(name.utf8.prefix(15)).withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
    close(descriptor)
}

/// A queue for work that must not block the node's event loop.
///
/// The log, the engine and the node's shell own no threads. In production each lane has threads of its own, the
/// simulator runs jobs in a seeded order, and a single-threaded benchmark runs them inline.
package enum Lane: Int, Sendable, CaseIterable {
    /// Appends to the log, fdatasync and the hard state. Runs jobs in order.
    case log
    /// Applies committed entries to the engine. Runs jobs in order.
    case apply
    /// Flushes and merges. Runs jobs in order.
    case background
    /// Serves client reads, and reads old log entries for slow followers. Runs jobs in any order.
    case read
    /// Sends or receives a snapshot. Runs jobs in order.
    case snapshot
}

/// The port to the threads behind the lanes.
package protocol Executor: Sendable {
    /// Runs `job` on `lane`, and not inline unless the implementation says so. Jobs of an ordered lane run one at a
    /// time, in the order of submission.
    func submit(_ lane: Lane, _ job: @escaping @Sendable () -> Void)
}
