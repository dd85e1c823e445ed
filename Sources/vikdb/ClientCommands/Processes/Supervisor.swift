import CVikLinux
@preconcurrency import Glibc
import VikPlatform

/// The process between `vikdb lock` and its command, which sees to it that no descendant outlives the lock.
///
/// It knows nothing of the cluster, only deadlines that `vikdb lock` keeps moving forward. So it still acts when that
/// process is killed or frozen. It adopts orphaned descendants, stays out of the process group of `vikdb lock`, and
/// blocks all signals. Neither its name nor its arguments match a `pkill` aimed at vikdb or at the command.
package struct Supervisor {
    package static let processName = "lock-supervisor"
    /// Followed by a number: the environment variables that carry the command's arguments.
    static let argumentVariable = "VIKDB_ARGUMENT_"

    /// In milliseconds. Timers stand still while the machine is suspended, and orphans arrive unannounced.
    private static let tick: Int64 = 100
    /// In nanoseconds. A command can exit on a signal that it got directly, before `vikdb lock` has passed it on. So
    /// its remaining processes are watched this much longer.
    private static let signalLatency: Int64 = 250_000_000
    /// In nanoseconds. A command that succeeds this long after Ctrl-C has taken it as input, like a database shell.
    private static let interruptMemory: Int64 = 3_000_000_000
    /// How a wrapper script reports that its child died of a signal that ends jobs.
    private static let signalStatuses = [SIGHUP, SIGINT, SIGQUIT, SIGKILL, SIGTERM].map { 128 + $0 }
    /// In nanoseconds. After Ctrl-C, processes get this long to finish before they get SIGTERM too.
    private static let interruptTime: Int64 = 1_000_000_000
    /// In nanoseconds. A longer wait for remaining processes is reported.
    private static let quietTime: Int64 = 5_000_000_000
    /// In nanoseconds. While background processes keep the lock, they are looked at this often.
    private static let scanInterval: Int64 = 500_000_000

    private let link: SupervisorLink
    /// In a terminal the command stays in the group of `vikdb lock`, because only one group can be in the foreground.
    private let hasTerminal: Bool
    private let foreground = (group: getpgrp(), session: getsid(0))
    private var deadlines = SupervisorLink.Deadlines(terminate: 0, kill: 0)
    private var report = SupervisorLink.Report()
    /// 0 until the command is started.
    private var command: pid_t = 0
    /// When the command itself ended.
    private var endTime: Int64?
    private var hasDiedOfSignal = false
    /// The last signal that asked the command to stop, unless a terminal sent it.
    private var stopSignal: Int32?
    /// When the terminal last sent one.
    private var interruptedAt: Int64?
    private var terminated: Set<pid_t> = []
    private var hasReportedWait = false
    /// 0 until background processes have kept the lock.
    private var nextScan: Int64 = 0

    /// - Parameter arguments: the link's descriptor, the number of the command's arguments, and "terminal" if there is
    ///   one.
    package static func main(_ arguments: [String]) -> Never {
        let numbers = arguments.compactMap { Int32($0) }
        guard numbers.count == 2, numbers[1] > 0, fcntl(numbers[0], F_SETFD, FD_CLOEXEC) == 0 else {
            StandardError.reject("\(processName) is started by vikdb lock", status: EX_USAGE)
        }
        vik_set_process_name(processName)
        vik_become_subreaper()
        let command: [[UInt8]] = (0..<numbers[1]).map { position in
            defer { unsetenv(argumentVariable + "\(position)") }
            return getenv(argumentVariable + "\(position)").map(Array.init(bytesOf:)) ?? []
        }
        var supervisor = Supervisor(link: SupervisorLink(descriptor: numbers[0]), hasTerminal: arguments.count > 2)
        supervisor.run(command)
        StandardError.drain()
        supervisor.link.send(supervisor.report)
        exit(EXIT_SUCCESS)
    }

    private mutating func run(_ arguments: [[UInt8]]) {
        // What arrived while this process was starting.
        receiveRequests()
        if let stopSignal { report.status = 128 + stopSignal }
        report.hasExpired = SupervisorLink.Deadlines.now >= deadlines.terminate
        guard stopSignal == nil, !report.hasExpired else { return }
        var wakingSignals = SignalSet([SIGCHLD]).rawValue
        let signals = signalfd(-1, &wakingSignals, Int32(SFD_NONBLOCK | SFD_CLOEXEC))
        do throws(Launch.Failure) {
            command = try Launch(arguments: arguments, hasOwnGroup: !hasTerminal).start()
        } catch {
            report.startError = error.code
            return
        }
        if hasTerminal { setsid() }
        let tripwire = Tripwire(killing: hasTerminal ? command : -command)
        defer { tripwire?.disarm() }
        while step() {
            let next = report.hasExpired ? deadlines.kill : deadlines.terminate
            let time = min(max((next - SupervisorLink.Deadlines.now) / 1_000_000 + 1, 1), Self.tick)
            var sources = [link.descriptor, signals].map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
            poll(&sources, nfds_t(sources.count), Int32(time))
            var info = signalfd_siginfo()
            while read(signals, &info, MemoryLayout<signalfd_siginfo>.size) > 0 {}
        }
    }

    /// - Returns: false once nothing is left to supervise.
    private mutating func step() -> Bool {
        receiveRequests()
        // The command has succeeded, but a signal now cuts its work short.
        if nextScan > 0, report.status == 0, let endTime, !isNormalExit(at: endTime) {
            report.status = 128 + (stopSignal ?? (interruptedAt == nil ? SIGTERM : SIGINT))
        }
        guard reap() else { return false }
        let now = SupervisorLink.Deadlines.now
        if let endTime, isNormalExit(at: endTime) {
            if now - endTime < Self.signalLatency { return true }
            if now < deadlines.terminate { return awaitsBackgroundProcesses(at: now) }
        }
        if now >= deadlines.kill {
            report.hasExpired = true
            killAll()
            return false
        }
        if now >= deadlines.terminate, !report.hasExpired {
            report.hasExpired = true
            signalAll(SIGTERM)
        }
        if let endTime { stopRemainingProcesses(after: now - endTime) }
        return true
    }

    /// Whether the command has left processes that are part of its work, as in `worker &`.
    private mutating func awaitsBackgroundProcesses(at now: Int64) -> Bool {
        guard now >= nextScan else { return true }
        nextScan = now + Self.scanInterval
        var processes = remainingProcesses()
        // One scan can miss a process whose parent exits meanwhile.
        if processes.working.isEmpty { processes = remainingProcesses() }
        // If /proc shows none of them, they may be at work too.
        guard processes.working.isEmpty, !processes.detached.isEmpty else {
            guard !hasReportedWait, reap() else { return true }
            hasReportedWait = true
            StandardError.write(
                line: "vikdb lock: the command has ended; \(Self.waitingText(for: processes.working)). To leave a "
                    + "process running without the lock, start it with setsid")
            return true
        }
        StandardError.write(line: "vikdb lock: leaving the detached \(processes.detached.text) to run without the lock")
        return false
    }

    private func remainingProcesses() -> (working: [ProcessTree.Member], detached: [ProcessTree.Member]) {
        // If `vikdb lock` itself runs under `nohup`, every process inherits that.
        let showsNohup: Bool = !Signals.isIgnored(SIGHUP)
        var detached: Set<pid_t> = []
        let running: [ProcessTree.Member] = ProcessTree().members.filter { !$0.isZombie }
        for member in running {
            let hasLeft: Bool = member.session != foreground.session || (showsNohup && member.ignoresHangup)
            if hasLeft || detached.contains(member.parent) { detached.insert(member.id) }
        }
        return (running.filter { !detached.contains($0.id) }, running.filter { detached.contains($0.id) })
    }

    private static func waitingText(for running: [ProcessTree.Member]) -> String {
        "keeping the lock until \(running.isEmpty ? "its processes" : running.text) exit\(running.count == 1 ? "s" : "")"
    }

    private func isNormalExit(at time: Int64) -> Bool {
        guard stopSignal == nil, !hasDiedOfSignal, !Self.signalStatuses.contains(report.status) else { return false }
        // A service manager signals this process too.
        var pending = sigset_t()
        guard sigpending(&pending) != 0 || sigismember(&pending, SIGTERM) != 1 else { return false }
        return interruptedAt.map { report.status == 0 && time - $0 > Self.interruptMemory } ?? true
    }

    private mutating func receiveRequests() {
        while true {
            switch link.receive(SupervisorLink.Request.self) {
            case .nothing: return
            case .closed:
                deadlines = SupervisorLink.Deadlines(terminate: 0, kill: 0)
                stopSignal = SIGKILL
                return
            case .message(.setDeadlines(let later)):
                deadlines.terminate = later.terminate
                deadlines.kill = report.hasExpired ? min(later.kill, deadlines.kill) : later.kill
            case .message(.forward(let signal)): forward(signal)
            }
        }
    }

    private mutating func forward(_ signal: Signals.Received) {
        if command == 0 {
            stopSignal = signal.number
        } else if hasTerminal, signal.isFromTerminal, [SIGINT, SIGQUIT].contains(signal.number) {
            interruptedAt = SupervisorLink.Deadlines.now
            // Programs such as `timeout` leave the foreground group. Daemons have left the session to be spared.
            let missed = ProcessTree().members.filter {
                $0.session == foreground.session && $0.group != foreground.group
            }
            send(signal.number, to: missed)
        } else if [SIGINT, SIGQUIT, SIGTERM].contains(signal.number) {
            signalAll(signal.number)
        } else if endTime == nil {
            // It may mean "reload" to the command, but would kill its workers.
            kill(command, signal.number)
        }
    }

    /// - Returns: whether any descendant is left.
    private mutating func reap() -> Bool {
        var status: Int32 = 0
        while case let process = waitpid(-1, &status, WNOHANG), process != 0 {
            guard process > 0 else { return false }
            if process == command, endTime == nil {
                report.status = Launch.exitStatus(status)
                endTime = SupervisorLink.Deadlines.now
                hasDiedOfSignal = status & 0x7F != 0
            }
        }
        return true
    }

    /// The command's process group, or the command alone; nil once its number may have been reused.
    private var commandTarget: pid_t? {
        hasTerminal ? (endTime == nil ? command : nil) : (endTime == nil || !ProcessTree.isVisible ? -command : nil)
    }

    private mutating func signalAll(_ number: Int32) {
        stopSignal = number
        let tree = ProcessTree()
        // Unlike a scan, a signal to a group cannot miss a process that is being born.
        if let commandTarget { kill(commandTarget, number) }
        send(number, to: tree.members, except: commandTarget)
    }

    private mutating func send(_ number: Int32, to members: [ProcessTree.Member], except target: pid_t? = nil) {
        var denied: [ProcessTree.Member] = []
        for member in members where !member.isZombie {
            let hasIt = target == member.id || target == -member.group
            if kill(member.id, hasIt ? 0 : number) != 0, errno == EPERM { denied.append(member) }
            if member.isSuspended { kill(member.id, SIGCONT) }
            if number == SIGTERM { terminated.insert(member.id) }
        }
        if !denied.isEmpty { StandardError.write(line: "vikdb lock: not permitted to signal \(denied.text)") }
    }

    /// Terminates orphans that have not been told yet. Processes that a terminated one starts to clean up are spared
    /// while it runs.
    private mutating func stopRemainingProcesses(after time: Int64) {
        let isInterrupted = interruptedAt != nil || [SIGINT, SIGQUIT].contains(stopSignal ?? report.status - 128)
        guard !isInterrupted || time >= Self.interruptTime else { return }
        if !ProcessTree.isVisible, stopSignal != SIGTERM { signalAll(SIGTERM) }
        let orphans = ProcessTree { [terminated] in !terminated.contains($0) }
        send(SIGTERM, to: orphans.members.filter { !terminated.contains($0.id) })
        guard time >= Self.quietTime, !hasReportedWait, !report.hasExpired else { return }
        hasReportedWait = true
        let running = ProcessTree().members.filter { !$0.isZombie }
        StandardError.write(line: "vikdb lock: " + Self.waitingText(for: running))
    }

    private mutating func killAll() {
        if let commandTarget { kill(commandTarget, SIGKILL) }
        let survivors = ProcessTree.killAll()
        // Others may be hidden, or just exiting.
        let end = SupervisorLink.Deadlines.now + Self.interruptTime
        while survivors.isEmpty, reap(), SupervisorLink.Deadlines.now < end { _ = ProcessTree.killAll() }
        // Otherwise `vikdb lock` has died, and there was no time to wait.
        if stopSignal != SIGKILL {
            StandardError.write(line: "vikdb lock: the command did not stop in time, and was killed with SIGKILL")
        }
        guard reap() else { return }
        report.hasSurvivors = true
        let names = survivors.isEmpty ? "processes that /proc does not show" : survivors.text
        StandardError.write(line: "vikdb lock: cannot kill \(names), which will run without the lock")
    }
}

/// Makes the kernel kill a process, or a process group, if this process dies: as when `killall` hits both it and
/// `vikdb lock`. Unlike `PR_SET_PDEATHSIG`, it needs no code between fork and exec.
///
/// It is a pipe in asynchronous mode. When one end closes, the other signals its owner, and the signal is SIGKILL.
private struct Tripwire {
    /// Linux's F_SETSIG.
    private static let setSignal: Int32 = 10
    private var ends: [Int32] = [-1, -1]

    init?(killing target: pid_t) {
        guard pipe(&ends) == 0 else { return nil }
        for end in ends {
            _ = fcntl(end, F_SETOWN, target)
            _ = fcntl(end, Self.setSignal, SIGKILL)
            _ = fcntl(end, F_SETFL, O_ASYNC)
        }
    }

    func disarm() {
        for end in ends { _ = fcntl(end, F_SETFL, 0) }
    }
}
