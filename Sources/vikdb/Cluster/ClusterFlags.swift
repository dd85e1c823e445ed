import ArgumentParser
import Glibc
import Logging
import NIOPosix
import VikClient
import VikDB

/// Which nodes a command talks to, and how.
struct ClusterFlags: ParsableArguments {
    /// The heading of these flags in every command's help.
    static let title: String = "Connection flags"

    @OptionGroup(title: ClusterFlags.title) var given: ConnectionFlags

    /// Nil unless the flag was given.
    var endpoints: [APITarget]? { given.endpoints }
    /// Nil unless the flag was given. Commands differ in how long they wait by default.
    var timeout: Duration? { given.timeout }

    /// The value of an environment variable; nil if it is unset or empty.
    private static func environment(_ name: String) -> String? {
        guard let pointer = getenv(name) else { return nil }
        let value = String(cString: pointer)
        return value.isEmpty ? nil : value
    }

    /// The nodes, from the flag or the environment.
    ///
    /// - Throws: ``CommandFailure`` if the environment variable is invalid.
    private func targets() throws(CommandFailure) -> [APITarget] {
        if let endpoints { return endpoints }
        let text = Self.environment("VIKDB_ENDPOINTS") ?? "http://localhost:8080"
        do {
            return try ConnectionFlags.parse(text)
        } catch {
            throw CommandFailure("VIKDB_ENDPOINTS: \(error)", status: EX_USAGE)
        }
    }

    /// Nil if no endpoint uses HTTPS.
    private func trust(for targets: [APITarget]) throws(CommandFailure) -> APITrust? {
        guard targets.contains(where: \.isSecure) else { return nil }
        let certificate = given.tlsCertFile ?? Self.environment("VIKDB_TLS_CERT_FILE")
        let key = given.tlsKeyFile ?? Self.environment("VIKDB_TLS_KEY_FILE")
        guard (certificate == nil) == (key == nil) else {
            throw CommandFailure(
                "-tls-cert-file and -tls-key-file must be given together", status: EX_USAGE)
        }
        do {
            let credentials = try APIClientCredentials(
                authorityFile: given.tlsCAFile ?? Self.environment("VIKDB_TLS_CA_FILE"),
                client: certificate.flatMap { certificate in key.map { (certificate, $0) } })
            return APITrust(credentials.dialling)
        } catch {
            throw CommandFailure("\(error)", status: EX_USAGE)
        }
    }

    /// NIO's shared group would start a thread for each core.
    static let eventLoops = MultiThreadedEventLoopGroup(numberOfThreads: 1)

    /// - Parameter command: the name that warnings start with.
    func client(for command: String) throws(CommandFailure) -> VikClient {
        let targets = try targets()
        var configuration = try configuration(for: targets)
        let hasTLSFlag = given.tlsCAFile != nil || given.tlsCertFile != nil || given.tlsKeyFile != nil
        if hasTLSFlag, !targets.contains(where: \.isSecure) {
            StandardError.warn(command, "the -tls flags have no effect, because no endpoint begins with https://")
        }
        if given.tokenFile == nil, Self.environment("VIKDB_TOKEN") != nil, Self.environment("VIKDB_TOKEN_FILE") != nil {
            StandardError.warn(command, "VIKDB_TOKEN_FILE has no effect, because VIKDB_TOKEN is set too")
        }
        configuration.logger = Logger(label: command) { WarningPrinter(command: $0) }
        configuration.observer = WaitingNotice.observe
        return VikClient(targets: targets, timeout: timeout ?? .seconds(10), configuration: configuration)
    }

    /// One client per node, each of which contacts only that node, once.
    func clientOfEach() throws(CommandFailure) -> [(target: APITarget, db: VikClient)] {
        let targets = try targets()
        let configuration = try configuration(for: targets)
        return targets.map { ($0, VikClient(targets: [$0], timeout: .zero, configuration: configuration)) }
    }

    private func configuration(for targets: [APITarget]) throws(CommandFailure) -> VikClient.Configuration {
        var configuration = VikClient.Configuration(tls: try trust(for: targets).map(VikClient.TLS.init(trust:)))
        do {
            configuration.token = try TokenFile.clientToken(at: given.tokenFile)
        } catch {
            throw CommandFailure("\(error)", status: EX_USAGE)
        }
        if let file = TokenFile.clientFile(at: given.tokenFile) {
            configuration.tokenProvider = {
                // A pipe can be read only once, and opening it again could block.
                var status = stat()
                guard stat(file, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { throw CancellationError() }
                return try TokenFile.clientToken(at: file) ?? ""
            }
        }
        configuration.eventLoopGroup = Self.eventLoops
        configuration.triesEveryEndpoint = true
        return configuration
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
