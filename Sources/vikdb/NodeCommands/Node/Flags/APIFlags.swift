import ArgumentParser
import VikCommandLine
import VikService
import VikWire

/// How the HTTP API serves requests.
struct APIFlags: ParsableArguments {
    @Option(
        name: .both("read-consistency"),
        help: .value(
            "linearizable|stale",
            "Default read consistency: linearizable or stale. Stale reads are served immediately from this "
                + "node's own state.", default: "linearizable"),
        transform: FlagValues.readConsistency)
    var readConsistency: ReadConsistency = .linearizable

    @Flag(
        name: .both("forward-writes"),
        help: "Forward writes to the leader. By default a follower redirects the client.")
    var forwardWrites: Bool = false

    @Option(
        name: .both("etcd-routes"),
        help: .value("on|off", "Serve the routes of etcd's JSON gateway, under /v3.", default: "on"),
        transform: FlagValues.onOrOff)
    var etcdRoutes: Bool = true

    @Option(
        name: .both("http-threads"),
        help: .value(
            "count",
            "Number of HTTP threads. By default there is one for every two cores, up to four, and they share "
                + "one -max-body-memory and -max-answer-memory. From 1 to 64.", default: "automatic"),
        transform: ThreadCount.parser(max: 64))
    var httpThreads: ThreadCount?
}
