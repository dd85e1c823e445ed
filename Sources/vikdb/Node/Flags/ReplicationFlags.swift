import ArgumentParser
import VikDB
import VikWire

/// Which cluster a node belongs to, and how it reaches its peers.
struct ReplicationFlags: ParsableArguments {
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
        name: .both("replication-port"),
        help: .value(
            "port",
            "This node's replication port. It selects the node's entry in -cluster or, with -join, is the port "
                + "of the address to add it with.", default: "8081"),
        transform: FlagValues.number(1...65_535))
    var replicationPort = 8081

    @Option(
        name: .both("advertise-addr"),
        help: .value(
            "host:port",
            "API address for redirects to this node. Defaults to -addr, with the host of this node's entry in "
                + "-cluster if -addr has none."),
        transform: FlagValues.address)
    var advertiseAddr: HostPort?

    @Option(
        name: .both("admin-addr"),
        help: .value(
            "host:port",
            "Separate address for operators. Membership and leadership can then be changed only there. Without "
                + "it they can be changed at -addr, but only by clients on this machine."),
        transform: FlagValues.listenAddress)
    var adminAddr: HostPort?

    @Option(
        name: .both("advertise-replication"),
        help: .value(
            "host:port",
            "This node's replication address. It is the node's entry in -cluster or, with -join, the address "
                + "to add it with. Needed only if -replication-port does not determine it."),
        transform: FlagValues.address)
    var advertiseReplication: HostPort?

    @Option(
        name: .both("cluster-secret-file"),
        help: .value(
            "path",
            "Secret shared by all nodes. With it they authenticate each other and encrypt their traffic. vikdb "
                + "secret generates one."),
        completion: .file(), transform: FlagValues.file)
    var clusterSecretFile: String?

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
        help: "Refuse to start without peer authentication. See -cluster-secret-file and -peer-ca-file.")
    var requireSecurePeers = false

    @Option(
        name: .both("accept-plain-peers"),
        help: .value(
            "proved|any",
            "Accept unencrypted peers while enabling encryption. \"proved\" accepts peers that prove they know "
                + "the secret, as earlier versions do; \"any\" accepts all."),
        transform: FlagValues.plainPeers)
    var acceptPlainPeers: PlainPeers?

    @Option(
        name: .both("bootstrap-without"),
        help: .value(
            "host:port,…",
            "Founding nodes that may be absent. The first start waits only 3 seconds for these entries of "
                + "-cluster. May be repeated."),
        transform: FlagValues.addresses)
    var bootstrapWithout: [[HostPort]] = []

    @Option(
        name: .both("new-addresses"),
        help: .value(
            "old=new,…",
            "Replication addresses that changed during downtime. Write each as host:port=host:port, and give "
                + "all nodes the same list. Used only until the cluster has recorded them."),
        transform: FlagValues.addressChanges)
    var newAddresses: AddressChanges?

    @Option(
        name: .both("hold-level"),
        help: .value(
            "level",
            "Highest level the cluster may reach. Keeps it from using a new release's data formats, so that "
                + "all nodes can be downgraded. GET /cluster/status shows the current level.",
            default: "\(Level.newest)"),
        transform: FlagValues.level)
    var holdLevel = Level.newest
}
