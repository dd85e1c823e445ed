import Synchronization

/// Spreads lookups over several threads of the prefetch lane. Each job does a few and then queues the next, so that a
/// long list delays no other for long. Thread-safe.
final class ParallelRead: Sendable {
    typealias Completion = @Sendable () throws(StorageError) -> NodeInput

    private static let lookupsPerJob: Int = 8
    private static let maxJobs: Int = 16
    /// If this many lookups, spread over the list, are in memory, then too few of the rest are missing to matter.
    private static let sampleSize: Int = 32

    private let lookups: [KeyLookup]
    private let lanes: NodeLanes
    private let completion: Completion
    private let nextLookup: Atomic<Int> = Atomic(0)
    /// The number of jobs that are queued or running.
    private let jobs: Atomic<Int>

    private init(_ lookups: [KeyLookup], jobs: Int, lanes: NodeLanes, completion: @escaping Completion) {
        self.lookups = lookups
        self.jobs = Atomic(jobs)
        self.lanes = lanes
        self.completion = completion
    }

    /// Call from a job.
    ///
    /// - Returns: the result of `completion` if the lookups are done. Otherwise a later job posts it.
    static func run(_ lookups: [KeyLookup], on lanes: NodeLanes, completion: @escaping Completion)
        throws(StorageError) -> NodeInput?
    {
        let spacing = max(1, lookups.count / sampleSize)
        let sample = stride(from: 0, to: lookups.count, by: spacing).map { lookups[$0] }
        if try lanes.engine.view().hasInMemory(sample) { return try completion() }
        let batches = (lookups.count + lookupsPerJob - 1) / lookupsPerJob
        let jobs = min(maxJobs, batches)
        let read = ParallelRead(lookups, jobs: jobs, lanes: lanes, completion: completion)
        for _ in 0..<jobs { read.submitJob() }
        return nil
    }

    /// Each job reads the next few keys, and submits its successor if any are left. The last one calls `completion`.
    private func submitJob() {
        lanes.run(.prefetch) { [self] () throws(StorageError) in
            let (start, end) = nextLookup.add(Self.lookupsPerJob, ordering: .relaxed)
            try lanes.engine.view().prefetch(lookups.dropFirst(start).prefix(Self.lookupsPerJob))
            if end < lookups.count {
                submitJob()
                return nil
            }
            let isLast = jobs.subtract(1, ordering: .acquiringAndReleasing).newValue == 0
            return isLast ? try completion() : nil
        }
    }
}
