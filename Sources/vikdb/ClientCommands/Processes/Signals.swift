@preconcurrency import Glibc
import Synchronization
import VikPlatform

/// Signal handling for commands. A node has its own, in `TerminationSignals`.
package enum Signals {
    package struct Received: Sendable, BitwiseCopyable {
        package let number: Int32
        /// A terminal sends a signal to its whole foreground process group, so other processes have it too.
        let isFromTerminal: Bool
    }

    /// Linux's SI_KERNEL.
    private static let sentByKernel: Int32 = 0x80
    /// A signal handler may do almost nothing, so it writes each signal to this pipe, and a thread acts on it.
    private static let pipeInput = Atomic<Int32>(-1)

    /// Calls `handler` for each of these signals, on a thread of its own. Call it once. Signals that are ignored, as
    /// under `nohup`, stay so.
    package static func handle(_ numbers: [Int32], _ handler: @escaping @Sendable (Received) -> Void)
        throws(CommandFailure)
    {
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0 else { throw CommandFailure("pipe: \(errorText(errno))", status: EX_OSERR) }
        _ = fcntl(ends[1], F_SETFL, O_NONBLOCK)
        pipeInput.store(ends[1], ordering: .relaxed)
        var action = sigaction()
        action.sa_flags = SA_SIGINFO | SA_RESTART
        action.__sigaction_handler.sa_sigaction = { number, info, _ in
            let saved = errno
            var received = Received(number: number, isFromTerminal: info?.pointee.si_code == Signals.sentByKernel)
            _ = write(Signals.pipeInput.load(ordering: .relaxed), &received, MemoryLayout<Received>.size)
            errno = saved
        }
        for number in numbers where !isIgnored(number) { sigaction(number, &action, nil) }
        let isStarted = DetachedThread.run { [output = ends[0]] in
            // Some parent processes leave signals blocked.
            SignalSet(numbers).unblock()
            var received = Received(number: 0, isFromTerminal: false)
            while true {
                if read(output, &received, MemoryLayout<Received>.size) > 0 { handler(received) }
            }
        }
        guard isStarted else { throw CommandFailure("cannot start a thread", status: EX_OSERR) }
    }

    static func isIgnored(_ number: Int32) -> Bool {
        var action = sigaction()
        sigaction(number, nil, &action)
        return unsafeBitCast(action.__sigaction_handler.sa_handler, to: Int.self)
            == unsafeBitCast(SIG_IGN, to: Int.self)
    }

    /// Ends the process as the signal's default action would, which tells a calling shell to stop its script too.
    package static func die(by number: Int32) -> Never {
        signal(number, SIG_DFL)
        SignalSet([number]).unblock()
        raise(number)
        // PID 1 survives that, because signals have no default action for it.
        _exit(SignalSet.exitStatus(for: number))
    }

    /// Makes PID 1 of a container behave like other processes. Signals have no default action for it, and it inherits
    /// orphans, which the kernel reaps if SIGCHLD is ignored.
    package static func actNormallyAsFirstProcess() {
        guard isFirstProcess else { return }
        for number in [SIGHUP, SIGINT, SIGQUIT, SIGTERM] where !isIgnored(number) { exitAtOnce(on: number) }
        signal(SIGCHLD, SIG_IGN)
    }

    /// Whether this is PID 1 of a container, for which signals have no default action.
    package static var isFirstProcess: Bool { getpid() == 1 }

    /// Makes the signal exit the process with the status that a shell would report.
    package static func exitAtOnce(on number: Int32) {
        signal(number) { _exit(SignalSet.exitStatus(for: $0)) }
    }
}
