import Logging
import NIOCore
import NIOPosix
import Testing
import VikGateway
import VikNetwork
import VikTestSupport

/// A gateway on a free loopback port, in front of a ``ScriptedService``.
struct GatewayHarness {
    let service: ScriptedService
    let server: GatewayServer
    /// The `-admin-addr` listener.
    let admin: GatewayServer
    let group: MultiThreadedEventLoopGroup
    let logger: Logger

    var port: Int { server.port }

    /// - Parameter source: the local address to connect from.
    func client(receiveBuffer: Int32? = nil, source: String? = nil) -> TestClient {
        TestClient(port: port, receiveBuffer: receiveBuffer, source: source)
    }

    static let silent = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

    /// Runs `body` and stops the gateway, whatever happens.
    static func run(
        _ options: GatewayOptions = GatewayOptions(), announcedAs address: String? = "127.0.0.1:9999",
        credentials: Rotating<APICredentials>? = nil, auditLog: AuditLog? = nil, threads: Int = 1,
        logger: Logger = GatewayHarness.silent, _ body: (GatewayHarness) async throws -> Void
    ) async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: threads)
        let budget = ConnectionBudget(maxConnections: options.maxConnections)
        let server = try await GatewayServer.bind(
            host: "127.0.0.1", port: 0, options: options, budget: budget, credentials: credentials,
            auditLog: auditLog, group: group, logger: logger)
        var adminOptions = options
        adminOptions.adminAccess = .everyone
        let admin = try await GatewayServer.bind(
            host: "127.0.0.1", port: 0, options: adminOptions, budget: budget, auditLog: auditLog, group: group,
            logger: logger)
        let harness = GatewayHarness(
            service: ScriptedService(), server: server, admin: admin, group: group, logger: logger)
        server.serve(harness.service, announcedAs: address)
        admin.serve(harness.service, announcedAs: address)
        var failure: (any Error)?
        do {
            try await body(harness)
        } catch {
            failure = error
        }
        try await server.stop(within: .milliseconds(300)).get()
        try await admin.stop(within: .milliseconds(300)).get()
        try await group.shutdownGracefully()
        if let failure { throw failure }
    }
}
