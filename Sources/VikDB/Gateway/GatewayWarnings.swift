import Logging
import NIOCore
import VikPlatform

/// Logs what an operator should know about the clients of one ``GatewayLoop``. Clients could cause these warnings with
/// every request, so each is limited.
struct GatewayWarnings {
    private static let reminderInterval: GatewayDuration = .minutes(1)

    private let logger: Logger
    /// The leader's address that the last warning was about.
    private var warnedAddress: String?
    private var slowReaders: Reminder<GatewayClock> = Reminder(first: reminderInterval, longest: 60 * reminderInterval)
    private var http2Clients: Reminder<GatewayClock> = Reminder(first: reminderInterval, longest: 60 * reminderInterval)

    init(logger: Logger) {
        self.logger = logger
    }

    /// Logs that clients cannot be redirected to the address that the leader announces. Logs once per address.
    mutating func warn(ofLeaderAt address: String) {
        guard warnedAddress != address else { return }
        warnedAddress = address
        logger.warning(
            """
            clients cannot be redirected: the API address that the leader announces is none, or leads to this node; \
            start each node with its own -advertise-addr
            """, metadata: ["address": "\(address)"])
    }

    /// Such a client cannot read the error response, and only times out.
    mutating func warn(ofHTTP2ClientAt address: SocketAddress?, at now: GatewayInstant) {
        guard http2Clients.isDue("", at: now) else { return }
        logger.warning(
            """
            a client speaks HTTP/2, probably gRPC as etcdctl and etcd's Go client do, but VikDB serves only HTTP/1.1: \
            docs/etcd.md lists the clients that work
            """, metadata: ["address": "\(address?.ipAddress ?? "unknown")"])
    }

    /// Logs that a client was disconnected for falling below ``GatewayOptions/minTransferRate``.
    mutating func warn(ofSlowReaderAt address: SocketAddress?, at now: GatewayInstant) {
        guard slowReaders.isDue("", at: now) else { return }
        logger.warning(
            """
            disconnected a slow client that read its response at less than \(GatewayOptions.minTransferRate) bytes a \
            second: it should read faster, or request less at a time
            """, metadata: ["address": "\(address?.ipAddress ?? "unknown")"])
    }
}
