import FoundationEssentials
@preconcurrency import Glibc
import Synchronization
import VikDB

/// Runs other programs.
enum Subprocess {
    /// The running child process.
    private static let current = Atomic<pid_t>(0)
    /// Marks that a child is being started. A signal that arrives meanwhile is delivered once it runs.
    private static let starting: pid_t = .min
    private static let missed = Atomic<Int32>(0)
    private static let mustEnd = Atomic<Bool>(false)

    /// Forwards terminating signals to the child, if there is one, instead of terminating this process.
    static func passOnSignals() {
        _ = (current.load(ordering: .relaxed), mustEnd.load(ordering: .relaxed), missed.load(ordering: .relaxed))
        let signals = [SIGINT, SIGQUIT, SIGTERM, SIGHUP, SIGUSR1, SIGUSR2, SIGALRM]
        // Some parent processes leave these signals blocked.
        var set = sigset_t()
        sigemptyset(&set)
        for number in signals { sigaddset(&set, number) }
        sigprocmask(SIG_UNBLOCK, &set, nil)
        for number in signals where !isIgnored(number) {
            signal(number) { number in
                let process = Subprocess.current.load(ordering: .relaxed)
                if process == Subprocess.starting { return Subprocess.missed.store(number, ordering: .relaxed) }
                // A terminal already sends these to its whole foreground process group.
                if process > 0, number == SIGINT || number == SIGQUIT { return }
                if process != 0 {
                    if number <= SIGQUIT || number == SIGTERM {
                        Subprocess.mustEnd.store(true, ordering: .relaxed)
                    }
                    kill(process, number)
                } else {
                    signal(number, SIG_DFL)
                    raise(number)
                }
            }
        }
    }

    /// Makes a signal that terminates this process terminate the child too.
    static func endWithThis() {
        _ = (current.load(ordering: .relaxed), inherited)
        for number in [SIGTERM, SIGHUP] where !isIgnored(number) {
            signal(number) { number in
                let process = Subprocess.current.load(ordering: .relaxed)
                if process != 0 { kill(process, number) }
                signal(number, SIG_DFL)
                raise(number)
            }
        }
    }

    /// Whether the signal is ignored, as under `nohup`.
    private static func isIgnored(_ number: Int32) -> Bool {
        var action = sigaction()
        sigaction(number, nil, &action)
        return unsafeBitCast(action.__sigaction_handler.sa_handler, to: Int.self)
            == unsafeBitCast(SIG_IGN, to: Int.self)
    }

    /// Whether the group has any process that is not a zombie. Many containers never reap zombies.
    private static func isRunning(group: pid_t) -> Bool {
        guard kill(-group, 0) == 0 else { return false }
        let processes = (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []
        return processes.contains { process in
            guard Int(process) != nil, let line = FileManager.default.contents(atPath: "/proc/\(process)/stat"),
                let name = line.lastIndex(of: UInt8(ascii: ")"))
            else { return false }
            // State, parent and process group.
            let fields = String(decoding: line[(name + 1)...], as: UTF8.self).split(separator: " ").prefix(3)
            return fields.count == 3 && fields[0] != "Z" && fields[2] == "\(group)"
        }
    }

    /// In microseconds.
    private static let pause: UInt32 = 10_000
    /// Ten seconds.
    private static let longestEnd: UInt64 = 10_000_000_000
    /// More descriptors than any command has open.
    private static let maxDescriptors: Int32 = 100
    /// Descriptors inherited from the parent process, such as those a shell opens for `<(command)`.
    private static let inherited = Set((0..<maxDescriptors).filter { fcntl($0, F_GETFD) >= 0 })

    /// Runs a program, searching `PATH` for it, and waits for it to exit.
    ///
    /// - Parameters:
    ///   - variables: added to its environment. They must not contain zero bytes.
    ///   - input: its standard input; nil to inherit it.
    ///   - watch: polled while the program runs. Returns a signal to send to it, if any.
    /// - Returns: its exit status, as a shell would report it.
    static func run(
        _ arguments: [String], _ variables: [String: Data], input: Data? = nil, _ watch: (() -> Int32?)? = nil
    ) throws(CommandFailure) -> Int32 {
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        // Writing to a pipe would block if the program does not read it.
        let file = try input.map { input throws(CommandFailure) in try TemporaryFile(input) }
        if let file { posix_spawn_file_actions_adddup2(&actions, file.descriptor, STDIN_FILENO) }
        // This process ignores SIGPIPE, so restore the default for the child.
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        var signals = sigset_t()
        sigemptyset(&signals)
        sigaddset(&signals, SIGPIPE)
        posix_spawnattr_setsigdefault(&attributes, &signals)
        // Stopping a program must stop its children too, so it gets its own process group. That is not possible in a
        // terminal, which has only one foreground group.
        let terminal = watch == nil ? -1 : open("/dev/tty", O_RDWR | O_NOCTTY)
        if terminal >= 0 { close(terminal) }
        let hasGroup = watch != nil && terminal < 0
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGDEF | (hasGroup ? POSIX_SPAWN_SETPGROUP : 0)))

        // Processes that the program leaves running must not hold this process's connections open.
        for descriptor in 0..<maxDescriptors where !inherited.contains(descriptor) {
            _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        }
        for (name, value) in variables {
            _ = (value + [0]).withUnsafeBytes { setenv(name, $0.bindMemory(to: CChar.self).baseAddress!, 1) }
        }
        defer { for name in variables.keys { unsetenv(name) } }
        var words = arguments.map { strdup($0) } + [nil]
        defer { for word in words { free(word) } }
        var process = pid_t()
        // If SIGCHLD is ignored, the exit status is lost.
        signal(SIGCHLD, SIG_DFL)
        if watch != nil { current.store(starting, ordering: .relaxed) }
        defer { current.store(0, ordering: .relaxed) }
        let code = posix_spawnp(&process, arguments[0], &actions, &attributes, &words, environ)
        guard code == 0 else {
            throw CommandFailure("cannot run \(arguments[0]): \(errorText(code))", status: EX_USAGE)
        }
        let target = hasGroup ? -process : process
        current.store(target, ordering: .relaxed)
        var status: Int32 = 0
        var sent: Int32?
        while true {
            let ended = waitpid(process, &status, watch == nil ? 0 : WNOHANG)
            if ended == process || ended < 0 && errno != EINTR { break }
            guard let watch else { continue }
            let early = missed.exchange(0, ordering: .relaxed)
            if early != 0 { kill(target, early) }
            if let signal = watch(), signal != sent {
                kill(target, signal)
                sent = signal
            }
            usleep(pause)
        }
        // Its children may take longer to exit.
        let end = MonotonicClock.nanoseconds + longestEnd
        while hasGroup, sent != nil || mustEnd.load(ordering: .relaxed), isRunning(group: process) {
            if watch?() == SIGKILL || MonotonicClock.nanoseconds > end {
                kill(target, SIGKILL)
                break
            }
            usleep(10 * pause)
        }
        return status & 0x7F == 0 ? status >> 8 & 0xFF : 128 + status & 0x7F
    }
}
