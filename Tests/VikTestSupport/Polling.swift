import Glibc

package struct TimedOut: Error, CustomStringConvertible {
    package let description: String

    package init(description: String) {
        self.description = description
    }
}

/// Retries `attempt` until it returns a value, and throws if that takes too long. Blocks the thread.
package func poll<Result>(
    within seconds: Double, everyMilliseconds pause: UInt32 = 10, for what: @autoclosure () -> String,
    _ attempt: () throws -> Result?
) throws -> Result {
    let deadline = ContinuousClock.now + .seconds(seconds)
    while true {
        if let result = try attempt() { return result }
        guard .now < deadline else { throw TimedOut(description: "\(what()): not within \(seconds) s") }
        usleep(pause * 1_000)
    }
}

/// The same for asynchronous tests. The default limit is long, because concurrent tests may delay both sides.
package nonisolated(nonsending) func eventually(
    _ what: String = "the condition", within seconds: Double = 60, file: String = #fileID, line: Int = #line,
    _ condition: nonisolated(nonsending) () async throws -> Bool
) async throws {
    let deadline = ContinuousClock.now + .seconds(seconds)
    while try await !condition() {
        guard .now < deadline else { throw TimedOut(description: "\(file):\(line): \(what): not within \(seconds) s") }
        try await Task.sleep(for: .milliseconds(2))
    }
}
