import Glibc
import Logging
import NIOCore
import Synchronization
import VikPlatform

/// A socket that listens until it is closed. Thread-safe.
///
/// If accept(2) fails with an error that NIO does not recognize, such as EPROTO or EPERM, NIO closes its channel
/// permanently, even though only one connection is affected. This class therefore owns the socket and hands it to a new
/// channel. Clients wait in the backlog in the meantime.
package final class Listener: Sendable {
    /// Makes a channel for a descriptor of the socket.
    package typealias Opening = @Sendable (_ descriptor: NIOBSDSocket.Handle) -> EventLoopFuture<any Channel>

    private struct State {
        let socket: ListeningSocket
        let open: Opening
        var channel: (any Channel)?
        var isAccepting = false
        var mayLogAt: NIODeadline?
    }

    /// The delay before a closed channel is replaced.
    private static let pause = TimeAmount.milliseconds(10)
    private static let logInterval = TimeAmount.minutes(1)

    private let kind: String
    private let eventLoop: any EventLoop
    private let logger: Logger
    /// Nil once it is closed.
    private let state: Mutex<State?>

    /// - Parameters:
    ///   - kind: what log lines call the connections, such as "client".
    ///   - addresses: the candidates; the first that is available on this machine is bound.
    ///   - open: creates channels that do not accept until told to (`autoRead` is off).
    /// - Throws: `IOError` if none of the addresses can be bound.
    package init(
        _ kind: String, at addresses: [SocketAddress], on eventLoop: any EventLoop, logger: Logger,
        _ open: @escaping Opening
    ) throws {
        self.kind = kind
        self.eventLoop = eventLoop
        self.logger = logger
        state = Mutex(State(socket: try ListeningSocket(atFirstOf: addresses), open: open))
    }

    /// The current channel; nil once the listener is closed.
    package var channel: (any Channel)? { state.withLock { $0?.channel } }

    /// Opens the first channel.
    package func start() -> EventLoopFuture<any Channel> {
        guard let (socket, open) = state.withLock({ state in state.map { ($0.socket, $0.open) } }) else {
            return eventLoop.makeFailedFuture(ChannelError.ioOnClosedChannel)
        }
        let descriptor: NIOBSDSocket.Handle
        do {
            descriptor = try socket.duplicate()
        } catch {
            return eventLoop.makeFailedFuture(error)
        }
        return open(descriptor).flatMapThrowing { [self] channel in
            try adopt(channel)
            return channel
        }
    }

    /// Starts accepting connections.
    package func accept() {
        let channel = state.withLock { state in
            state?.isAccepting = true
            return state?.channel
        }
        // If the channel has just closed, its replacement will start accepting.
        channel?.setOption(.autoRead, value: true).whenFailure { _ in }
    }

    /// Stops listening.
    package func close() -> EventLoopFuture<Void> {
        let channel = state.withLock { state in
            defer { state = nil }
            return state?.channel
        }
        return channel?.close() ?? eventLoop.makeSucceededVoidFuture()
    }

    /// Logs that connections cannot be accepted, once a minute at most.
    func report(_ error: any Error) {
        let isDue = state.withLock { state in
            let now = NIODeadline.now()
            guard state != nil, state?.mayLogAt.map({ now >= $0 }) ?? true else { return false }
            state?.mayLogAt = now + Self.logInterval
            return true
        }
        guard isDue else { return }
        logger.warning(
            "cannot accept \(kind) connections for now; they wait in the backlog",
            metadata: ["error": "\(errorText(of: error))"])
    }

    /// On the channel's loop.
    private func adopt(_ channel: any Channel) throws {
        try channel.pipeline.syncOperations.addHandler(AcceptBackoff(report), position: .first)
        let isAccepting = state.withLock { state in
            state?.socket.restoreBacklog()
            state?.channel = channel
            return state?.isAccepting
        }
        guard let isAccepting else {
            channel.close(promise: nil)
            throw ChannelError.ioOnClosedChannel
        }
        let eventLoop = channel.eventLoop
        channel.closeFuture.whenComplete { [self] _ in startAgain(on: eventLoop) }
        if isAccepting { channel.setOption(.autoRead, value: true).whenFailure { _ in } }
    }

    /// - Parameter eventLoop: the current loop. During shutdown, other loops may no longer accept tasks.
    private func startAgain(on eventLoop: any EventLoop) {
        guard state.withLock({ $0 != nil }) else { return }
        eventLoop.scheduleTask(in: Self.pause) { [self] in
            let attempt = start()
            attempt.whenFailure { [self] error in
                // The process is ending, for example after a failed start.
                if error as? EventLoopError == .shutdown { return }
                report(error)
                startAgain(on: attempt.eventLoop)
            }
        }
    }
}

/// The OS socket, which listens for the lifetime of this object. Thread-safe.
private final class ListeningSocket: Sendable {
    private static let backlog: Int32 = 1_024

    private let descriptor: NIOBSDSocket.Handle

    /// - Throws: `IOError` if none of the addresses can be bound.
    init(atFirstOf addresses: [SocketAddress]) throws {
        var result = Result<NIOBSDSocket.Handle, IOError>.failure(IOError(errnoCode: EADDRNOTAVAIL, reason: "bind"))
        for address in addresses {
            result = Self.listening(at: address)
            // The machine may lack IPv6, or this address.
            guard case .failure(let error) = result, [EAFNOSUPPORT, EADDRNOTAVAIL].contains(error.errnoCode) else {
                break
            }
        }
        descriptor = try result.get()
    }

    deinit {
        close(descriptor)
    }

    private static func listening(at address: SocketAddress) -> Result<NIOBSDSocket.Handle, IOError> {
        let isIPv6 = address.protocol == .inet6
        let descriptor = socket(
            isIPv6 ? AF_INET6 : AF_INET, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return .failure(IOError(errnoCode: errno, reason: "socket")) }
        var yes = Int32(1)
        var no = Int32(0)
        let size = socklen_t(MemoryLayout<Int32>.size)
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &yes, size)
        // Make the IPv6 wildcard address accept IPv4 too, regardless of the system default.
        if isIPv6 { setsockopt(descriptor, Int32(IPPROTO_IPV6), IPV6_V6ONLY, &no, size) }
        guard address.withSockAddr({ bind(descriptor, $0, socklen_t($1)) }) == 0,
            Glibc.listen(descriptor, backlog) == 0
        else {
            defer { close(descriptor) }
            return .failure(IOError(errnoCode: errno, reason: "bind"))
        }
        return .success(descriptor)
    }

    /// A duplicate descriptor that a channel can own and close.
    func duplicate() throws -> NIOBSDSocket.Handle {
        let duplicate = fcntl(descriptor, F_DUPFD_CLOEXEC, 0)
        guard duplicate >= 0 else { throw IOError(errnoCode: errno, reason: "fcntl") }
        return duplicate
    }

    /// Restores the backlog size, which each new channel changes.
    func restoreBacklog() {
        _ = listen(descriptor, Self.backlog)
    }
}

/// Pauses a listener when the system has no descriptor or memory for another connection. Such a connection stays in the
/// backlog, so without a pause the listener would retry in a busy loop.
///
/// NIO's own handler for this only delays its reads and leaves the socket registered, so the selector keeps reporting
/// it. Bound to the listener's loop.
final class AcceptBackoff: ChannelInboundHandler {
    typealias InboundIn = any Channel

    private static let pause = TimeAmount.milliseconds(100)

    private let report: (any Error) -> Void
    private var isPausing = false

    init(_ report: @escaping (any Error) -> Void) {
        self.report = report
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // A connection that the client has already aborted is harmless.
        guard let error = error as? IOError, error.errnoCode != ECONNABORTED else { return }
        report(error)
        // Any other error ends the channel.
        guard [EMFILE, ENFILE, ENOBUFS, ENOMEM].contains(error.errnoCode), !isPausing else { return }
        isPausing = true
        let channel = context.channel
        channel.setOption(.autoRead, value: false).assumeIsolated().whenComplete { [self] _ in
            channel.eventLoop.assumeIsolated().scheduleTask(in: Self.pause) { [self] in
                isPausing = false
                channel.setOption(.autoRead, value: true).whenFailure { _ in }
            }
        }
    }
}

/// How long the kernel waits for an acknowledgement before it drops a connection. VikDB always gives up first, so this
/// timeout never fires.
///
/// The kernel would report the error of its last attempt to send. With a null route that is EINVAL. If read(2) returns
/// it, NIO assumes a programming error and ends the process (docs/decisions/0005-dead-connections.md).
package enum KernelTimeout {
    /// Linux's TCP_USER_TIMEOUT, for which NIO has no constant. It overrides tcp_retries2 and the number of keep-alive
    /// probes.
    package static let option = ChannelOptions.Types.SocketOption.tcpOption(NIOBSDSocket.Option(rawValue: 18))
    /// In milliseconds: longer than a process is suspended, and short enough for the kernel's arithmetic, which may
    /// count microseconds in 31 bits.
    package static let postponed = 30 * 60 * 1_000
}

extension SocketAddress {
    /// Whether this is a loopback address: 127.0.0.0/8 or ::1.
    package var isLoopback: Bool {
        guard let host = ipAddress else { return false }
        return host == "::1" || host.hasPrefix("127.") || host.hasPrefix("::ffff:127.")
    }
}
