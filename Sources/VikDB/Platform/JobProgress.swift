import Glibc
import Synchronization

/// Counts the file operations that a job has completed, so that another thread can tell a long job from one that hangs.
package final class JobProgress: Sendable {
    /// The thread-local slot for the job that a thread is running.
    private static let slot: pthread_key_t = {
        var key = pthread_key_t()
        check(pthread_key_create(&key, nil), "pthread_key_create")
        return key
    }()

    private let counter = Atomic<Int>(0)

    package init() {}

    package var steps: Int { counter.load(ordering: .relaxed) }

    /// Runs `body`, and counts the steps that this thread takes meanwhile.
    package func track<Value>(_ body: () throws(StorageError) -> Value) throws(StorageError) -> Value {
        let outer = pthread_getspecific(Self.slot)
        pthread_setspecific(Self.slot, Unmanaged.passUnretained(self).toOpaque())
        defer { withExtendedLifetime(self) { _ = pthread_setspecific(Self.slot, outer) } }
        return try body()
    }

    /// The progress of the job that the calling thread is running; nil outside ``track(_:)``.
    static var current: JobProgress? {
        pthread_getspecific(slot).map { Unmanaged.fromOpaque($0).takeUnretainedValue() }
    }

    /// Counts a step of the calling thread's job, if it has one.
    package static func noteStep() { _ = current?.counter.wrappingAdd(1, ordering: .relaxed) }
}
