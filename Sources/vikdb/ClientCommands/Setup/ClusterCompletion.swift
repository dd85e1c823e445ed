import VikClient
import VikCommandLine
import VikNetwork
import VikPlatform

/// Brings a running cluster into the state that its inventory describes. ``SetupPlanner`` decides each step from
/// what the nodes report at that moment, so the work can be interrupted anywhere.
struct ClusterCompletion {
    private(set) var inventory: Inventory
    /// What the operator should know, although nothing is left to do.
    private(set) var warnings: [String] = []
    var waitsForLostNodes: Bool = true
    let directory: SetupDirectory
    private var access: AdminConnection

    private static let adminName: String = "admin"

    /// - Parameter cancelled: a planned node to forget.
    init(_ directory: SetupDirectory, client: ClientCertificateFlags, cancelling cancelled: String?)
        throws(CommandFailure)
    {
        self.directory = directory
        inventory = try directory.inventory()
        if let cancelled {
            try inventory.cancel(cancelled)
            try directory.save(inventory)
        }
        let root = try directory.rootToken()
        let admin = try directory.adminToken()
        // Nodes log each use of the root token, so it comes second once there is another.
        let tokens = inventory.isSecured ? [admin, root, try directory.formerRootToken()] : [root, admin]
        access = try AdminConnection(
            to: inventory.current, authorityFile: directory.path(SetupFiles.authority), client: client,
            tokens: tokens.compactMap(\.self))
    }

    /// Takes the next cluster that the nodes report for the right one.
    mutating func adoptRunningCluster() {
        inventory.cluster = nil
        inventory.isSecured = false
    }

    /// For a root token that is new.
    mutating func use(_ token: String) { access.tokens.append(token) }

    /// Runs one step of any command. A node's error becomes an obstacle, because it may pass.
    mutating func attempt(_ step: (inout ClusterCompletion) async throws -> [String]) async throws(CommandFailure)
        -> [String]
    {
        do {
            return try await step(&self)
        } catch let error as VikError {
            if error.isDenial { access.tryNextToken() }
            return [error.message]
        } catch {
            throw CommandFailure(error)
        }
    }

    /// Asks all nodes for their status.
    mutating func survey() async throws -> (planner: SetupPlanner, tokens: [String]) {
        let survey = await ClusterSurvey.take(access.client(for: inventory.current))
        let planner = SetupPlanner(inventory, survey, waitsForLostNodes: waitsForLostNodes)
        let serving = planner.nodesWithLeader
        var tokens: [String] = []
        if survey.leader != nil, !serving.isEmpty {
            tokens = try await access.client(for: serving).tokens().map(\.name)
        }
        // Only now, because the nodes that serve may accept no other.
        if survey.hasDenial { access.tryNextToken() }
        return (planner, tokens)
    }

    /// By node name, those that the nodes have loaded.
    func reportedCredentials(of nodes: [Inventory.Node]) async -> [String: CredentialFingerprints] {
        await withTaskGroup(of: (String, CredentialFingerprints?).self) { group in
            for node in nodes { group.addTask { [access] in (node.name, await access.credentials(of: node)) } }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
    }

    /// Makes the changes that are possible now.
    ///
    /// - Returns: what is still missing, as sentences; empty if the cluster is complete.
    mutating func takeNextStep() async throws -> [String] {
        let (planner, tokens) = try await survey()
        let serving = planner.nodesWithLeader
        switch planner.nextStep(hasTokens: !tokens.isEmpty) {
        case .wait(let obstacles): return obstacles.map { $0.sentence(in: directory, serving: serving) }
        case .stop(let obstacle): throw CommandFailure(obstacle.sentence(in: directory, serving: serving))
        case .record(let observed):
            try record(observed)
            return try await takeNextStep()
        case .change(let change):
            try await make(change, access.client(for: serving))
            return ["the members are changing"]
        case .complete(let found):
            warnings = found
            try await secure(access.client(for: serving), tokens: tokens)
            return []
        }
    }

    // MARK: Members

    mutating func record(_ observed: Inventory) throws(CommandFailure) {
        let before = inventory
        try update { $0 = observed }
        for node in before.current where node.state != .planned && observed[node.name]?.state == .removed {
            // It is not surveyed again, because its address may pass to somebody who must not see the token.
            try StandardOutput.write(
                line: "\(node.name) at \(node.replicationAddress) is no longer a member. Keep it off.")
        }
        for node in observed.nodes where before[node.name] == nil {
            try StandardOutput.write(
                line:
                    "Recorded the member \(node.name) at \(node.replicationAddress); vikdb setup renew writes its bundle."
            )
        }
    }

    private mutating func make(_ change: Inventory.Change, _ db: VikClient) async throws {
        switch change {
        case .add(let node):
            try await db.addMember(node.name, at: node.replicationAddress, isVoter: true)
            try update { inventory in
                let position = inventory.nodes.firstIndex(of: node)!
                inventory.nodes[position].state = .member
                inventory.nodes[position].isLost = nil
            }
            try StandardOutput.write(line: "Added \(node.name).")
        case .move(let node):
            try await db.addMember(node.name, at: node.replicationAddress, isVoter: true)
            try StandardOutput.write(line: "Moved \(node.name) to \(node.replicationAddress).")
        case .remove(let name):
            try await db.removeMember(name)
            try update { $0.completeReplacement(of: name) }
            // At the same address, that command would stop its successor.
            let isSucceededInPlace = inventory.wanted.contains { inventory[name]?.collides(with: $0) == true }
            let advice = " If it still runs, stop it there with: sudo systemctl disable --now vikdb"
            try StandardOutput.write(line: "Removed \(name)." + (isSucceededInPlace ? "" : advice))
        }
    }

    mutating func update(_ change: (inout Inventory) -> Void) throws(CommandFailure) {
        let before = inventory
        change(&inventory)
        if inventory != before { try directory.save(inventory) }
    }

    // MARK: Access tokens

    /// - Parameter tokens: the names of those that the cluster has.
    private mutating func secure(_ db: VikClient, tokens: [String]) async throws {
        if inventory.isSecured, !tokens.isEmpty { return try await checkAccess(db) }
        try update { $0.isSecured = false }
        let admin = try await createAdminToken(db)
        let done: String = tokens.contains(admin) ? "Found the admin token" : "Created the admin token"
        // The cluster was restored, or founded by an earlier release.
        let isOpen: Bool = try await db.tokenMode() != .enforce
        if isOpen { try await db.setTokenMode(.enforce) }
        // Only now is it too late for anybody else to add one. That person may have enforced tokens too.
        let risk: String = isOpen ? ", since the cluster was open to any client" : ""
        for token in try await db.tokens() where token.name != admin {
            warnings.append(
                "the access token \(token.name) (\(token.rights.joined(separator: ", "))) exists already. Check that "
                    + "it is yours\(risk). If not, run: vikdb token delete \(token.name.shellQuoted)")
        }
        let hasKeys = try await db.scan().keysOnly().pageSize(1).contains { _ in true }
        try update { $0.isSecured = true }
        var line: String = done + (isOpen ? ", and enforced access tokens." : ".")
        if hasKeys { line += " The cluster has keys already. Check that they are yours\(risk)." }
        try StandardOutput.write(line: line)
    }

    /// - Returns: its name.
    private func createAdminToken(_ db: VikClient) async throws -> String {
        // The secret is saved first, because the cluster cannot show it again.
        let token = try directory.adminToken() ?? Self.adminName + "." + ClusterSecret.randomLine()
        try directory.write(line: token, to: SetupDirectory.adminTokenFile)
        let name = String(token.prefix { $0 != "." })
        do {
            // The cluster may have been adopted with its tokens.
            if (try? await access.client(for: inventory.members, token: token).ownToken()) != nil { return name }
            try await db.createToken(name, allowing: ["admin"], secret: String(token.dropFirst(name.count + 1)))
            return name
        } catch let error as VikError where error.code == .conflict || error.code == .badRequest {
            throw CommandFailure(
                "cannot create the token in \(directory.path(SetupDirectory.adminTokenFile)): \(error.message). If you "
                    + "have the existing token, put it into that file. Otherwise run on a node: sudo vikdb token "
                    + "delete \(name)")
        }
    }

    /// The operator may have changed the mode or the admin token since they were set up, and that is not undone.
    private mutating func checkAccess(_ db: VikClient) async throws {
        if try await db.tokenMode() != .enforce {
            warnings.append("the cluster is open to any client; to close it, run: vikdb token mode enforce")
        }
        var isValid = false
        if let token = try directory.adminToken() {
            do {
                isValid = try await access.client(for: inventory.members, token: token).ownToken() != nil
            } catch let error as VikError where error.isDenial {
                isValid = false
            }
        }
        guard !isValid else { return }
        warnings.append(
            "\(directory.path(SetupDirectory.adminTokenFile)) holds no valid token: put an admin token into it")
    }
}

/// Connects to a cluster with the credentials in its setup directory, whatever the environment says.
struct AdminConnection: Sendable {
    private let configuration: VikClient.Configuration
    /// The first is in use. An operator may have rotated or withdrawn either.
    fileprivate var tokens: [String]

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

    /// Nil if the node does not respond, or is of an earlier release. A node without data knows only its root token.
    func credentials(of node: Inventory.Node) async -> CredentialFingerprints? {
        struct Body: Decodable {
            let nodeCredentials: CredentialFingerprints?
        }
        for token in tokens {
            do throws(VikError) {
                let db: VikClient = client(for: [node], token: token)
                let request = APIRequest(.get, "/auth/self")
                return try await db.send(request, to: node.target, for: Body.self).nodeCredentials
            } catch {
                if error.origin == .noConnection { break }
            }
        }
        return nil
    }

    /// - Parameter nodes: at least one.
    func client(for nodes: [Inventory.Node], token: String? = nil) -> VikClient {
        var configuration = configuration
        configuration.token = token ?? tokens[0]
        return VikClient(targets: nodes.map(\.target), timeout: Self.timeout, configuration: configuration)
    }
}
