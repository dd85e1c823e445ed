import Dispatch
import Glibc
import NIOCore
import Synchronization

/// A command's TLS credentials, which follow their files, because a command such as `vikdb register` outlasts them.
///
/// The files are looked at whenever a connection is opened, but on another thread, since their disk may hang. So a
/// change may apply only to the retry of that connection.
final class LiveTrust: Sendable {
    typealias Read = @Sendable () throws(CredentialFileError) -> APIClientCredentials

    private struct State {
        var credentials: APIClientCredentials
        var stamps: [Stamp?]
        var isChecking: Bool = false
        /// Why the files could not be used the last time, so that each cause is reported once.
        var failure: String?
    }

    /// Changes when a file is written or replaced.
    private struct Stamp: Equatable {
        let inode: ino_t
        let seconds: Int
        let nanoseconds: Int

        /// Nil for a missing file, and for a pipe, which can be read only once.
        init?(of path: String) {
            var status = stat()
            guard stat(path, &status) == 0, [S_IFREG, S_IFDIR].contains(status.st_mode & S_IFMT) else { return nil }
            inode = status.st_ino
            seconds = status.st_ctim.tv_sec
            nanoseconds = status.st_ctim.tv_nsec
        }
    }

    private let paths: [String]
    private let warn: @Sendable (String) -> Void
    private let read: Read
    private let state: Mutex<State>

    init(paths: [String], warn: @escaping @Sendable (String) -> Void, read: @escaping Read) throws(CredentialFileError)
    {
        let stamps = paths.map(Stamp.init)
        let credentials = try read()
        self.paths = paths
        self.warn = warn
        self.read = read
        state = Mutex(State(credentials: credentials, stamps: stamps))
    }

    /// The first handlers of a new connection.
    func dialling(name: String?) throws -> [any ChannelHandler] {
        let wasChecking = state.withLock { exchange(&$0.isChecking, with: true) }
        if !wasChecking { DispatchQueue.global().async { self.reloadIfChanged() } }
        return try state.withLock { $0.credentials }.dialling(name: name)
    }

    private func reloadIfChanged() {
        defer { state.withLock { $0.isChecking = false } }
        let stamps = paths.map(Stamp.init)
        guard !stamps.contains(nil), state.withLock({ $0.stamps != stamps }) else { return }
        do throws(CredentialFileError) {
            let credentials = try read()
            state.withLock { state in
                state.credentials = credentials
                state.stamps = stamps
                state.failure = nil
            }
        } catch {
            // Otherwise a failed handshake would blame a renewed certificate that was never used.
            let cause = error.description
            let previous = state.withLock { exchange(&$0.failure, with: cause) }
            if cause != previous { warn("the TLS files have changed, but the old ones stay in use: \(cause)") }
        }
    }
}
