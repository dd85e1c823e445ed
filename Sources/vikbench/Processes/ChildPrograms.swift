import Glibc
import Synchronization
import VikDB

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
        let input = try openForChild("/dev/null", O_RDONLY)
        defer { Glibc.close(input) }
        let output = try openForChild(log, O_WRONLY | O_CREAT | O_APPEND)
        defer { Glibc.close(output) }
        // In a process group of its own, the child does not receive the terminal's SIGINT.
        let launch = Launch(
            arguments: command.map { Array($0.utf8) },
            descriptors: [(input, STDIN_FILENO), (output, STDOUT_FILENO), (output, STDERR_FILENO)], hasOwnGroup: true)
        do throws(Launch.Failure) {
            return try launch.start()
        } catch {
            throw BenchmarkError(error.sentence(for: launch.arguments))
        }
    }

    private static func openForChild(_ path: String, _ flags: Int32) throws -> Int32 {
        let descriptor = open(path, flags | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw BenchmarkError("cannot open \(path): \(errorText(errno))") }
        return descriptor
    }
}
