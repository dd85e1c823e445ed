/// The requests of one event loop that wait for the node to catch up. They share one read at a time, so that a flood of
/// invalid credentials takes no room from other reads.
struct CatchUpQueue {
    /// The ids of the requests that the pending read covers, and of those that came later.
    private var covered: [UInt64] = []
    private var later: [UInt64] = []

    /// - Returns: whether a read must be started.
    mutating func add(_ request: UInt64) -> Bool {
        if covered.isEmpty {
            covered = [request]
            return true
        }
        later.append(request)
        return false
    }

    /// Ends the pending read. If it failed, the later requests fail too, rather than wait for a second timeout.
    ///
    /// - Returns: the requests that have its outcome, and whether another read must be started.
    mutating func finish(isServed: Bool) -> (requests: [UInt64], startsRead: Bool) {
        let requests = isServed ? covered : covered + later
        covered = isServed ? later : []
        later = []
        return (requests, !covered.isEmpty)
    }
}
