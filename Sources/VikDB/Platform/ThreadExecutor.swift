import DequeModule
import Glibc
import NIOCore

/// The production executor. Each lane starts with one thread, which runs until ``shutdown()``. Lanes that run jobs in
/// any order add threads while jobs wait, up to a limit.
package final class ThreadExecutor: Executor {
    /// Indexed by the raw value of the lane.
    private let lanes: [LaneThreads]

    /// - Parameter idleTimeout: an added thread ends after this long without a job.
    package init(cores: Int = usableCores(), idleTimeout: TimeAmount = .seconds(10)) {
        lanes = Lane.allCases.map { lane in
            LaneThreads(lane, maxThreads: lane.maxThreads(cores: cores), idleTimeout: idleTimeout)
        }
    }

    /// The number of threads that a lane has now.
    package func threadCount(of lane: Lane) -> Int { lanes[lane.rawValue].threadCount }

    package func submit(_ lane: Lane, _ job: @escaping @Sendable () -> Void) {
        lanes[lane.rawValue].submit(job)
    }

    /// Runs all submitted jobs and then stops the threads. Must not be called by a job. Jobs submitted after the
    /// threads of a lane have exited never run.
    package func shutdown() {
        for lane in lanes { lane.stop() }
        for lane in lanes { _ = lane.join(until: .distantFuture) }
    }

    /// Like ``shutdown()``, but waits for at most `limit`, because a disk may hang.
    ///
    /// - Returns: The lanes with a job that has not finished. Their threads are abandoned.
    package func shutdown(atMost limit: TimeAmount) -> [Lane] {
        let deadline = MonotonicClock.now + limit
        for lane in lanes { lane.stop() }
        return Lane.allCases.filter { !lanes[$0.rawValue].join(until: deadline) }
    }
}

/// The queue of a lane, and the threads that run its jobs.
///
/// `@unchecked Sendable`: all variables are only accessed under `queue`.
private final class LaneThreads: @unchecked Sendable {
    typealias Job = @Sendable () -> Void

    /// Submitters limit their jobs to far fewer than this, so a longer queue indicates a bug rather than high load.
    private static let maxQueuedJobs = 1 << 20

    private let lane: Lane
    private let maxThreads: Int
    private let idleTimeout: TimeAmount
    /// Notified when a job arrives, the lane is stopping, or a thread of a stopping lane ends.
    private let queue = Monitor()
    private var jobs = Deque<Job>()
    private var threads = 1
    /// Threads that are starting or waiting, and so will each take a job.
    private var idleThreads = 1
    private var isStopping = false

    init(_ lane: Lane, maxThreads: Int, idleTimeout: TimeAmount) {
        self.lane = lane
        self.maxThreads = maxThreads
        self.idleTimeout = idleTimeout
        check(startThread(), "pthread_create")
    }

    var threadCount: Int { queue.locked { threads } }

    func submit(_ job: @escaping Job) {
        let mustWake = queue.locked {
            precondition(jobs.count < Self.maxQueuedJobs, "the queue of the \(lane) lane is bounded by its submitters")
            // A job that never runs would keep the node's files open.
            guard threads > 0 else { return false }
            jobs.append(job)
            // If the system cannot create another thread, the lane's existing threads do the work.
            let needsThread = jobs.count > idleThreads && threads < maxThreads && !isStopping
            if needsThread, startThread() == 0 {
                threads += 1
                idleThreads += 1
            }
            return idleThreads > 0
        }
        if mustWake { queue.notifyOne() }
    }

    func stop() {
        queue.locked { isStopping = true }
        queue.notifyAll()
    }

    /// - Returns: False if a thread still has a job at `deadline` on ``MonotonicClock``.
    func join(until deadline: MonotonicInstant) -> Bool {
        queue.locked { queue.wait(until: deadline) { threads == 0 } }
    }

    /// - Returns: the error code of `pthread_create`.
    private func startThread() -> Int32 {
        do throws(SystemCallFailure) {
            try PosixThread.startDetached { self.run() }
            return 0
        } catch {
            return error.code
        }
    }

    private func run() {
        nameThread("vikdb-\(lane)")
        // On Linux this affects only the calling thread. If it fails, the thread keeps its normal priority.
        if lane.niceness != 0 { _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, lane.niceness) }
        var batch = Deque<Job>()
        var isNew = true
        while queue.locked({ takeJobs(into: &batch, isNew: isNew) }) {
            isNew = false
            while let job = batch.popFirst() { job() }
        }
    }

    /// Waits for jobs, under the lock. The thread of an ordered lane takes all queued jobs; threads that share a lane
    /// take one at a time.
    ///
    /// - Returns: False if the thread must end: it is spare, or the lane has stopped and there are no more jobs.
    private func takeJobs(into batch: inout Deque<Job>, isNew: Bool) -> Bool {
        if !isNew { idleThreads += 1 }
        defer { idleThreads -= 1 }
        while jobs.isEmpty {
            if isStopping || isSpareAfterWaiting() {
                threads -= 1
                if isStopping { queue.notifyAll() }
                return false
            }
        }
        if lane.isOrdered {
            swap(&jobs, &batch)
        } else {
            batch.append(jobs.removeFirst())
        }
        return true
    }

    /// Waits under the lock. The last thread of a lane is never spare, so it waits without a timeout.
    ///
    /// - Returns: whether no job has arrived for ``idleTimeout``, and the lane has another thread.
    private func isSpareAfterWaiting() -> Bool {
        guard threads > 1 else {
            queue.wait()
            return false
        }
        let isNeeded = queue.wait(until: MonotonicClock.now + idleTimeout) { !jobs.isEmpty || isStopping }
        return !isNeeded && threads > 1
    }
}

extension Lane {
    /// Merges and snapshots run for milliseconds at a time; on a machine with few cores, writes must not wait for them.
    fileprivate var niceness: Int32 {
        switch self {
        case .log, .apply, .read, .disk, .fetch, .watch, .prefetch: 0
        case .background, .snapshot, .compress, .check: 10
        }
    }
}
