@preconcurrency import Glibc
import NIOCore
import Synchronization
import VikPlatform
import VikStoreTools

/// One run of the installed `rclone`, which is ended if it is abandoned. Used by one thread.
final class RcloneProcess {
    static let program: String = "rclone"
    private static let pieceBytes: Int = 256 << 10
    private static let maxErrorBytes: Int = 8 << 10
    /// How much of a long message's start and end is quoted. The cause comes last, after paths and URLs.
    private static let quotedCharacters: (head: Int, tail: Int) = (200, 400)
    /// How often a wait checks its timeout, in milliseconds.
    private static let pollTimeout: Int32 = 500
    /// Without these flags, the user's settings could make rclone wait for a person, print elsewhere, hide files, or
    /// only pretend to work.
    private static let fixedFlags: [String] = [
        "--ask-password=false", "--interactive=false", "--progress=false", "--dry-run=false", "--log-file=",
        "--min-age=off", "--max-age=off",
    ]
    /// After SIGTERM it has this long to abort a multipart upload, whose parts a bucket would otherwise keep.
    private static let timeToCleanUp: Duration = .seconds(5)
    /// What a `crypt` remote says about a damaged file. Its exit status is the same as for a broken connection. It
    /// also calls a file too short, but says that of a broken download too.
    private static let decryptionErrors: [String] = ["failed to authenticate decrypted block", "bad magic string"]
    /// The processes that have not been reaped; nil once the program is exiting, when no more may start.
    private static let running: Mutex<Set<pid_t>?> = Mutex([])

    struct Settings {
        /// For rclone's environment, where a version ignores what it does not know. The user's own take precedence.
        var variables: [String: String]
        /// How long it may take to accept or produce the next bytes, or to exit; nil for no limit.
        var timeout: Duration?
    }

    private let timeout: Duration?
    private let command: String
    private var process: pid_t?
    /// Sockets, to which a write never raises SIGPIPE. One is standard input and output, the other standard error.
    private let data: Int32
    private let errors: Int32
    private var areErrorsOpen: Bool = true
    private var errorText: [UInt8] = []

    /// - Parameters:
    ///   - paths: passed as arguments, after which no flag is recognized.
    ///   - input: its standard input, instead of what ``write(_:)`` sends.
    init(_ command: String, flags: [String] = [], paths: [String], input: SpoolFile? = nil, _ settings: Settings)
        throws(ArchiveError)
    {
        // Of each pair of sockets, this process keeps the first and rclone gets the second.
        var data: [Int32] = [-1, -1]
        var errors: [Int32] = [-1, -1]
        let kind = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
        defer { for end in [data[1], errors[1]] { close(end) } }
        do throws(Launch.Failure) {
            guard socketpair(AF_UNIX, kind, 0, &data) == 0, socketpair(AF_UNIX, kind, 0, &errors) == 0 else {
                throw Launch.Failure(code: errno)
            }
            var arguments = [Self.program, command] + Self.fixedFlags
            arguments += flags + ["--"] + paths
            let unsetVariables = settings.variables.filter { getenv($0.key) == nil }
            let standardInput = input?.descriptor ?? data[1]
            let launch = Launch(
                arguments: arguments.map { Array($0.utf8) }, variables: unsetVariables.mapValues { Array($0.utf8) },
                descriptors: [(standardInput, STDIN_FILENO), (data[1], STDOUT_FILENO), (errors[1], STDERR_FILENO)],
                hasOwnGroup: true)
            process = try Self.running.withLock { running throws(Launch.Failure) in
                guard running != nil else { throw Launch.Failure(code: ECANCELED) }
                let process = try launch.start()
                running?.insert(process)
                return process
            }
        } catch {
            for end in [data[0], errors[0]] { close(end) }
            throw .storage(error.sentence(for: [Array(Self.program.utf8)]))
        }
        self.command = command
        self.data = data[0]
        self.errors = errors[0]
        timeout = settings.timeout
    }

    deinit {
        if let process { Self.terminate([process]) }
        _ = reap()
        close(data)
        close(errors)
    }

    /// For a program that is about to exit. No other rclone starts afterwards.
    static func terminateAll() {
        // The lock makes a second caller wait too.
        running.withLock { terminate(Array($0.take() ?? [])) }
    }

    /// Sends SIGTERM to the group of each process, and SIGKILL to those that have not exited after ``timeToCleanUp``.
    private static func terminate(_ processes: [pid_t]) {
        for process in processes { kill(-process, SIGTERM) }
        let deadline = ContinuousClock.now + timeToCleanUp
        while .now < deadline, !processes.allSatisfy(hasExited) { usleep(10_000) }
        for process in processes where !hasExited(process) { kill(-process, SIGKILL) }
    }

    /// Whether the process has exited. It is not reaped, so its id stays reserved.
    private static func hasExited(_ process: pid_t) -> Bool {
        var info = siginfo_t()
        return waitid(P_PID, id_t(process), &info, WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_signo != 0
    }

    func write(_ bytes: ByteBuffer) throws(ArchiveError) {
        var rest = bytes
        while rest.readableBytes > 0 {
            try wait(for: POLLOUT)
            let count = rest.withUnsafeReadableBytes {
                send(data, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL | MSG_DONTWAIT))
            }
            guard count >= 0 || errno == EAGAIN || errno == EINTR else {
                // If rclone has failed, its own message is the better error.
                try finish()
                throw failure("ended before it had read its input")
            }
            rest.moveReaderIndex(forwardBy: max(count, 0))
        }
    }

    /// The next bytes of its output; empty at the end.
    func read() throws(ArchiveError) -> ByteBuffer {
        var piece = ByteBuffer()
        try wait(for: POLLIN)
        piece.writeWithUnsafeMutableBytes(minimumWritableBytes: Self.pieceBytes) {
            max(recv(data, $0.baseAddress, $0.count, Int32(MSG_DONTWAIT)), 0)
        }
        return piece
    }

    /// Closes rclone's input, calls `onLine` for each line of its output, and waits for it to exit.
    ///
    /// - Returns: its exit status.
    /// - Throws: unless that is 0 or one of `accepted`.
    @discardableResult
    func finish(accepting accepted: [Int32] = [], onLine: (String) -> Void = { _ in }) throws(ArchiveError) -> Int32 {
        shutdown(data, Int32(SHUT_WR))
        var output = ByteBuffer()
        while case var piece = try read(), piece.readableBytes > 0 {
            output.writeBuffer(&piece)
            while let end = output.readableBytesView.firstIndex(of: UInt8(ascii: "\n")) {
                onLine(output.readString(length: end - output.readerIndex) ?? "")
                output.moveReaderIndex(forwardBy: 1)
            }
            output.discardReadBytes()
            guard output.readableBytes <= Self.pieceBytes else { throw failure("printed a line that is too long") }
        }
        try wait(for: nil)
        let status = reap()
        guard status == 0 || accepted.contains(status) else { throw failure("failed with status \(status)") }
        return status
    }

    /// Waits until the data socket is ready. Meanwhile it reads rclone's standard error, which would otherwise fill up.
    ///
    /// - Parameter events: the `poll` events to wait for; nil to wait until rclone closes its standard error instead.
    private func wait(for events: Int32?) throws(ArchiveError) {
        let start = ContinuousClock.now
        while events != nil || areErrorsOpen {
            if let timeout, .now - start >= timeout {
                throw failure("did not respond for \(timeout.components.seconds) s")
            }
            // `poll` ignores a negative descriptor.
            var watched = [
                pollfd(fd: events == nil ? -1 : data, events: Int16(events ?? 0), revents: 0),
                pollfd(fd: areErrorsOpen ? errors : -1, events: Int16(POLLIN), revents: 0),
            ]
            guard poll(&watched, 2, Self.pollTimeout) > 0 else { continue }
            let isDataReady = watched[0].revents != 0
            let areErrorsReady = watched[1].revents != 0
            if areErrorsReady { readErrors() }
            if isDataReady { return }
        }
    }

    /// Reads from rclone's standard error, and keeps the last ``maxErrorBytes``.
    private func readErrors() {
        var bytes = [UInt8](repeating: 0, count: Self.maxErrorBytes)
        let count = recv(errors, &bytes, bytes.count, Int32(MSG_DONTWAIT))
        areErrorsOpen = count > 0
        guard areErrorsOpen else { return }
        errorText += bytes.prefix(count)
        errorText = errorText.suffix(Self.maxErrorBytes)
    }

    /// Waits for the process to exit, and returns its exit status; 0 if it was reaped before.
    private func reap() -> Int32 {
        guard let process = process.take() else { return 0 }
        var status: Int32 = 0
        while waitpid(process, &status, 0) < 0, errno == EINTR {}
        Self.running.withLock { _ = $0?.remove(process) }
        return Launch.exitStatus(status)
    }

    /// An error that says what happened, and quotes rclone's last message.
    private func failure(_ what: String) -> ArchiveError {
        let lines = String(decoding: errorText, as: UTF8.self).split(whereSeparator: \.isNewline)
        var reason = "rclone \(command) \(what)"
        let message = Self.lastMessage(in: lines)
        if !message.isEmpty { reason += ": \(Self.shortened(message))" }
        let cannotDecrypt = Self.decryptionErrors.contains { error in lines.contains { $0.contains(error) } }
        guard command == "cat", cannotDecrypt else { return .storage(reason) }
        return .wrongBytes("\(reason); if all files fail like this, check the password")
    }

    /// Joins the lines of rclone's last message, and drops the date and time with which each message begins.
    private static func lastMessage(in lines: [Substring]) -> String {
        let timestamp = #/[0-9]{4}/[0-9]{2}/[0-9]{2} [0-9:.]+ /#
        let lastLine = max(lines.count - 1, 0)
        let start = lines.lastIndex { $0.starts(with: timestamp) } ?? lastLine
        let message = lines[start...].joined(separator: " ").trimmingPrefix(timestamp)
        return message.split(whereSeparator: \.isWhitespace).joined(separator: " ")
    }

    private static func shortened(_ message: String) -> String {
        guard message.count > quotedCharacters.head + quotedCharacters.tail else { return message }
        return "\(message.prefix(quotedCharacters.head)) … \(message.suffix(quotedCharacters.tail))"
    }
}
