import ArgumentParser
import VikClient
import VikDB

/// The flags of ``ClusterFlags`` as they were given, without defaults from the environment.
struct ConnectionFlags: ParsableArguments {
    @Option(
        name: .both("endpoints"),
        help: .value(
            "url,…",
            "Nodes to contact, as http://host:port or https://host:port. They are tried in order. "
                + "Environment: VIKDB_ENDPOINTS.", default: "http://localhost:8080"),
        transform: ConnectionFlags.parse)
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
            "path", "File with the access token to send. Environment: VIKDB_TOKEN_FILE, or VIKDB_TOKEN for its content."
        ),
        completion: .file(), transform: FlagValues.file)
    var tokenFile: String?

    @Option(
        name: .both("timeout"),
        help: .value(
            "time", "How long to keep retrying. Each endpoint gets up to 3 seconds regardless. From 0 to 1h.",
            default: "10s"),
        transform: FlagValues.duration(.zero ... .seconds(3_600)))
    var timeout: Duration?

    /// Parses a comma-separated list of URLs.
    static func parse(_ text: String) throws -> [APITarget] {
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
}
