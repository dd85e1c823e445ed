import VikClient
import VikCommandLine

/// Connects to a cluster with the credentials in its setup directory, whatever the environment says.
struct AdminConnection: Sendable {
    private let configuration: VikClient.Configuration
    /// The first is in use. An operator may have rotated or withdrawn either.
    private var tokens: [String]

    /// Long enough for an election.
    private static let timeout: Duration = .seconds(5)

    init(to nodes: [Inventory.Node], authorityFile: String, client: ClientCertificateFlags, tokens: [String])
        throws(CommandFailure)
    {
        guard !tokens.isEmpty else { throw CommandFailure("the directory has neither a root token nor an admin token") }
        var settings = ConnectionSettings(endpoints: nodes.map(\.target), caFile: authorityFile)
        settings.certificateFile = client.certificateFile
        settings.keyFile = client.keyFile
        do throws(ConnectionSettings.Failure) {
            configuration = try settings.configuration()
        } catch {
            throw CommandFailure("\(error)")
        }
        self.tokens = tokens
    }

    mutating func tryNextToken() {
        tokens.append(tokens.removeFirst())
    }

    /// - Parameter nodes: at least one.
    func client(for nodes: [Inventory.Node], token: String? = nil) -> VikClient {
        var configuration = configuration
        configuration.token = token ?? tokens[0]
        return VikClient(targets: nodes.map(\.target), timeout: Self.timeout, configuration: configuration)
    }
}
