import Glibc
import NIOCore
import Synchronization
import VikDB
import VikWire

/// Runs the workloads of a storage benchmark one after another. Blocks, so call it on the main thread.
struct StorageBenchmark {
    private let plan: StoragePlan
    private let directory: String
    /// Gives each thread of each workload its seed.
    private var seeds: SplitMix64
    private var store: LocalStore

    /// Opens the store in `directory`, or creates an empty one.
    init(_ plan: StoragePlan, in directory: String) throws {
        self.plan = plan
        self.directory = directory
        seeds = SplitMix64(seed: plan.seed)
        store = try LocalStore.open(in: directory, plan.engine)
    }

    /// Runs the workloads, and calls `report` with the figures of each when it ends.
    mutating func run(_ report: (StorageFigures) throws -> Void) throws {
        for workload in plan.workloads {
            if workload.isFresh { try startAfresh() }
            ProgressLine.write(workload.rawValue)
            let figures = try measure(workload)
            ProgressLine.clear()
            try report(figures)
        }
        try store.close()
    }

    private mutating func startAfresh() throws {
        try store.close()
        try LocalStore.remove(from: directory)
        store = try LocalStore.open(in: directory, plan.engine)
    }

    private mutating func measure(_ workload: StorageWorkload) throws -> StorageFigures {
        let before = store.written
        let heldBefore = store.heldBack
        let counts = try run(workload)
        let held = store.heldBack
        var figures = StorageFigures(workload, counts, plan)
        // Finish flushes and merges unmeasured: they belong to this workload's writes, and must not slow the next one.
        try store.settle()
        if workload.isWrite {
            figures.heldBack = StorageFigures.Held(
                slowed: held.slowed - heldBefore.slowed, stalled: held.stalled - heldBefore.stalled)
            let after = store.written
            figures.writeAmplification = .init(
                (log: after.log - before.log, tables: after.tables - before.tables),
                by: counts.bytes + counts.deletedKeyBytes)
            figures.spaceAmplification = .init(store.size, by: try liveBytes())
        }
        return figures
    }

    private mutating func run(_ workload: StorageWorkload) throws -> StorageCounts {
        let threads = (0..<plan.threads).map { number in
            StorageThread(store, plan, workload, seed: seeds.next(), isFirst: number == 0)
        }
        guard workload == .readwhilewriting else { return try StorageCounts(runAll(threads)) }
        let writer = StorageThread(store, plan, .overwrite, seed: seeds.next(), isFirst: false)
        let isRead = Flag()
        let writing = ClientThread { () throws(StorageError) in
            var writer = writer
            try writer.overwrite(until: isRead.value)
            return writer.counts
        }
        let outcome = Result { try StorageCounts(runAll(threads)) }
        isRead.value.store(true, ordering: .relaxed)
        _ = try writing.join().get()
        return try outcome.get()
    }

    private func runAll(_ threads: [StorageThread]) throws(StorageError) -> [StorageCounts] {
        let running = threads.map { thread in
            ClientThread { () throws(StorageError) in
                var thread = thread
                try thread.run()
                return thread.counts
            }
        }
        // Wait for all threads, even if one has failed.
        let outcomes = running.map { $0.join() }
        var counts: [StorageCounts] = []
        for outcome in outcomes { counts.append(try outcome.get()) }
        return counts
    }

    /// The size of all live keys and their values.
    private func liveBytes() throws(StorageError) -> Int {
        var bytes = 0
        var cursor = store.view().cursor()
        try cursor.seek(.user, UnsafeRawBufferPointer(start: nil, count: 0))
        while cursor.isValid {
            bytes += cursor.userKey.count + cursor.value.count
            try cursor.next()
        }
        return bytes
    }
}

/// A signal from one thread to another.
private final class Flag: Sendable {
    let value = Atomic<Bool>(false)
}

/// A thread that runs one closure. Its creator must call ``join()`` exactly once.
private struct ClientThread {
    typealias Outcome = Result<StorageCounts, StorageError>

    private final class SharedOutcome: Sendable {
        /// Nil until the closure has ended.
        let value: Mutex<Outcome?> = Mutex(nil)
    }

    private let outcome: SharedOutcome
    private let thread: PosixThread

    init(_ body: @escaping @Sendable () throws(StorageError) -> StorageCounts) {
        let outcome = SharedOutcome()
        self.outcome = outcome
        do throws(SystemCallFailure) {
            thread = try PosixThread {
                let result = Outcome { () throws(StorageError) in try body() }
                outcome.value.withLock { $0 = result }
            }
        } catch {
            preconditionFailure("pthread_create: \(error)")
        }
    }

    func join() -> Outcome {
        thread.join()
        return outcome.value.withLock { $0! }
    }
}
