/// Runs two tasks until either of them ends.
package enum Race {
    package typealias Work = @Sendable () async throws -> Void

    /// Cancels the other task, waits for it, and then returns or throws as the first to end did.
    package static func run(_ first: @escaping Work, against second: @escaping Work) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask(operation: first)
            group.addTask(operation: second)
            defer { group.cancelAll() }
            try await group.next()
        }
    }
}
