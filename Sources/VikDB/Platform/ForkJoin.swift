import Glibc

/// Spreads one job of a lane over several threads. They inherit its priority and signal mask, and their file operations
/// count as its progress.
enum ForkJoin {
    private final class Branch {
        private let work: () throws(StorageError) -> Void
        private let progress: JobProgress = JobProgress.current ?? JobProgress()
        private(set) var failure: StorageError?

        init(_ work: @escaping () throws(StorageError) -> Void) { self.work = work }

        func run() {
            do throws(StorageError) { try progress.track(work) } catch { failure = error }
        }

        /// Nil if the system cannot create a thread.
        func runOnNewThread() -> pthread_t? {
            var thread = pthread_t()
            let code = pthread_create(
                &thread, nil,
                { branch in
                    Unmanaged<Branch>.fromOpaque(branch!).takeUnretainedValue().run()
                    return nil
                }, Unmanaged.passUnretained(self).toOpaque())
            return code == 0 ? thread : nil
        }
    }

    /// Calls `body` for each item, and waits for all calls. The calling thread takes the first item, and any that gets
    /// no thread.
    ///
    /// - Parameter items: each is lent to one thread, so they must share no unsynchronized state.
    /// - Returns: the errors of the calls that failed.
    static func run<Item: AnyObject>(
        _ items: [Item], onThreads: Bool, _ body: @escaping @Sendable (Item) throws(StorageError) -> Void
    ) -> [StorageError] {
        let branches = items.map { item in Branch { () throws(StorageError) in try body(item) } }
        let threads = branches.indices.map { onThreads && $0 > 0 ? branches[$0].runOnNewThread() : nil }
        for (branch, thread) in zip(branches, threads) where thread == nil { branch.run() }
        for case let thread? in threads { check(pthread_join(thread, nil), "pthread_join") }
        return branches.compactMap(\.failure)
    }
}
