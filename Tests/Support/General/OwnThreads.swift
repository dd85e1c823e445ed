import Foundation
import Testing

/// Runs a test on dedicated threads. Meant for tests with timeouts and tests that compute for minutes.
///
/// Other tests share Swift's cooperative pool, which has one thread per core and one queue. After each `await`, a test
/// there waits behind all queued work while its timeouts keep running. Dedicated threads get a fair share of the cores
/// from the kernel. Suites with many such tests are also `.serialized`, so that they do not all run at once.
package struct OwnThreads: SuiteTrait, TestTrait, TestScoping {
    /// Tests do not inherit their suite's executor, so the trait is applied to each test.
    package var isRecursive: Bool { true }

    package func provideScope(
        for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
    ) async throws {
        try await withTaskExecutorPreference(ThreadPerJob.shared, operation: function)
    }
}

extension Trait where Self == OwnThreads {
    package static var ownThreads: Self { Self() }
}

/// Starts a thread for each part of a task between two suspensions.
private final class ThreadPerJob: TaskExecutor {
    static let shared = ThreadPerJob()

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        Thread.detachNewThread { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
