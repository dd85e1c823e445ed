import NIOCore
import NIOPosix

/// Runs a client's request from a thread that may block.
package func blockingWait<Value: Sendable, Failure: Error>(
    _ body: @escaping @Sendable () async throws(Failure) -> Value
) throws(Failure) -> Value {
    let future = ClusterFlags.eventLoops.next().makeFutureWithTask { try await body() }
    do {
        return try future.wait()
    } catch {
        // A future forgets the type of its error, but only `body` can have failed this one.
        throw error as! Failure
    }
}
