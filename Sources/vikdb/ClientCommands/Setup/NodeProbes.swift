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
        var settings = ConnectionSettings(endpoints: Self.targets(nodes), caFile: authorityFile)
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
        return VikClient(targets: Self.targets(nodes), timeout: Self.timeout, configuration: configuration)
    }

    private static func targets(_ nodes: [Inventory.Node]) -> [APITarget] {
        nodes.map { try! APITarget(url: $0.endpoint) }
    }
}

/// What each node of an inventory says about itself, when asked at its own address.
struct NodeProbes {
    private let nodes: [Inventory.Node]
    /// By node name. Each node has either a status or a failure.
    private(set) var statuses: [String: ClusterAnswer] = [:]
    private(set) var failures: [String: String] = [:]
    /// Whether a node has rejected the token.
    private(set) var hasDenial: Bool = false

    /// Asks all nodes at once, so that those which are down cost one timeout in all.
    init(of nodes: [Inventory.Node], _ access: AdminConnection) async {
        self.nodes = nodes
        let requests = nodes.map { node in
            let db = access.client(for: [node]).withTimeout(.zero)
            return Task { try await db.send(APIRequest(.get, "/cluster/status"), for: ClusterAnswer.self) }
        }
        for (node, request) in zip(nodes, requests) {
            switch await request.result {
            case .success(let status) where status.nodeId == node.name: statuses[node.name] = status
            case .success(let status):
                let other = status.nodeId ?? "a standalone node"
                failures[node.name] = "\(other) responds at \(node.endpoint), instead of \(node.name)"
            case .failure(let error):
                if (error as? VikError)?.isDenial == true { hasDenial = true }
                failures[node.name] = Self.explanation(of: error, at: node)
            }
        }
    }

    var responding: [Inventory.Node] { nodes.filter { statuses[$0.name] != nil } }
    var withLeader: [Inventory.Node] { nodes.filter { statuses[$0.name]?.leaderId != nil } }
    var leaders: [String] { nodes.map(\.name).filter { statuses[$0]?.isLeader == true } }

    /// The nodes that have never joined a cluster.
    var waiting: Set<String> { Set(statuses.filter { $0.value.members?.isEmpty == true }.keys) }

    /// A sentence that groups the nodes by cluster; nil unless there are several clusters.
    var clusterMismatch: String? {
        let names = nodes.map(\.name).filter { statuses[$0]?.cluster != nil && !waiting.contains($0) }
        let clusters = Dictionary(grouping: names) { statuses[$0]?.cluster }
        guard clusters.count > 1 else { return nil }
        let groups = clusters.values.map { "(\($0.joined(separator: ", ")))" }.sorted().joined(separator: " and ")
        return "\(groups) are different clusters, each with its own data, as after a recovery or a restore. Choose "
            + "one, stop the other nodes, move their data away, and start them empty"
    }

    private static func explanation(of error: any Error, at node: Inventory.Node) -> String {
        guard let error = error as? VikError else { return "\(node.name): \(error)" }
        if error.isDenial { return "\(node.name) accepts neither admin.token nor root.token: \(error.message)" }
        guard error.origin == .noConnection else { return "\(node.name): \(error.message)" }
        return "\(node.name): \(error.message). Check that its bundle is installed, that the node runs, and that port "
            + "\(node.apiPort) is open to this machine"
    }
}
