import Glibc
import Testing
import VikTestSupport

/// A shell script in a session of its own, with or without a terminal. It runs in a directory of its own, where
/// `note NAME` records the id of the calling shell and `note NAME $!` that of a background job.
final class ShellSession {
    let shell: ChildProcess
    private let directory = TemporaryDirectory()
    private var terminal: Int32 = -1

    /// - Parameter script: for bash, which can run `$LOCK` for `vikdb lock NAME … --`.
    init(_ script: String, lock: [String], hasTerminal: Bool) throws {
        let path = directory.path
        TextFile.write("#!/bin/sh\necho ${2:-$PPID} > $1.new && mv $1.new $1.pid\n", to: path + "/note")
        chmod(path + "/note", 0o700)
        var other = Int32(-1)
        var name = [CChar](repeating: 0, count: 64)
        if hasTerminal {
            try #require(openpty(&terminal, &other, &name, nil, nil) == 0)
            for descriptor in [terminal, other] { _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC) }
        }
        defer { close(other) }
        let device = String(decoding: name.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
        let start = hasTerminal ? "setsid --ctty bash -c \"$0\" < \(device)" : "setsid bash -c \"$0\""
        shell = try ChildProcess(
            "/usr/bin/env",
            [
                "--chdir", path, "LOCK=" + lock.joined(separator: " "), "/bin/sh", "-c",
                "PATH=\(path):\(Program.directory.shellQuoted):$PATH exec " + start, script,
            ], logs: path + "/shell")
    }

    deinit {
        for id in noted where Self.isRunning(id) { kill(id, SIGKILL) }
        if shell.ended == nil { kill(-shell.id, SIGKILL) }
        close(terminal)
    }

    private var noted: [pid_t] = []

    /// Waits for `note NAME`.
    func process(_ name: String) throws -> pid_t {
        let id = try poll(for: "\(name); \(shell.errors)") {
            pid_t(TextFile.read(path(name + ".pid")).dropLast())
        }
        noted.append(id)
        return id
    }

    func path(_ name: String) -> String { directory.path + "/" + name }
    func exists(_ name: String) -> Bool { access(path(name), F_OK) == 0 }

    func type(_ text: String) {
        _ = write(terminal, text, text.utf8.count)
    }

    /// False for a zombie, which many containers never reap.
    static func isRunning(_ id: pid_t) -> Bool {
        let state = TextFile.read("/proc/\(id)/stat").split(separator: ") ").last?.first
        return state != nil && state != "Z"
    }
}
