import ArgumentParser

/// The flags for TLS and access tokens as they were given, without defaults from the environment.
package struct CredentialFlags: ParsableArguments {
    @Option(
        name: .both("tls-ca-file"),
        help: .value(
            "path", "CA certificates (PEM) for verifying the nodes. Environment: VIKDB_TLS_CA_FILE.",
            default: "the system's CAs"),
        completion: .file(), transform: FlagValues.file)
    package var tlsCAFile: String?

    @Option(
        name: .both("tls-cert-file"),
        help: .value(
            "path",
            "Client certificate (PEM) for mutual TLS; requires -tls-key-file. Environment: VIKDB_TLS_CERT_FILE."),
        completion: .file(), transform: FlagValues.file)
    package var tlsCertFile: String?

    @Option(
        name: .both("tls-key-file"),
        help: .value("path", "Private key (PEM) of the client certificate. Environment: VIKDB_TLS_KEY_FILE."),
        completion: .file(), transform: FlagValues.file)
    package var tlsKeyFile: String?

    @Option(
        name: .both("token-file"),
        help: .value(
            "path", "File with the access token to send. Environment: VIKDB_TOKEN_FILE, or VIKDB_TOKEN for its content."
        ),
        completion: .file(), transform: FlagValues.file)
    package var tokenFile: String?

    package init() {}

    package var hasTLSFlag: Bool { tlsCAFile != nil || tlsCertFile != nil || tlsKeyFile != nil }
}
