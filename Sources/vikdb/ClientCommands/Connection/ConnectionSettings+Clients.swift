import Glibc
import Logging
import VikClient
import VikCommandLine
import VikPlatform

/// The clients of commands.
extension ConnectionSettings {
    /// A client that reports warnings and long waits on standard error.
    ///
    /// - Parameters:
    ///   - command: the name that warnings start with.
    ///   - showsProgress: whether a terminal gets a progress line for a wait, instead of a warning.
    func client(for command: String, timeout: Duration, showsProgress: Bool) throws(CommandFailure) -> VikClient {
        var configuration = try commandConfiguration()
        for warning in warnings { StandardError.warn(command, warning) }
        configuration.logger = Logger(label: command) { WarningPrinter(command: $0) }
        configuration.waitingStyle.delay = .milliseconds(700)
        configuration.waitingStyle.explain = { CommandFailure($0).sentence }
        if showsProgress, isatty(STDERR_FILENO) == 1 {
            configuration.waitingStyle.showProgress = { StandardError.writeProgress(LogText.escaped($0)) }
        }
        return VikClient(targets: endpoints, timeout: timeout, configuration: configuration)
    }

    /// One client per node, each of which contacts only that node, once.
    func clientOfEach() throws(CommandFailure) -> [(target: APITarget, db: VikClient)] {
        let configuration = try commandConfiguration()
        return endpoints.map { ($0, VikClient(targets: [$0], timeout: .zero, configuration: configuration)) }
    }

    private func commandConfiguration() throws(CommandFailure) -> VikClient.Configuration {
        do {
            return try configuration()
        } catch {
            throw CommandFailure("\(error)", status: EX_USAGE)
        }
    }
}

/// Prints the client's warnings as a command's own messages.
private struct WarningPrinter: LogHandler {
    let command: String
    var logLevel = Logger.Level.warning
    var metadata = Logger.Metadata()

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        StandardError.warn(command, event.message.description)
    }
}
