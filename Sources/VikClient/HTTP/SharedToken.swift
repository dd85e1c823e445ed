import NIOCore
import Synchronization

/// The token of a client and all its connections. Thread-safe.
final class SharedToken: Sendable {
    typealias Provider = @Sendable () async throws -> String

    private struct State {
        /// Empty until the provider has returned one.
        var text: String
        /// Requests that are rejected together share one call of the provider.
        var call: Task<VikError?, Never>?
    }

    private let state: Mutex<State>
    private let provider: Provider?

    /// Returns nil if the client has no token.
    init?(_ text: String?, _ provider: Provider?) {
        guard text != nil || provider != nil else { return nil }
        state = Mutex(State(text: text ?? ""))
        self.provider = provider
    }

    var value: String {
        get { state.withLock { $0.text } }
        set { state.withLock { $0.text = newValue } }
    }

    /// Makes sure that there is a token, and returns it.
    func obtain(until deadline: Instant, on eventLoop: any EventLoop) async throws(VikError) -> String {
        if value.isEmpty, let error = await callProvider(until: deadline, on: eventLoop) { throw error }
        return value
    }

    /// - Returns: whether there is another token to try now.
    func replace(rejected: String, until deadline: Instant, on eventLoop: any EventLoop) async -> Bool {
        if value == rejected { _ = await callProvider(until: deadline, on: eventLoop) }
        return value != rejected
    }

    /// A provider that ignores cancellation must not hold a request beyond its deadline, so it runs in its own task.
    ///
    /// - Returns: nil if the provider's token has been stored.
    private func callProvider(until deadline: Instant, on eventLoop: any EventLoop) async -> VikError? {
        guard let provider else { return nil }
        let call = state.withLock { state in
            let call = state.call ?? Task { await store(from: provider) }
            state.call = call
            return call
        }
        let wakeup = Wakeup(on: eventLoop)
        let result = CallResult()
        Task {
            let error = await call.value
            result.status.withLock { $0 = .finished(error) }
            wakeup.signal()
        }
        while result.status.withLock({ $0 == .running }), await wakeup.wait(until: deadline) {}
        // A call that has missed a deadline may hang, so the next request makes a new one.
        state.withLock { if $0.call == call { $0.call = nil } }
        switch result.status.withLock({ $0 }) {
        case .finished(let error): return error
        case .running: return VikError(.unavailable, "the tokenProvider did not return in time")
        }
    }

    private func store(from provider: Provider) async -> VikError? {
        do {
            value = try VikClient.checked(token: await provider())
            return nil
        } catch {
            return error as? VikError ?? VikError(.unauthorized, "the tokenProvider failed: \(error)")
        }
    }
}

private final class CallResult: Sendable {
    enum Status: Equatable {
        case running
        /// The error is nil after a success.
        case finished(VikError?)
    }

    let status: Mutex<Status> = Mutex(.running)
}
