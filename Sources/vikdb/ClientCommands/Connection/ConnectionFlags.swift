import ArgumentParser
import VikCommandLine

/// The flags of ``ClusterFlags`` as they were given, without defaults from the environment.
struct ConnectionFlags: ParsableArguments {
    @Option(
        name: .both("endpoints"),
        help: .value(
            "url,…",
            "Nodes to contact, as http://host:port or https://host:port. They are tried in order. With a "
                + "CA or a client certificate, a missing scheme means https. Environment: VIKDB_ENDPOINTS.",
            default: "http://localhost:8080"),
        transform: EndpointList.init)
    var endpoints: EndpointList?

    @OptionGroup var credentials: CredentialFlags

    @Option(
        name: .both("timeout"),
        help: .value(
            "time", "How long to keep retrying. Even with 0, each endpoint is tried for 3 seconds. From 0 to 1h.",
            default: "10s"),
        transform: FlagValues.duration(.zero ... .seconds(3_600)))
    var timeout: Duration?

    var tlsCAFile: String? { credentials.tlsCAFile }
    var tlsCertFile: String? { credentials.tlsCertFile }
    var tlsKeyFile: String? { credentials.tlsKeyFile }
    var tokenFile: String? { credentials.tokenFile }
}
