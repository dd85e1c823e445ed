import ArgumentParser
import Glibc
import Logging
import NIOPosix
import VikClient
import VikDB

/// Which nodes a command talks to, and how.
struct ClusterFlags: ParsableArguments {
    @Option(
        name: .both("endpoints"),
        help: .value(
            "url,…",
            "Nodes to contact, as http://host:port or https://host:port. They are tried in order. "
                + "Environment: VIKDB_ENDPOINTS.", default: "http://localhost:8080"),
        transform: ClusterFlags.parse)
    var endpoints: [APITarget]?

    @Option(
        name: .both("tls-ca-file"),
        help: .value(
            "path", "CA certificates (PEM) for verifying the nodes. Environment: VIKDB_TLS_CA_FILE.",
            default: "the system's CAs"),
        completion: .file(), transform: FlagValues.file)
    var tlsCAFile: String?

    @Option(
        name: .both("tls-cert-file"),
        help: .value(
            "path",
            "Client certificate (PEM) for mutual TLS; requires -tls-key-file. Environment: VIKDB_TLS_CERT_FILE."),
        completion: .file(), transform: FlagValues.file)
    var tlsCertFile: String?

    @Option(
        name: .both("tls-key-file"),
        help: .value("path", "Private key (PEM) of the client certificate. Environment: VIKDB_TLS_KEY_FILE."),
        completion: .file(), transform: FlagValues.file)
    var tlsKeyFile: String?

    @Option(
        name: .both("token-file"),
        help: .value(
            "path", "File with the token to send. Environment: VIKDB_TOKEN for the token itself, or VIKDB_TOKEN_FILE."),
        completion: .file(), transform: FlagValues.file)
    var tokenFile: String?

    @Option(
        name: .both("timeout"),
        help: .value(
            "time", "How long to keep retrying. Each endpoint gets up to 3 seconds regardless.", default: "10s"),
        transform: FlagValues.duration(0...3_600_000))
    var timeout: UInt64?

    private static func parse(_ text: String) throws -> [APITarget] {
        try text.split(separator: ",", omittingEmptySubsequences: false).map { entry in
            let entry = entry.filter { !$0.isWhitespace }
            guard !entry.contains("@") else {
                throw ValidationError("an endpoint takes no name or password; set VIKDB_TOKEN or -token-file")
            }
            guard let target = try? APITarget(url: entry.hasSuffix("/") ? entry.dropLast() : entry[...]) else {
                throw ValidationError("expected http://host:port or https://host:port, but one entry is '\(entry)'")
            }
            return target
        }
    }

    private static func environment(_ name: String) -> String? {
        getenv(name).map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 }
    }

    /// The nodes, from the flag or the environment.
    ///
    /// - Throws: ``CommandFailure`` if the environment variable is invalid.
    private func targets() throws(CommandFailure) -> [APITarget] {
        if let endpoints { return endpoints }
        let text = Self.environment("VIKDB_ENDPOINTS") ?? "http://localhost:8080"
        do {
            return try Self.parse(text)
        } catch {
            throw CommandFailure("VIKDB_ENDPOINTS: \(error)", status: EX_USAGE)
        }
    }

    /// Nil if no endpoint uses HTTPS.
    private func trust(for targets: [APITarget]) throws(CommandFailure) -> APITrust? {
        guard targets.contains(where: \.isSecure) else { return nil }
        let certificate = tlsCertFile ?? Self.environment("VIKDB_TLS_CERT_FILE")
        let key = tlsKeyFile ?? Self.environment("VIKDB_TLS_KEY_FILE")
        guard (certificate == nil) == (key == nil) else {
            throw CommandFailure(
                "-tls-cert-file and -tls-key-file must be given together", status: EX_USAGE)
        }
        do {
            let credentials = try APIClientCredentials(
                authorityFile: tlsCAFile ?? Self.environment("VIKDB_TLS_CA_FILE"),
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
        if !targets.contains(where: \.isSecure), [tlsCAFile, tlsCertFile, tlsKeyFile].contains(where: { $0 != nil }) {
            StandardError.warn(command, "the -tls flags have no effect, because no endpoint begins with https://")
        }
        if tokenFile == nil, Self.environment("VIKDB_TOKEN") != nil, Self.environment("VIKDB_TOKEN_FILE") != nil {
            StandardError.warn(command, "VIKDB_TOKEN_FILE has no effect, because VIKDB_TOKEN is set too")
        }
        configuration.logger = Logger(label: command) { WarningPrinter(command: $0) }
        configuration.observer = WaitingNotice.observe
        return VikClient(targets: targets, timeout: .milliseconds(timeout ?? 10_000), configuration: configuration)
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
            configuration.token = try TokenFile.clientToken(at: tokenFile)
        } catch {
            throw CommandFailure("\(error)", status: EX_USAGE)
        }
        if let file = TokenFile.clientFile(at: tokenFile) {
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
