import Glibc
import VikCommandLine
import VikPlatform

/// The `-check` of `vikdb register`: a shell command that runs at regular times, one run after another.
actor ServiceCheck {
    /// How often a running command is looked at. Waiting for it instead could take for ever, as on a hung disk.
    private static let tick: Duration = .milliseconds(20)

    private let launch: Launch
    private let interval: Duration
    private var nextStart: ContinuousClock.Instant = .now

    /// - Parameter interval: the time from one start to the next, which is also the limit for each run.
    init(_ command: String, interval: Duration) throws(CommandFailure) {
        let null = open("/dev/null", O_RDWR | O_CLOEXEC)
        guard null >= 0 else { throw CommandFailure("/dev/null: \(errorText(errno))", status: EX_OSERR) }
        // A check such as curl would otherwise fill the log with its responses. Its errors are kept.
        launch = Launch(
            arguments: ["/bin/sh", "-c", command].map { Array($0.utf8) },
            descriptors: [(null, STDIN_FILENO), (null, STDOUT_FILENO)], hasOwnGroup: true)
        self.interval = interval
    }

    func waitForSuccess() async throws {
        while try await nextFailure() != nil {}
    }

    /// Returns the cause of the second.
    func waitForTwoFailuresInARow() async throws -> String {
        while true {
            if try await nextFailure() != nil, let cause = try await nextFailure() { return cause }
        }
    }

    /// Runs the command once it is due. Its process group is killed afterwards, also if the task is cancelled.
    ///
    /// - Returns: why it failed; nil if it succeeded.
    func nextFailure() async throws -> String? {
        try await Task.sleep(until: nextStart)
        // Reaps earlier runs that were killed, and the orphans that PID 1 of a container inherits.
        while waitpid(-1, nil, WNOHANG) > 0 {}
        nextStart = .now + interval
        let process: pid_t
        do {
            process = try launch.start()
        } catch {
            return error.sentence(for: launch.arguments)
        }
        defer { kill(-process, SIGKILL) }
        var status: Int32 = 0
        while waitpid(process, &status, WNOHANG) != process {
            guard .now < nextStart else { return "killed after \(FlagValues.text(ofTime: interval))" }
            try await Task.sleep(for: Self.tick)
        }
        return status == 0 ? nil : "exit status \(Launch.exitStatus(status))"
    }
}
