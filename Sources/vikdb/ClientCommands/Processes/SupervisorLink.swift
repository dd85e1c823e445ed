@preconcurrency import Glibc
import VikWire

/// One end of the socket between `vikdb lock` and its ``Supervisor``. Both run the same executable, so messages travel
/// as they lie in memory. Thread-safe.
struct SupervisorLink: Sendable {
    /// When to stop the command unless later deadlines arrive, in nanoseconds of ``now``.
    struct Deadlines: BitwiseCopyable, Sendable {
        var terminate: Int64
        var kill: Int64

        /// Includes the time during which the machine was suspended, because the cluster's clock does.
        static var now: Int64 {
            var time = timespec()
            clock_gettime(CLOCK_BOOTTIME, &time)
            return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
        }
    }

    /// From `vikdb lock`.
    enum Request: BitwiseCopyable, Sendable {
        case setDeadlines(Deadlines)
        case forward(Signals.Received)
    }

    /// The supervisor's only message.
    struct Report: BitwiseCopyable, Sendable {
        /// As a shell would report it.
        var status: Int32 = 0
        /// Why the command could not be started; 0 if it was.
        var startError: Int32 = 0
        /// Whether a deadline was reached.
        var hasExpired = false
        /// Whether processes that could not be killed are still running.
        var hasSurvivors = false
    }

    let descriptor: Int32

    /// Never blocks, so that a frozen peer cannot freeze this side.
    func send<Message: BitwiseCopyable>(_ message: Message) {
        withUnsafeBytes(of: message) {
            _ = Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_DONTWAIT | MSG_NOSIGNAL))
        }
    }

    enum Receipt<Message> {
        case message(Message)
        case nothing
        case closed
    }

    /// Never blocks.
    func receive<Message: BitwiseCopyable>(_ type: Message.Type) -> Receipt<Message> {
        withUnsafeTemporaryAllocation(of: Message.self, capacity: 1) { buffer in
            let count = recv(descriptor, buffer.baseAddress, MemoryLayout<Message>.size, Int32(MSG_DONTWAIT))
            if count == MemoryLayout<Message>.size { return .message(buffer[0]) }
            // A peer that exits with unread messages causes one ECONNRESET, after which its own can still be read.
            return count < 0 && [EAGAIN, EINTR, ECONNRESET].contains(errno) ? .nothing : .closed
        }
    }
}
