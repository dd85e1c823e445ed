import Glibc
import Logging
import NIOCore
import NIOPosix
import VikGateway
import VikPlatform
import VikService
import VikWire

/// The listeners of the HTTP API, at `-addr` and `-admin-addr`, and their threads.
///
/// They listen before the node exists, because the node announces the bound port and may wait a long time to join its
/// cluster. Usable from any thread; ``bind(_:logger:)`` blocks.
package struct ClientAPI: Sendable {
    /// The port of `-addr`; nil without such a listener.
    package let port: Int?
    /// ``GatewayOptions/mayBeLocal`` of `-addr`.
    let mayBeLocal: Bool
    /// Nil without `-audit-log`.
    package let auditLog: AuditLog?
    let group: MultiThreadedEventLoopGroup
    private let servers: [GatewayServer]

    /// - Throws: `.listen` if an address cannot be bound, `.flags` if the audit log cannot be opened.
    package static func bind(_ settings: NodeSettings, logger: Logger) throws(StartError) -> ClientAPI {
        let auditLog = try openAuditLog(settings, logger)
        let group = MultiThreadedEventLoopGroup(numberOfThreads: settings.httpThreads)
        var options = settings.gateway
        options.answerTimeout = settings.answerTimeout
        options.commitTimeout = settings.commitTimeout
        options.adminAccess = settings.adminListen == nil ? .loopback : .nobody
        for address in [settings.apiListen, settings.adminListen].compactMap(\.self) {
            options.browserRules.addHost(of: "\(address)")
        }
        options.browserRules.usesHTTPS = settings.apiCredentials != nil
        var adminOptions = options
        adminOptions.adminAccess = .everyone
        options.mayBeLocal = settings.mayBeLocal(at: settings.apiListen)
        adminOptions.mayBeLocal = settings.mayBeLocal(at: settings.adminListen)
        let budget = ConnectionBudget(maxConnections: options.maxConnections)
        do throws(StartError) {
            let server = try bind(settings.apiListen, "-addr", options, budget, settings, auditLog, group, logger)
            let admin = try bind(
                settings.adminListen, "-admin-addr", adminOptions, budget, settings, auditLog, group, logger)
            return ClientAPI(
                port: server?.port, mayBeLocal: options.mayBeLocal, auditLog: auditLog, group: group,
                servers: [server, admin].compactMap(\.self))
        } catch {
            try? group.syncShutdownGracefully()
            throw error
        }
    }

    private static func openAuditLog(_ settings: NodeSettings, _ logger: Logger) throws(StartError) -> AuditLog? {
        guard let path = settings.auditLog else { return nil }
        do throws(AuditLog.Failure) {
            return try AuditLog(path: path, includesWrites: settings.auditsWrites, logger: logger)
        } catch {
            throw .flags("-audit-log \(path): \(error)")
        }
    }

    private static func bind(
        _ listen: HostPort?, _ flag: String, _ options: GatewayOptions, _ budget: ConnectionBudget,
        _ settings: NodeSettings, _ auditLog: AuditLog?, _ group: MultiThreadedEventLoopGroup,
        _ logger: Logger
    ) throws(StartError) -> GatewayServer? {
        guard let listen else { return nil }
        do {
            let host = listen.host.isEmpty ? nil : listen.host
            return try group.next().makeFutureWithTask {
                try await GatewayServer.bind(
                    host: host, port: listen.port, options: options, budget: budget,
                    credentials: settings.apiCredentials,
                    auditLog: auditLog, rootToken: settings.rootToken,
                    peerCredentials: settings.replication?.credentials, group: group, logger: logger)
            }.wait()
        } catch {
            throw .listen(address: "\(listen)", flag: AddressSource(name: flag), reason: errorText(of: error))
        }
    }

    /// Serves new clients from `service`. Connections to the previous service close after their pending response.
    ///
    /// - Parameters:
    ///   - address: the API address that the node announces, to which it never redirects.
    ///   - other: another address of the node, whose host name operators may use to reach it.
    package func serve(_ service: any KeyValueService, announcedAs address: String?, alsoAt other: String? = nil) {
        for server in servers { server.serve(service, announcedAs: address, alsoAt: other) }
    }

    /// Stops accepting. Each future succeeds once a listener's connections are closed, after `limit` at the latest.
    func drain(within limit: TimeAmount) -> [EventLoopFuture<Void>] {
        servers.map { $0.stop(within: limit) }
    }
}
