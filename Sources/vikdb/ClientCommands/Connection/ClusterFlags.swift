import ArgumentParser
import Glibc
import NIOPosix
import VikClient
import VikCommandLine
import VikPlatform

/// Which nodes a command talks to, and how.
package struct ClusterFlags: ParsableArguments {
    /// The heading of these flags in every command's help.
    package static let title: String = "Connection flags"

    @OptionGroup(title: ClusterFlags.title) var given: ConnectionFlags

    package init() {}

    /// Nil unless the flag was given.
    package var endpoints: EndpointList? { given.endpoints }
    /// Nil unless the flag was given. Commands differ in how long they wait by default.
    package var timeout: Duration? { given.timeout }

    package static var eventLoops: MultiThreadedEventLoopGroup { ConnectionSettings.eventLoops }

    /// - Parameter command: the name that warnings start with.
    package func client(for command: String, showsProgress: Bool = true) throws(CommandFailure) -> VikClient {
        try settings().client(for: command, timeout: timeout ?? .seconds(10), showsProgress: showsProgress)
    }

    func clientOfEach() throws(CommandFailure) -> [(target: APITarget, db: VikClient)] {
        try settings().clientOfEach()
    }

    /// The flags with which a suggested command reaches the same cluster as `db`, each with a leading space.
    func shellArguments(_ db: VikClient) -> String {
        var arguments = ""
        func add(_ flag: String, _ value: String?) {
            if let value { arguments += " -\(flag) \(value.shellQuoted)" }
        }
        // Endpoints from the environment are spelled out too, since it may have been set for this command alone.
        if given.endpoints != nil || getenv("VIKDB_ENDPOINTS") != nil {
            add("endpoints", db.endpoints.map(\.description).joined(separator: ","))
        }
        add("token-file", given.tokenFile)
        add("tls-ca-file", given.tlsCAFile)
        add("tls-cert-file", given.tlsCertFile)
        add("tls-key-file", given.tlsKeyFile)
        return arguments
    }

    /// The flags, with defaults from the environment; or without any of those, the node installed on this machine.
    private func settings() throws(CommandFailure) -> ConnectionSettings {
        // A script that has failed to look up its cluster must not write to this machine's.
        if endpoints == nil, getenv("VIKDB_ENDPOINTS")?.pointee == 0 {
            throw CommandFailure("VIKDB_ENDPOINTS is empty: list the nodes' URLs, or unset it", status: EX_USAGE)
        }
        if !hasConnectionSetting, let node = InstalledNode() { return node.connection }
        return ConnectionSettings(endpoints: try endpointList(), flags: given.credentials)
    }

    /// Any of them may be meant for another cluster than the one that this machine belongs to.
    private var hasConnectionSetting: Bool {
        let hasFlag = endpoints != nil || given.credentials.hasTLSFlag || given.credentials.tokenFile != nil
        let variables = ["ENDPOINTS", "TLS_CA_FILE", "TLS_CERT_FILE", "TLS_KEY_FILE", "TOKEN", "TOKEN_FILE"]
        return hasFlag || variables.contains { ConnectionSettings.variable("VIKDB_" + $0) != nil }
    }

    private func endpointList() throws(CommandFailure) -> EndpointList {
        if let endpoints { return endpoints }
        let text = ConnectionSettings.variable("VIKDB_ENDPOINTS") ?? "http://localhost:8080"
        do {
            return try EndpointList(text)
        } catch {
            throw CommandFailure("VIKDB_ENDPOINTS: \(error)", status: EX_USAGE)
        }
    }
}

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
