import ArgumentParser
import VikClientCommands
import VikCommandLine
import VikNode
import VikWire

/// The less common ways to found, move and upgrade a cluster.
struct ReplicationFlags: ParsableArguments {
    @Option(
        name: .both("advertise-replication"),
        help: .value(
            "host:port",
            "This node's replication address. It is the node's entry in -cluster or, with -join, the address "
                + "to add it with. Needed only if -replication-port does not determine it."),
        transform: FlagValues.address)
    var advertiseReplication: HostPort?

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
            "Highest cluster level that this node allows. It keeps the cluster from using a new release's "
                + "data formats, so that all nodes can be downgraded. GET /cluster/status shows the current cluster "
                + "level. From \(Level.oldest) to \(Level.newest).",
            default: "\(Level.newest)"),
        transform: FlagValues.level)
    var holdLevel: Level = .newest
}
