import Glibc
import NIOCore
import NIOPosix
import VikPlatform

/// Detects clients whose machines no longer acknowledge responses.
///
/// The kernel would time out such a connection (after 15 minutes, unless configured otherwise) and report the error
/// from its last send attempt. If the route to the client has become a null route, that error is EINVAL, which NIO
/// considers impossible for read(2), so it terminates the process. Most connections hit another limit long before then,
/// but not if the client keeps sending. The gateway therefore postpones the kernel's timeout and does its own check.
enum ClientSocket {
    /// Longer than the gateway's own detection takes, and short enough for the kernel, which may count microseconds in
    /// 31 bits.
    private static let kernelTimeout = TimeAmount.minutes(30)
    /// The timeout for a closed connection, whose errors are no longer reported.
    private static let closedTimeout = TimeAmount.seconds(30)
    /// Linux's TCP_USER_TIMEOUT, for which NIO has no constant.
    private static let userTimeout = NIOBSDSocket.Option(rawValue: 18)

    static func configure(_ bootstrap: ServerBootstrap) -> ServerBootstrap {
        bootstrap.childChannelOption(.tcpOption(userTimeout), value: Int(kernelTimeout.wholeMilliseconds))
    }

    /// Calls `body` on the channel's loop if the kernel has retransmitted a response `limit` times without an
    /// acknowledgement.
    static func ifUnacknowledged(
        _ channel: any Channel, repeated limit: Int, _ body: @escaping () -> Void
    ) {
        guard let socket = channel as? any SocketOptionProvider else { return }
        socket.getTCPInfo().assumeIsolated().whenSuccess { info in
            if info.tcpi_unacked > 0, info.tcpi_retransmits >= limit { body() }
        }
    }

    /// The kernel's numbers for the TCP states ESTABLISHED and CLOSE.
    private static let established: UInt8 = 1
    private static let closed: UInt8 = 7

    /// Call this on the channel's loop. A socket that cannot be queried counts as open.
    static func state(of descriptor: NIOBSDSocket.Handle) -> ClientPresence.Socket {
        var info = tcp_info()
        var length = socklen_t(MemoryLayout<tcp_info>.size)
        guard getsockopt(descriptor, Int32(IPPROTO_TCP), TCP_INFO, &info, &length) == 0 else { return .open }
        switch info.tcpi_state {
        case established: return .open
        case closed: return .closed
        default: return .halfClosed(idleTime: .milliseconds(Int64(info.tcpi_last_data_recv)))
        }
    }

    /// The socket for ``state(of:)``, whose query would take 10,000 instructions through NIO's futures. It is valid
    /// only while the channel is active.
    static func descriptor(of channel: any Channel) -> NIOBSDSocket.Handle? {
        try? channel.pipeline.syncOperations.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) { $0 }
    }

    /// Call this before closing, so that the kernel soon discards unacknowledged data.
    static func letKernelGiveUp(_ channel: any Channel) {
        try? channel.syncOptions?.setOption(.tcpOption(userTimeout), value: Int(closedTimeout.wholeMilliseconds))
    }
}
