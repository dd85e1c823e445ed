import Dispatch
import Logging
import Synchronization

/// A client's TLS credentials, which follow their files, because a service outlasts its certificate. Thread-safe.
///
/// The files are looked at whenever a connection is opened, but on another thread, since their disk may hang. So a
/// change may apply only to the retry of that connection.
final class LiveTrust<Credentials: Sendable, Failure: Error>: Sendable {
    typealias Read = @Sendable () throws(Failure) -> Credentials

    private struct State {
        var credentials: Credentials
        var stamps: [Platform.FileStamp?]
        var isChecking: Bool = false
        /// Why the files could not be used the last time, so that each cause is reported once.
        var failure: String?
    }

    private let paths: [String]
    /// Unlike a global queue, it gets a thread even while the application keeps all cores busy.
    private let queue = DispatchQueue(label: "vikdb.trust")
    private let read: Read
    private let state: Mutex<State>

    init(paths: [String], read: @escaping Read) throws(Failure) {
        let stamps = paths.map(Platform.FileStamp.init)
        let credentials = try read()
        self.paths = paths
        self.read = read
        state = Mutex(State(credentials: credentials, stamps: stamps))
    }

    /// The credentials for a new connection.
    func current(_ logger: Logger?) -> Credentials {
        let wasChecking = state.withLock { exchange(&$0.isChecking, with: true) }
        if !wasChecking { queue.async { self.reloadIfChanged(logger) } }
        return state.withLock { $0.credentials }
    }

    private func reloadIfChanged(_ logger: Logger?) {
        defer { state.withLock { $0.isChecking = false } }
        let stamps = paths.map(Platform.FileStamp.init)
        guard !stamps.contains(nil), state.withLock({ $0.stamps != stamps }) else { return }
        do throws(Failure) {
            let credentials = try read()
            state.withLock { state in
                state.credentials = credentials
                state.stamps = stamps
                state.failure = nil
            }
        } catch {
            // Otherwise a failed handshake would blame a renewed certificate that was never used.
            let cause = "\(error)"
            let previous = state.withLock { exchange(&$0.failure, with: cause) }
            if cause != previous {
                logger?.warning("the TLS files have changed, but the old ones stay in use: \(cause)")
            }
        }
    }
}
