import FoundationEssentials
import Glibc
import Synchronization
import VikCommandLine
import VikPlatform

/// The command that `vikdb watch` runs, one at a time.
struct WatchHook {
    /// The failures have a sentence for the user.
    enum Outcome {
        case succeeded
        case failed(String)
        /// It may start later, as after a deployment.
        case notStarted(String)
    }

    /// The running command; 0 if there is none.
    private static let child = Mutex<pid_t>(0)

    private let command: [[UInt8]]
    private let timeLimit: Duration?
    private let warningTime: Duration?
    /// Whether the command existed when the watch began. If not, its name is probably misspelled.
    private let hasExisted: Bool
    /// Whether the command has ever started. From then on, any failure to start it is taken to be temporary.
    private var hasStarted: Bool = false

    /// From now on, a signal that terminates this process terminates the command and its descendants too.
    ///
    /// - Parameters:
    ///   - timeLimit: when to kill a run; nil for never.
    ///   - warningTime: when to report that a run is holding up the watch; nil for never. It is before `timeLimit`.
    init(_ command: [[UInt8]], timeLimit: Duration?, warningTime: Duration?) throws(CommandFailure) {
        self.command = command
        self.timeLimit = timeLimit
        self.warningTime = warningTime
        hasExisted = (try? Launch.locate(command[0])) != nil
        try Signals.handle([SIGTERM, SIGHUP, SIGINT]) { signal in
            Self.child.withLock { child in
                // The terminal sends Ctrl-C to the command as well.
                let hasReachedCommand = signal.number == SIGINT && signal.isFromTerminal
                if child != 0, !hasReachedCommand {
                    ProcessTree.signal(signal.number, toTreeOf: child)
                }
                Signals.die(by: signal.number)
            }
        }
    }

    /// Runs the command to its end, or to its time limit.
    ///
    /// - Throws: ``CommandFailure`` if it cannot be started, and there is no reason to expect that to change.
    nonisolated(nonsending) mutating func run(
        event: String, id: UInt64, key: [UInt8]? = nil, input: Data
    ) async throws(CommandFailure) -> Outcome {
        // Writing to a pipe would block if the command does not read it.
        let file: TemporaryFile
        do {
            file = try TemporaryFile(input)
        } catch {
            guard hasStarted else { throw error }
            return .notStarted(error.sentence)
        }
        defer { extendLifetime(file) }
        var launch = Launch(arguments: command)
        launch.descriptors = [(file.descriptor, STDIN_FILENO)]
        launch.variables = ["VIKDB_EVENT": Array(event.utf8), "VIKDB_ID": Array("\(id)".utf8)]
        if let key { launch.variables["VIKDB_KEY"] = key }
        let child: pid_t
        do {
            child = try Self.start(launch)
        } catch {
            let sentence = error.sentence(for: command)
            let isBeingReplaced = (hasExisted && error.isMissing) || error.code == ETXTBSY
            let lacksResources = error.code == EAGAIN || error.code == ENOMEM
            guard hasStarted || isBeingReplaced || lacksResources else {
                throw CommandFailure(sentence, status: EX_USAGE)
            }
            return .notStarted(LogText.escaped(sentence))
        }
        hasStarted = true
        let watchdog = Task { [self] in try await supervise(child) }
        let status = await Self.status(of: child)
        watchdog.cancel()
        guard status != 0 else { return .succeeded }
        if let limit = try? await watchdog.value {
            return .failed("\(name) was killed after \(FlagValues.text(ofTime: limit)) at entry \(id)")
        }
        return .failed("\(name) exited with status \(Launch.exitStatus(status)) at entry \(id)")
    }

    private var name: String { LogText.escaped(String(decoding: command[0], as: UTF8.self)) }

    /// Warns of a long run, and kills it at the time limit.
    ///
    /// - Returns: that limit, if the run was killed.
    private func supervise(_ process: pid_t) async throws -> Duration? {
        let start = ContinuousClock.now
        if let warningTime {
            try await Task.sleep(until: start + warningTime)
            let advice = timeLimit == nil ? "; -command-timeout sets a limit" : ""
            StandardError.write(
                line: "vikdb watch: \(name) (process \(process)) is still running after "
                    + "\(FlagValues.text(ofTime: warningTime)), and newer states wait for it\(advice)")
        }
        guard let timeLimit else { return nil }
        try await Task.sleep(until: start + timeLimit)
        return Self.child.withLock { child in
            guard child == process else { return nil }
            // A descendant that survived a milder signal could overwrite the work of the next run.
            ProcessTree.signal(SIGKILL, toTreeOf: child)
            return timeLimit
        }
    }

    private static func start(_ launch: Launch) throws(Launch.Failure) -> pid_t {
        try child.withLock { child throws(Launch.Failure) in
            child = try launch.start()
            return child
        }
    }

    /// Waits on another thread, so that the watch can go on even on a machine with one core.
    private static func status(of command: pid_t) async -> Int32 {
        await withCheckedContinuation { continuation in
            let wait: @Sendable () -> Void = {
                var status: Int32 = 0
                while true {
                    // This reaps other children too, because as PID 1 this process inherits all orphans.
                    let process = waitpid(-1, &status, 0)
                    let hasFailed = process <= 0 && errno != EINTR
                    if process == command || hasFailed { break }
                }
                child.withLock { $0 = 0 }
                continuation.resume(returning: status)
            }
            if !DetachedThread.run(wait) { wait() }
        }
    }
}
