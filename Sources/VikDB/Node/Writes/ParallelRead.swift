import Synchronization
import VikPlatform
import VikStorage

/// Spreads lookups over several threads of the prefetch lane. Each job does a few and then queues the next, so that a
/// long list delays no other for long. Thread-safe.
final class ParallelRead: Sendable {
    struct Summary {
        /// How many lookups were done, from the front of the list.
        let count: Int
        /// What they have read from tables.
        let bytes: Int
        var hasFailed: Bool = false
    }

    typealias Completion = @Sendable (Summary) -> NodeInput

    /// The total ``KeyLookup/weight`` after which a job ends.
    private static let weightPerJob: Int = 8
    private static let maxJobs: Int = 16
    /// If this many lookups, spread over the list, are in memory, then too few of the rest are missing to matter.
    private static let sampleSize: Int = 32

    private let lookups: [KeyLookup]
    private let maxBytes: Int
    private let lanes: NodeLanes
    private let completion: Completion
    private let nextLookup: Atomic<Int> = Atomic(0)
    private let bytes: Atomic<Int> = Atomic(0)
    private let hasFailed: Atomic<Bool> = Atomic(false)
    /// The number of jobs that are queued or running.
    private let jobs: Atomic<Int>

    private init(_ lookups: [KeyLookup], maxBytes: Int, jobs: Int, lanes: NodeLanes, completion: @escaping Completion) {
        self.lookups = lookups
        self.maxBytes = maxBytes
        self.jobs = Atomic(jobs)
        self.lanes = lanes
        self.completion = completion
    }

    /// Call from a job.
    ///
    /// - Parameter maxBytes: no lookup begins once this much has been read.
    /// - Returns: the result of `completion` if the lookups are done. Otherwise a later job posts it.
    static func run(_ lookups: [KeyLookup], maxBytes: Int = .max, on lanes: NodeLanes, completion: @escaping Completion)
        -> NodeInput?
    {
        if isInMemory(lookups, of: lanes.engine) { return completion(Summary(count: lookups.count, bytes: 0)) }
        let weight = lookups.reduce(0) { $0 + min($1.weight, weightPerJob) }
        let jobs = min(maxJobs, (weight + weightPerJob - 1) / weightPerJob)
        let read = ParallelRead(lookups, maxBytes: maxBytes, jobs: jobs, lanes: lanes, completion: completion)
        for _ in 0..<jobs { read.submitJob() }
        return nil
    }

    /// Judges by a sample.
    static func isInMemory(_ lookups: [KeyLookup], of engine: Engine) -> Bool {
        let spacing = max(1, lookups.count / sampleSize)
        // Other keys say nothing about a range.
        let sample = lookups.indices.filter { $0.isMultiple(of: spacing) || lookups[$0].range != nil }
        return (try? engine.view().hasInMemory(sample.map { lookups[$0] })) == true
    }

    private var isDone: Bool {
        nextLookup.load(ordering: .relaxed) >= lookups.count || bytes.load(ordering: .relaxed) >= maxBytes
    }

    /// Each job reads the next few keys, and submits its successor if any are left. The last one calls `completion`.
    private func submitJob() {
        lanes.run(.prefetch) { [self] in
            readNextFew()
            guard isDone else {
                submitJob()
                return nil
            }
            let isLast = jobs.subtract(1, ordering: .acquiringAndReleasing).newValue == 0
            guard isLast else { return nil }
            let count = min(nextLookup.load(ordering: .relaxed), lookups.count)
            return completion(
                Summary(
                    count: count, bytes: bytes.load(ordering: .relaxed), hasFailed: hasFailed.load(ordering: .relaxed)))
        }
    }

    private func readNextFew() {
        let view = lanes.engine.view()
        var weight = 0
        while weight < Self.weightPerJob, !isDone {
            let position = nextLookup.add(1, ordering: .relaxed).oldValue
            guard position < lookups.count else { return }
            do throws(StorageError) {
                let read = try ReadMeter.measure { () throws(StorageError) in try view.prefetch(lookups[position]) }
                bytes.add(read, ordering: .relaxed)
            } catch {
                if !hasFailed.exchange(true, ordering: .relaxed) { lanes.post(.job(.readFailed(error))) }
            }
            weight += lookups[position].weight
        }
    }
}
