import ArgumentParser
import VikClientCommands
import VikCommandLine
import VikTransport
import VikWire

/// Which clients and peers a node accepts.
struct SecurityFlags: ParsableArguments {
    @Option(
        name: .both("admin-addr"),
        help: .value(
            "host:port",
            "Separate address for operators. Members and the leader can then be changed only there. Without "
                + "it they can be changed at -addr, by clients on this machine or with an admin token."),
        transform: FlagValues.listenAddress)
    var adminAddr: HostPort?

    @Option(
        name: .both("tls-client-ca-file"),
        help: .value(
            "path",
            "CAs that sign client certificates. In PEM. Only clients with a certificate from one of them are served."),
        completion: .file(), transform: FlagValues.file)
    var tlsClientCAFile: String?

    @Option(
        name: .both("allowed-hosts"),
        help: .value(
            "name,…",
            "More names by which browsers and operators may reach the node. Omit ports. IP addresses, localhost and "
                + "the hosts in this node's addresses are always allowed."),
        transform: FlagValues.hosts)
    var allowedHosts: [String]?

    @Option(
        name: .both("allowed-origins"),
        help: .value(
            "scheme://host:port,…",
            "Origins allowed by CORS. Their web pages may read and write keys from a browser; other pages may not."),
        transform: FlagValues.origins)
    var allowedOrigins: [String]?

    @Option(
        name: .both("peer-cert-file"),
        help: .value(
            "path",
            "Certificate presented to peers. In PEM, followed by any intermediate certificates. Requires "
                + "-peer-key-file, and -peer-ca-file or -cluster-secret-file."),
        completion: .file(), transform: FlagValues.file)
    var peerCertFile: String?

    @Option(
        name: .both("peer-key-file"),
        help: .value("path", "Private key for -peer-cert-file. In PEM, unencrypted."),
        completion: .file(), transform: FlagValues.file)
    var peerKeyFile: String?

    @Option(
        name: .both("peer-ca-file"),
        help: .value(
            "path",
            "CAs that sign peer certificates. In PEM. Each peer must present a certificate from one of them "
                + "that names the host of its replication address."),
        completion: .file(), transform: FlagValues.file)
    var peerCAFile: String?

    @Flag(
        name: .both("require-secure-peers"),
        help: "Do not start without peer authentication. See -cluster-secret-file and -peer-ca-file.")
    var requireSecurePeers: Bool = false

    @Option(
        name: .both("accept-plain-peers"),
        help: .value("any", "Accept unencrypted peers while enabling encryption."),
        transform: FlagValues.plainPeers)
    var acceptsPlainPeers: Bool = false
}
