import NIOCore

/// The cost of a ``ChangeFeed``'s work in estimated nanoseconds, so that a turn does not depend on a clock. A rendered
/// byte costs one.
package enum FeedCost {
    package static let turn = 1_000_000
    package static let job = 100
    static let send = 8_000
    static let comparison = 25
    static let indexTerm = 300
    static let accessCheck = 2_000
}

/// A queue of jobs that run in turns of about a millisecond. Between turns the loop serves its sockets.
package struct FeedScheduler<Job> {
    package var jobs = CircularBuffer<Job>()
    /// The work since the last turn began.
    package var work = 0
    package private(set) var longestTurn = 0
    /// Whether jobs are running, or the next turn is scheduled.
    private var isBusy = false

    package init() {}

    package var hasBudget: Bool { work < FeedCost.turn }

    /// Makes the caller responsible for the queued jobs. It must then either run them and call ``release()``, or
    /// schedule a turn that calls ``beginTurn()``.
    ///
    /// - Returns: false if another caller is responsible already.
    package mutating func claim() -> Bool {
        defer { isBusy = true }
        return !isBusy
    }

    /// Returns nil if the queue is empty, or the budget is used up.
    package mutating func nextJob() -> Job? {
        guard hasBudget, let job = jobs.popFirst() else { return nil }
        work += FeedCost.job
        return job
    }

    /// Call after ``nextJob()`` has returned nil.
    ///
    /// - Returns: whether the caller must schedule a turn for the remaining jobs.
    package mutating func release() -> Bool {
        isBusy = !jobs.isEmpty
        longestTurn = max(longestTurn, work)
        return isBusy
    }

    package mutating func beginTurn() {
        isBusy = false
        work = 0
    }
}
