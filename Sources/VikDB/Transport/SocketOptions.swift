import Glibc
import NIOCore
import NIOPosix
import VikNetwork
import VikPlatform

/// The options of replication sockets, dialled and accepted: no delay for small messages, and keep-alive probes on idle
/// connections.
///
/// The kernel only probes. The node decides when a connection is dead (``AcknowledgementWatch``), because no connection
/// may ever hit the ``KernelTimeout``.
private func replicationOptions(_ options: TransportOptions) -> [(ChannelOptions.Types.SocketOption, Int)] {
    [
        (.tcpOption(.tcp_nodelay), 1),
        (.socketOption(.so_keepalive), 1),
        (.tcpOption(.keepIdle), Int(options.idleTimeBeforeProbe.wholeSeconds)),
        (.tcpOption(.keepInterval), Int(TransportOptions.probeInterval.wholeSeconds)),
        (KernelTimeout.option, KernelTimeout.postponed),
    ]
}

extension NIOBSDSocket.Option {
    // Linux's values, from <netinet/tcp.h>; NIO has no constants for them.
    fileprivate static let keepIdle = NIOBSDSocket.Option(rawValue: 4)
    fileprivate static let keepInterval = NIOBSDSocket.Option(rawValue: 5)
}

private let readAllocator = AdaptiveRecvByteBufferAllocator(
    minimum: 512, initial: 4_096, maximum: TransportOptions.maxReadBytes)

extension ClientBootstrap {
    func replicationOptions(_ options: TransportOptions) -> ClientBootstrap {
        var bootstrap = self
        for (option, value) in VikTransport.replicationOptions(options) {
            bootstrap = bootstrap.channelOption(option, value: value)
        }
        if options.credentials != nil { bootstrap = bootstrap.channelOption(.maxMessagesPerRead, value: 1) }
        return bootstrap
    }
}

extension ServerBootstrap {
    func childReplicationOptions(_ options: TransportOptions) -> ServerBootstrap {
        var bootstrap = childChannelOption(.recvAllocator, value: readAllocator)
        for (option, value) in VikTransport.replicationOptions(options) {
            bootstrap = bootstrap.childChannelOption(option, value: value)
        }
        // TLS keeps a buffer large enough for everything read in one burst.
        if options.credentials != nil { bootstrap = bootstrap.childChannelOption(.maxMessagesPerRead, value: 1) }
        return bootstrap
    }
}

extension Channel {
    /// Call this before closing a socket, so that the kernel keeps unsent bytes no longer than the node would. Its
    /// error no longer reaches NIO.
    func letKernelGiveUp(after limit: TimeAmount) {
        try? syncOptions?.setOption(KernelTimeout.option, value: Int(limit.wholeMilliseconds))
    }

    /// Calls `body` synchronously on the channel's loop, or not at all if the socket is closed.
    func withAcknowledgementFigures(_ body: @escaping (AcknowledgementWatch.Figures) -> Void) {
        guard let socket = self as? any SocketOptionProvider else { return }
        socket.getTCPInfo().assumeIsolated().whenSuccess { info in
            body(
                AcknowledgementWatch.Figures(
                    unacknowledged: info.tcpi_unacked, unansweredProbes: UInt32(info.tcpi_probes),
                    sinceAcknowledgement: .milliseconds(Int64(info.tcpi_last_ack_recv))))
        }
    }
}

/// Judges by the kernel's counters whether a peer still acknowledges data, so that the node closes a dead connection
/// before the kernel does (docs/architecture.md, Dead connections).
package struct AcknowledgementWatch: Sendable {
    /// The kernel's counters at one moment.
    package struct Figures: Sendable {
        /// Segments sent and not yet acknowledged.
        package var unacknowledged: UInt32
        /// The kernel probes idle connections, and those whose peer has closed its window or whose bytes cannot leave
        /// this machine.
        package var unansweredProbes: UInt32
        package var sinceAcknowledgement: TimeAmount

        package init(unacknowledged: UInt32, unansweredProbes: UInt32, sinceAcknowledgement: TimeAmount) {
            self.unacknowledged = unacknowledged
            self.unansweredProbes = unansweredProbes
            self.sinceAcknowledgement = sinceAcknowledgement
        }
    }

    private let limit: TimeAmount
    /// A longer gap between two checks means that this node was suspended, which says nothing about the peer.
    private let maxPause: TimeAmount
    private var lastLook: NIODeadline?
    /// When the wait for an acknowledgement began.
    private var owedSince: NIODeadline?

    package init(limit: TimeAmount) {
        self.limit = limit
        maxPause = .nanoseconds(limit.nanoseconds / 2)
    }

    /// Whether an acknowledgement has been outstanding for the whole limit, with none received.
    package mutating func isOverdue(_ figures: Figures, now: NIODeadline) -> Bool {
        if let lastLook, now - lastLook > maxPause { owedSince = nil }
        defer { lastLook = now }
        guard figures.unacknowledged > 0 || figures.unansweredProbes > 0 else {
            owedSince = nil
            return false
        }
        // A busy connection always has data outstanding; an idle one had nothing to acknowledge.
        let since = max(owedSince ?? now, now - figures.sinceAcknowledgement)
        owedSince = since
        return now - since >= limit
    }
}
