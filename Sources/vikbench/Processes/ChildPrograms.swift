import Glibc
import Synchronization

/// Child processes. Any thread may kill them, but only the main thread may start one: the kernel kills a child when the
/// thread that started it exits, which includes vikbench being killed.
final class ChildPrograms: Sendable {
    private struct State {
        var running: Set<pid_t> = []
        var isClosed = false
    }

    private let state = Mutex(State())

    /// - Parameter log: the file that standard output and standard error are appended to.
    func start(_ program: String, _ arguments: [String], log: String) throws -> pid_t {
        // The parent-death signal survives exec, but is never sent if vikbench exits before it is set. The shell
        // therefore checks that vikbench is still its parent.
        let onlyAsChild = #"[ "$PPID" = "$0" ] && exec "$@"; echo "vikbench ($0) is not the parent but $PPID""#
        let command =
            ["setpriv", "--pdeathsig", "KILL", "sh", "-c", onlyAsChild, String(getpid()), program] + arguments
        return try state.withLock { state in
            guard !state.isClosed else { throw BenchmarkError("the benchmark is shutting down") }
            let child = try Self.spawn(command, log: log)
            state.running.insert(child)
            return child
        }
    }

    func hasEnded(_ child: pid_t) -> Bool {
        state.withLock { state in
            if state.running.contains(child), waitpid(child, nil, WNOHANG) == child { state.running.remove(child) }
            return !state.running.contains(child)
        }
    }

    /// Sends SIGKILL and waits for the process to exit.
    func kill(_ child: pid_t) {
        state.withLock { state in
            guard state.running.remove(child) != nil else { return }
            Glibc.kill(child, SIGKILL)
            waitpid(child, nil, 0)
        }
    }

    /// Kills all children and prevents new ones from starting.
    func close() {
        let children = state.withLock { state in
            state.isClosed = true
            return state.running
        }
        for child in children { kill(child) }
    }

    private static func spawn(_ command: [String], log: String) throws -> pid_t {
        var files = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&files)
        defer { posix_spawn_file_actions_destroy(&files) }
        posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
        posix_spawn_file_actions_addopen(&files, STDOUT_FILENO, log, O_WRONLY | O_CREAT | O_APPEND, 0o600)
        posix_spawn_file_actions_adddup2(&files, STDOUT_FILENO, STDERR_FILENO)

        // Children must not inherit the blocked signals or receive the terminal's SIGINT.
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        var none = sigset_t()
        sigemptyset(&none)
        posix_spawnattr_setsigmask(&attributes, &none)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETPGROUP))

        var arguments: [UnsafeMutablePointer<CChar>?] = command.map { strdup($0) } + [nil]
        defer { for argument in arguments { free(argument) } }
        var child: pid_t = 0
        let code = posix_spawnp(&child, command[0], &files, &attributes, &arguments, environ)
        guard code == 0 else { throw BenchmarkError("cannot run \(command[0]): \(String(cString: strerror(code)))") }
        return child
    }
}
