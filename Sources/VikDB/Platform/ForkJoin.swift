/// Spreads one job of a lane over several threads. They inherit its priority and signal mask, and their file operations
/// count as its progress.
package enum ForkJoin {
    private final class Branch {
        private let work: () throws(StorageError) -> Void
        private let progress: JobProgress = JobProgress.current ?? JobProgress()
        private(set) var failure: StorageError?

        init(_ work: @escaping () throws(StorageError) -> Void) { self.work = work }

        func run() {
            do throws(StorageError) { try progress.track(work) } catch { failure = error }
        }

        /// Nil if the system cannot create a thread.
        func runOnNewThread() -> PosixThread? {
            try? PosixThread(lending: run)
        }
    }

    /// Calls `body` for each item, and waits for all calls. The calling thread takes the first item, and any that gets
    /// no thread.
    ///
    /// - Parameter items: each is lent to one thread, so they must share no unsynchronized state.
    /// - Returns: the errors of the calls that failed.
    package static func run<Item: AnyObject>(
        _ items: [Item], onThreads: Bool, _ body: @escaping @Sendable (Item) throws(StorageError) -> Void
    ) -> [StorageError] {
        let branches = items.map { item in Branch { () throws(StorageError) in try body(item) } }
        var threads: [PosixThread] = []
        var ownBranches: [Branch] = []
        for (position, branch) in branches.enumerated() {
            if onThreads, position > 0, let thread = branch.runOnNewThread() {
                threads.append(thread)
            } else {
                ownBranches.append(branch)
            }
        }
        for branch in ownBranches { branch.run() }
        for thread in threads { thread.join() }
        return branches.compactMap(\.failure)
    }
}
