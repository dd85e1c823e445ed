import ArgumentParser
import Glibc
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
        name: .both("timeout"),
        help: .value(
            "seconds", "How long to keep retrying. Each endpoint gets up to 3 seconds regardless.", default: "10"),
        transform: FlagValues.number(0...3_600))
    var timeout = 10

    private static func parse(_ text: String) throws -> [APITarget] {
        try text.split(separator: ",", omittingEmptySubsequences: false).map { entry in
            let entry = entry.filter { !$0.isWhitespace }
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

    /// A client for requests that any node may serve.
    func client() throws(CommandFailure) -> ClusterClient {
        let targets = try targets()
        return ClusterClient(targets, try trust(for: targets), timeout: .seconds(timeout)) {
            WaitingNotice.note(ClusterClient.sentence(after: $0, targets, hasConnected: $1))
        }
    }

    /// One client per node, each of which contacts only that node.
    func clientOfEach() throws(CommandFailure) -> [(target: APITarget, client: ClusterClient)] {
        let targets = try targets()
        let trust = try trust(for: targets)
        return targets.map { ($0, ClusterClient([$0], trust, timeout: .zero)) }
    }

    /// The nodes and the TLS settings, for commands that stream their responses.
    func nodes() throws(CommandFailure) -> (targets: [APITarget], trust: APITrust?) {
        let targets = try targets()
        return (targets, try trust(for: targets))
    }
}
