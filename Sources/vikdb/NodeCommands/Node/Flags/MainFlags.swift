import ArgumentParser
import VikClientCommands
import VikCommandLine
import VikWire

/// The flags that suffice for most nodes. The help lists them first, so a new flag belongs in another group.
struct MainFlags: ParsableArguments {
    @Option(
        name: .both("addr"),
        help: .value(
            "host:port",
            "Address of the HTTP API. Without a host, other machines are served only if a member is on one, or if "
                + "clients need a token or a certificate. 0.0.0.0 or [::] serves them always.",
            default: ":8080"),
        transform: FlagValues.listenAddress)
    var addr: HostPort = try! HostPort(host: "", port: 8080, forListening: true)

    @Option(
        name: .both("advertise-addr"),
        help: .value(
            "host:port",
            "API address for redirects to this node. Defaults to -addr, with the host of this node's entry in "
                + "-cluster if -addr has none."),
        transform: FlagValues.address)
    var advertiseAddr: HostPort?

    @Option(
        name: .both("node-id"),
        help: .value(
            "id",
            "Unique node name. It has 1 to 128 bytes and requires -cluster or -join. Without it the node runs "
                + "standalone."),
        transform: FlagValues.nodeName)
    var nodeID: String?

    @Option(
        name: .both("cluster"),
        help: .value(
            "host:port,…",
            "Replication addresses of all founding nodes. Include this node; requires -node-id. Used only at "
                + "the first start; after that the stored configuration applies."),
        transform: FlagValues.cluster)
    var cluster: [HostPort]?

    @Option(
        name: .both("join"),
        help: .value(
            "host:port,…",
            "Replication addresses of a cluster to join. A few members are enough. Replaces -cluster, and is "
                + "used only until the node is a member."),
        transform: FlagValues.addresses)
    var join: [HostPort]?

    @Option(
        number: "replication-port", in: 1...65_535, valueName: "port",
        help: "This node's replication port. With -cluster, it selects the node's own entry. With -join, it is the "
            + "port of the address to pass to vikdb add.")
    var replicationPort: Int = 8081

    @Option(
        name: .both("data-dir"),
        help: .value(
            "directory",
            "Directory for both the log and the tables. To keep them apart, see -wal-path.",
            default: DataDirectories.defaultParent),
        completion: .directory, transform: FlagValues.directory)
    var dataDir: String = DataDirectories.defaultParent

    @Option(
        name: .both(SettingSources.configFlag),
        help: .value(
            "path",
            "Configuration file, with one flag per line: name = value, with true or false for switches. The "
                + "command line overrides VIKDB_FLAG_<NAME> in the environment, which overrides the file. In the "
                + "file and the environment, unknown names are errors, a # after a space starts a comment, quoted "
                + "values are taken literally, and ~ and $HOME are not expanded."),
        completion: .file(), transform: FlagValues.file)
    var config: String?

    @Option(
        name: .both("cluster-secret-file"),
        help: .value(
            "path",
            "Secret shared by all nodes. With it they authenticate each other and encrypt their traffic. vikdb "
                + "secret generates one."),
        completion: .file(), transform: FlagValues.file)
    var clusterSecretFile: String?

    @Option(
        name: .both("root-token-file"),
        help: .value(
            "path",
            "Private file with the root token, as NAME.SECRET. Its holder is an admin at this node. A new cluster "
                + "with a root token enforces access tokens. The file is reloaded when it changes. Once the cluster is "
                + "founded, it may be empty or missing."),
        completion: .file(), transform: FlagValues.file)
    var rootTokenFile: String?

    @Option(
        name: .both("tls-cert-file"),
        help: .value(
            "path",
            "HTTPS certificate. In PEM, followed by any intermediate certificates. With it, -addr and "
                + "-admin-addr serve only HTTPS. Requires -tls-key-file."),
        completion: .file(), transform: FlagValues.file)
    var tlsCertFile: String?

    @Option(
        name: .both("tls-key-file"),
        help: .value("path", "Private key for -tls-cert-file. In PEM, unencrypted."),
        completion: .file(), transform: FlagValues.file)
    var tlsKeyFile: String?
}
