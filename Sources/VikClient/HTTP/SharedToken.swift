import Logging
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
        /// When to call it although the token is accepted; nil for never.
        var expiry: Instant?
        /// Kept until a node has accepted the text, because its file may have been replaced wrongly.
        var previous: String?
        var fallbackUntil: Instant?

        var current: String {
            guard let previous, let fallbackUntil, .now < fallbackUntil else { return text }
            return previous
        }
    }

    /// A call may try the file's new token, and then the previous one.
    static let maxChanges: Int = 2
    /// A token file is read again for a request that comes this long after the last read.
    private static let lifetime: Duration = .seconds(5)
    /// How long the previous token stands in for a new one that is rejected, before that gets another try.
    private static let fallbackTime: Duration = .seconds(60)
    /// If reading the file takes longer, the request goes ahead with the old token.
    private static let refreshTime: Duration = .milliseconds(100)

    private let state: Mutex<State>
    private let provider: Provider?

    /// Returns nil if the client has no token.
    init?(_ configuration: VikClient.Configuration) {
        guard configuration.token != nil || configuration.tokenProvider != nil else { return nil }
        let expiry: Instant? = configuration.followsTokenFile ? .now + Self.lifetime : nil
        state = Mutex(State(text: configuration.token ?? "", expiry: expiry))
        provider = configuration.tokenProvider
    }

    var value: String {
        get { state.withLock { $0.current } }
        set {
            state.withLock { state in
                state.text = newValue
                // The file would undo it.
                state.expiry = nil
                state.previous = nil
            }
        }
    }

    var followsFile: Bool { state.withLock { $0.expiry != nil } }

    func noteAccepted(_ token: String) {
        state.withLock { if $0.previous != nil, $0.text == token { $0.previous = nil } }
    }

    /// Makes sure that there is a token, and that its file was read lately.
    func obtain(until deadline: Instant, on eventLoop: any EventLoop) async throws(VikError) {
        if value.isEmpty, let error = await callProvider(until: deadline, on: eventLoop) { throw error }
        let hasExpired: Bool = state.withLock { state in
            guard let expiry = state.expiry, expiry <= .now else { return false }
            state.expiry = .now + Self.lifetime
            return true
        }
        if hasExpired { _ = await callProvider(until: min(deadline, .now + Self.refreshTime), on: eventLoop) }
    }

    /// - Parameter isInvalid: whether the token was rejected as such, and not for lack of a right.
    /// - Returns: whether there is another token to try now.
    fileprivate func replace(rejected: String, isInvalid: Bool, _ dialer: Dialer, until deadline: Instant) async -> Bool
    {
        if value == rejected { _ = await callProvider(until: deadline, on: dialer.group.any()) }
        let deservesWarning: Bool = state.withLock { state in
            if isInvalid, rejected == state.previous { state.previous = nil }
            guard isInvalid, rejected == state.text, state.previous != nil else { return false }
            return exchange(&state.fallbackUntil, with: .now + Self.fallbackTime) == nil
        }
        if deservesWarning {
            dialer.logger?.warning("trying the previous token: the cluster rejects the new one in its file")
        }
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
            let text: String = try VikClient.checked(token: await provider())
            state.withLock { state in
                guard text != state.text else { return }
                if state.expiry != nil { state.previous = state.previous ?? state.text }
                state.text = text
                state.fallbackUntil = nil
            }
            return nil
        } catch {
            return error as? VikError ?? VikError(.unauthorized, "the tokenProvider failed: \(error)")
        }
    }
}

extension Dialer {
    /// - Returns: whether there is another token to try after this denial.
    func replaceToken(after denial: APIResponse, until deadline: Instant) async -> Bool {
        guard let token, let rejected = denial.token else { return false }
        return await token.replace(rejected: rejected, isInvalid: denial.status == 401, self, until: deadline)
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
