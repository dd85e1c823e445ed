import CVikLinux
import FoundationEssentials
@preconcurrency import Glibc
import NIOCore
import VikPlatform

/// A command that runs under a ``Supervisor``, as `vikdb lock` sees it. Thread-safe.
final class SupervisedCommand: Sendable {
    private static let tick: TimeAmount = .milliseconds(50)

    private let link: SupervisorLink
    private let supervisor: pid_t
    /// Whether this process can have children that are not the command's: PID 1 adopts all orphans, and a shell that
    /// runs `exec vikdb lock` hands down its background jobs.
    private let hasOtherChildren: Bool
    private let earlierChildren: Set<pid_t>
    private let settings: [Data]

    init(
        _ command: [[UInt8]], variables: [String: [UInt8]], _ deadlines: SupervisorLink.Deadlines
    ) throws(CommandFailure) {
        var ends: [Int32] = [-1, -1]
        guard socketpair(AF_UNIX, Int32(SOCK_SEQPACKET.rawValue), 0, &ends) == 0 else {
            throw CommandFailure("socketpair: \(errorText(errno))", status: EX_OSERR)
        }
        defer { close(ends[1]) }
        link = SupervisorLink(descriptor: ends[0])
        link.send(SupervisorLink.Request.setDeadlines(deadlines))
        // In case the supervisor is killed.
        vik_become_subreaper()
        var child = siginfo_t()
        hasOtherChildren = getpid() == 1 || waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) == 0
        earlierChildren = hasOtherChildren ? Set(ProcessTree().members.map(\.id)) : []
        settings = variables.map { Data("\($0)=".utf8) + $1 }

        let terminal = open("/dev/tty", O_RDWR | O_NOCTTY | O_CLOEXEC)
        if terminal >= 0 { close(terminal) }
        let descriptor = Launch.ownDescriptors[0]
        let arguments =
            [Supervisor.processName, "\(descriptor)", "\(command.count)"] + (terminal >= 0 ? ["terminal"] : [])
        var launch = Launch(
            arguments: arguments.map { Array($0.utf8) }, variables: variables, descriptors: [(ends[1], descriptor)],
            hasOwnGroup: terminal < 0, blocksSignals: true)
        for (position, argument) in command.enumerated() {
            launch.variables[Supervisor.argumentVariable + "\(position)"] = argument
        }
        do throws(Launch.Failure) {
            // This name works even after an upgrade has replaced the file.
            let executable = access("/proc/self/exe", X_OK) == 0 ? Array("/proc/self/exe".utf8) : Arguments.all[0]
            supervisor = try launch.start(Launch.locate(executable))
        } catch {
            throw CommandFailure(error.sentence(for: command), status: EX_USAGE)
        }
    }

    func send(_ request: SupervisorLink.Request) { link.send(request) }

    /// Waits until the command has ended, with its descendants, except those that a normal exit leaves detached.
    ///
    /// - Parameter tick: called many times a second meanwhile.
    func wait(tick: @escaping @Sendable () -> Void) async -> SupervisorLink.Report {
        await withCheckedContinuation { continuation in
            let work: @Sendable () -> Void = { continuation.resume(returning: self.block(tick)) }
            if !DetachedThread.run(work) { work() }
        }
    }

    private func belongsToCommand(_ child: pid_t) -> Bool {
        guard hasOtherChildren else { return true }
        guard !earlierChildren.contains(child) else { return false }
        // An orphan is spared only if its environment shows that it is someone else's.
        let environment = FileManager.default.contents(atPath: "/proc/\(child)/environ")?.split(separator: 0) ?? []
        return settings.allSatisfy(environment.contains) || !environment.contains { $0.starts(with: "PATH=".utf8) }
    }

    private func block(_ tick: () -> Void) -> SupervisorLink.Report {
        var isReaped = false
        while true {
            tick()
            var status: Int32 = 0
            // Other children too: as PID 1, this process inherits all orphans.
            while case let process = waitpid(-1, &status, WNOHANG | WUNTRACED), process > 0 {
                guard process == supervisor else { continue }
                // A frozen supervisor would miss its deadlines.
                if status & 0xFF == 0x7F { kill(supervisor, SIGCONT) } else { isReaped = true }
            }
            switch link.receive(SupervisorLink.Report.self) {
            case .message(let report):
                if !isReaped { waitpid(supervisor, nil, WUNTRACED) }
                return report
            case .closed:
                // Its children become this process's only once it has exited.
                if !isReaped { waitpid(supervisor, nil, 0) }
                let survivors = ProcessTree.killAll(children: belongsToCommand)
                while waitpid(-1, nil, WNOHANG) > 0 {}
                let ending = survivors.isEmpty ? "and so was the command" : "and \(survivors.text) cannot be"
                StandardError.write(line: "vikdb lock: \(Supervisor.processName) was killed, \(ending)")
                return SupervisorLink.Report(status: 128 + SIGKILL, hasSurvivors: !survivors.isEmpty)
            case .nothing:
                var source = pollfd(fd: link.descriptor, events: Int16(POLLIN), revents: 0)
                poll(&source, 1, Int32(Self.tick.wholeMilliseconds))
            }
        }
    }
}
