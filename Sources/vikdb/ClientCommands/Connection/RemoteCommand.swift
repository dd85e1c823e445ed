import ArgumentParser
import Glibc
import VikClient

/// A command that sends requests to a cluster.
package protocol RemoteCommand: AsyncParsableCommand, Sendable {
    var cluster: ClusterFlags { get }
    /// Whether it may wait for the cluster after output without a final newline, which a progress line would erase.
    /// That includes the output of programs that it runs.
    var mayWaitMidLine: Bool { get }
    /// - Throws: ``CommandFailure`` with a ``ClusterStatus``, or `VikError`.
    func run(_ db: VikClient) async throws
}

extension RemoteCommand {
    package var mayWaitMidLine: Bool { false }

    package func run() async throws {
        try await run(cluster.client(for: Self.name, showsProgress: !mayWaitMidLine))
    }

    private static var name: String { configuration.commandName ?? "" }

    /// Runs the command, prints any error, and ends the process. The calling thread only waits.
    package func runAndExit() -> Never {
        Task {
            var failure: CommandFailure?
            do {
                try await run()
            } catch {
                failure = CommandFailure(error)
            }
            StandardError.end(status: CommandFailure.report(failure, as: Self.name))
        }
        while true { pause() }
    }
}

/// The exit statuses of commands that contact a cluster.
package enum ClusterStatus {
    package static let notFound: Int32 = 1
    static let conditionFailed: Int32 = 2
    /// A write may or may not have taken effect.
    package static let unknown: Int32 = 3
    /// No node can serve the request.
    static let unavailable: Int32 = 4
    package static let rejected: Int32 = 5

    /// Runs local file I/O, and rethrows its errors with a status that no cluster response maps to.
    package static func local<Result>(_ body: () throws(CommandFailure) -> Result) throws(CommandFailure) -> Result {
        do throws(CommandFailure) {
            return try body()
        } catch {
            throw CommandFailure(error.sentence, status: EX_IOERR)
        }
    }
}

extension CommandFailure {
    package init(_ error: any Error) {
        guard let error = error as? VikError else {
            self = error as? CommandFailure ?? CommandFailure("\(error)", status: EX_SOFTWARE)
            return
        }
        let status =
            switch error.code.rawValue {
            case "key_not_found", "lease_not_found", "member_not_found", "token_not_found": ClusterStatus.notFound
            case "precondition_failed": ClusterStatus.conditionFailed
            case _ where error.outcome == .unknown: ClusterStatus.unknown
            case _ where error.code == .unavailable: ClusterStatus.unavailable
            default: ClusterStatus.rejected
            }
        let hint = ". Start a node with \"vikdb\", or set -endpoints or VIKDB_ENDPOINTS"
        self.init(error.messageWithFlags + (error.origin == .noConnection ? hint : ""), status: status)
    }
}
