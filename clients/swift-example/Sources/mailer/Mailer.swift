import Configuration
import Foundation
import Hummingbird
import Logging
import ServiceLifecycle
import VikClient

/// A service with several copies on one machine: `PORT=9001 swift run`. Each registers itself and serves the current
/// settings, and one of them sends the mail.
@main
enum Mailer {
    private static let logger = Logger(label: "mailer")

    static func main() async {
        do {
            try await run()
        } catch {
            logger.critical("\(error)")
            exit(1)
        }
    }

    private static func run() async throws {
        let db = try VikClient.fromEnvironment()
        let provider = try await VikProvider(db, prefix: "config/")
        let config = ConfigReader(providers: [EnvironmentVariablesProvider(), provider])
        let port = config.int(forKey: "port", default: 9001)

        let registration = db.registration("services/mailer/\(port)", "127.0.0.1:\(port)")
        let options = VikClient.LockOptions(ttl: .seconds(10))
        let election = db.election("mailer/leader", options: options, shutdownGrace: .seconds(5)) { lock in
            logger.info("leading with fence \(lock.fence)")
            try await sendMail(db, fence: lock.fence)
        }

        let router = Router()
        router.get { _, _ -> String in
            // The values of a snapshot belong together.
            let settings = config.snapshot()
            let rate = settings.int(forKey: "mail.rate", default: 1)
            return "\(rate) per second from \(settings.string(forKey: "mail.sender", default: "nobody"))\n"
        }
        let app = Application(router: router, configuration: .init(address: .hostname(port: port)), logger: logger)
        // They stop in reverse order, so the port stays open for as long as it is registered.
        let services: [any Service] = [provider, app, registration, election]
        try await ServiceGroup(services: services, gracefulShutdownSignals: [.sigterm, .sigint], logger: logger).run()
    }

    /// Counts instead of sending. At a shutdown it finishes its mail, which a successor would otherwise send again.
    private static func sendMail(_ db: VikClient, fence: UInt64) async throws {
        while !Task.isShuttingDownGracefully {
            do {
                _ = try await db.transaction(if: [.version(of: "mailer/leader", .equal, fence)]) {
                    $0.increment("mailer/sent")
                }
            } catch let error as VikError {
                // An error that leaves this function would end the service.
                logger.warning("\(error)")
            }
            try await cancelWhenGracefulShutdown { try await Task.sleep(for: .seconds(1)) }
        }
    }
}
