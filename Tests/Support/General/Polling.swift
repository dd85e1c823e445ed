import Glibc

package struct TimedOut: Error, CustomStringConvertible {
    package let description: String

    package init(description: String) {
        self.description = description
    }
}

/// How long a test waits for something that must happen, in seconds. It only keeps a broken test from hanging, so it
/// is far longer than a busy machine needs. A test passes a shorter limit only if the time is what it checks.
package let hangTimeout: Double = 60

/// Retries `attempt` until it returns a value, and throws if that takes too long. Blocks the thread.
package func poll<Result>(
    within seconds: Double = hangTimeout, everyMilliseconds pause: UInt32 = 10, for what: @autoclosure () -> String,
    _ attempt: () throws -> Result?
) throws -> Result {
    let deadline = ContinuousClock.now + .seconds(seconds)
    while true {
        // Read first, so that an attempt follows any stall.
        let isLast = .now >= deadline
        if let result = try attempt() { return result }
        guard !isLast else { throw TimedOut(description: "\(what()): not within \(seconds) s") }
        usleep(pause * 1_000)
    }
}

/// The same for asynchronous tests.
package nonisolated(nonsending) func eventually(
    _ what: String = "the condition", within seconds: Double = hangTimeout, file: String = #fileID, line: Int = #line,
    _ condition: nonisolated(nonsending) () async throws -> Bool
) async throws {
    let deadline = ContinuousClock.now + .seconds(seconds)
    while try await !condition() {
        guard .now < deadline else { throw TimedOut(description: "\(file):\(line): \(what): not within \(seconds) s") }
        try await Task.sleep(for: .milliseconds(2))
    }
}
