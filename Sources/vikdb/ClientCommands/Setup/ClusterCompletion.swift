import VikClient
import VikNetwork
import VikPlatform

/// Brings a running cluster into the state that its inventory describes. Each step is decided from what the nodes
/// report at that moment, so the work can be interrupted anywhere.
struct ClusterCompletion {
    private(set) var inventory: Inventory
    /// What the operator should know, although nothing is left to do.
    private(set) var warnings: [String] = []
    private let directory: SetupDirectory
    private var access: AdminConnection

    private static let adminName: String = "admin"

    init(_ directory: SetupDirectory, client: ClientCertificateFlags) throws(CommandFailure) {
        self.directory = directory
        inventory = try directory.inventory()
        let root = try directory.rootToken()
        let admin = try directory.adminToken()
        // Nodes log each use of the root token, so it comes second once there is another.
        let tokens = inventory.isSecured ? [admin, root] : [root, admin]
        access = try AdminConnection(
            to: inventory.current, authorityFile: directory.path(SetupFiles.authority), client: client,
            tokens: tokens.compactMap(\.self))
    }

    /// Makes the changes that are possible now.
    ///
    /// - Returns: what is still missing, as sentences; empty if the cluster is complete.
    mutating func advance() async throws(CommandFailure) -> [String] {
        do {
            let obstacles = try await completeMembers()
            if obstacles.isEmpty { try await secure() }
            return obstacles
        } catch let error as VikError {
            if error.isDenial { access.tryNextToken() }
            return [error.message]
        } catch {
            throw CommandFailure(error)
        }
    }

    // MARK: Members

    private mutating func completeMembers() async throws -> [String] {
        let probes = await NodeProbes(of: inventory.current, access)
        if probes.hasDenial { access.tryNextToken() }
        guard let leader = await leaderStatus(probes), let members = leader.members else {
            return await obstaclesToElection(probes)
        }
        let db = access.client(for: probes.withLeader)
        try checkPlannedNames(members)
        try await checkIsSameCluster(members, db)
        // The other cluster's nodes would be recorded as removed, and never be probed again.
        if let mismatch = probes.clusterMismatch { return [mismatch] }
        // Nodes before version 0.7 do not name their cluster.
        guard probes.leaders.count < 2 else {
            return ["\(probes.leaders.joined(separator: " and ")) each lead; if that lasts, their clusters differ"]
        }
        // As after `vikdb recover`. Dropping these would call a cluster ready that has lost its redundancy.
        let excluded = inventory.wanted.filter {
            $0.state == .member && $0.entry(in: members) == nil && probes.waiting.contains($0.name)
        }
        guard excluded.isEmpty else {
            return excluded.map {
                "\($0.name) is waiting to join, but is no longer a member. Stop it, or run: \(addCommand($0, probes))"
            }
        }
        let formerMembers = inventory.current.filter { $0.state != .planned }
        try update { $0.observe(members) }
        for node in formerMembers where inventory[node.name]?.state == .removed {
            // It is not probed again, because its address may pass to somebody who must not see the token.
            try StandardOutput.write(
                line: "\(node.name) at \(node.replicationAddress) is no longer a member. Keep it off, or wipe it.")
        }
        let links = await LinkSurvey.take(db)
        // A node of an earlier version never reports its links.
        let areLinksUp = links.isComplete || (links.problems.isEmpty && !links.notes.isEmpty)
        warnings = links.notes + links.warnings
        if members.count(where: { $0.role == "voter" }) < 3, inventory.nodes.count >= 3 {
            warnings.append("with fewer than three voters, the cluster tolerates no failure: use vikdb setup add")
        }
        // While a link is down, the cluster may depend on every node that runs.
        let needed: Set<String> = areLinksUp ? [] : Set(probes.statuses.keys)
        if let change = inventory.nextChange(members, waiting: probes.waiting, keeping: needed) {
            try await make(change, db)
            return ["the members are changing"]
        }
        var obstacles = inventory.wanted.compactMap { probes.failures[$0.name] ?? obstacle(for: $0, members, probes) }
        obstacles += links.problems
        if !links.problems.isEmpty, case .remove(let name)? = inventory.nextChange(members, waiting: [], keeping: []) {
            obstacles.append("\(name) stays a member until all links are up; if it is the cause, stop it")
        }
        if obstacles.isEmpty, !areLinksUp { obstacles.append("not every member has reported its links yet") }
        return obstacles
    }

    /// A member that was added by hand must not be taken for a planned node, nor be given that node's address.
    private func checkPlannedNames(_ members: [ClusterAnswer.Member]) throws(CommandFailure) {
        guard let namesake = inventory.namesakeOfPlannedNode(in: members) else { return }
        throw CommandFailure(
            "the cluster has another \(namesake.nodeId), at \(namesake.address). Rename the new node in "
                + "\(directory.path(SetupDirectory.inventoryFile)), run vikdb setup renew, and install its new bundle")
    }

    /// Missing members count as removed only in the cluster that was set up, and that one has access tokens.
    private func checkIsSameCluster(_ members: [ClusterAnswer.Member], _ db: VikClient) async throws {
        let missing = inventory.current.filter { $0.state == .member && $0.entry(in: members) == nil }
        guard inventory.isSecured, !missing.isEmpty, try await db.tokens().isEmpty else { return }
        let strangers = members.map { $0.nodeId.isEmpty ? $0.address : $0.nodeId }.joined(separator: ", ")
        let others = missing.map(\.name).joined(separator: ", ")
        throw CommandFailure(
            "a second, empty cluster has been founded without \(others), and is open to any client. Stop \(strangers) "
                + "now. Mount the missing disk, or else move the new data away, and start again once the others run")
    }

    private func leaderStatus(_ probes: NodeProbes) async -> ClusterAnswer? {
        guard !probes.withLeader.isEmpty else { return nil }
        let status = try? await access.client(for: probes.withLeader).clusterStatus()
        return status?.isLeader == true ? status : nil
    }

    private func obstaclesToElection(_ probes: NodeProbes) async -> [String] {
        if let mismatch = probes.clusterMismatch { return [mismatch] }
        let failures = inventory.wanted.compactMap { probes.failures[$0.name] }
        if let advice = MissingMajority.advice(for: inventory, probes) { return failures + [advice] }
        // The links to a node that does not respond at all are down too, which would add nothing.
        guard failures.isEmpty else { return failures }
        let problems = await LinkSurvey.take(access.client(for: probes.responding)).problems
        return problems.isEmpty ? ["the nodes have not elected a leader yet"] : problems
    }

    /// Why a node that responds does not yet serve as a member.
    private func obstacle(for node: Inventory.Node, _ members: [ClusterAnswer.Member], _ probes: NodeProbes) -> String?
    {
        guard let member = node.entry(in: members) else {
            return "\(node.name) has been a member, and was removed. To add it again, run: \(addCommand(node, probes))"
        }
        if probes.waiting.contains(node.name) { return obstacleToJoining(node, as: member, members, probes) }
        if member.role == "learner-to-voter" { return "\(node.name) is catching up" }
        if member.role == "learner", !node.replaces.isEmpty {
            return "\(node.name) must vote before it replaces a node; run: vikdb promote \(node.name)"
        }
        guard let status = probes.statuses[node.name] else { return "\(node.name) has not reported yet" }
        if let trouble = status.trouble { return "\(node.name): \(trouble)" }
        return status.leaderId == nil ? "\(node.name) knows no leader" : nil
    }

    private func obstacleToJoining(
        _ node: Inventory.Node, as member: ClusterAnswer.Member, _ members: [ClusterAnswer.Member], _ probes: NodeProbes
    ) -> String {
        // A restored member gets its name at its first start, and a joining node is looked up by name.
        if member.nodeId.isEmpty, inventory.isSecured {
            let remove = "vikdb remove \(node.replicationAddress.shellQuoted) \(endpointsFlag(probes))"
            return "\(node.name) lacks its restored wal and sstables. Stop it, put them in and start it, or let it "
                + "copy the others' data: \(remove) && \(addCommand(node, probes))"
        }
        let others = members.map(\.address).filter { $0 != member.address }.joined(separator: ",")
        return "\(node.name) has not joined yet. If that lasts, check that the replication ports are open in both "
            + "directions, that \(directory.path(SetupFiles.clusterSecret)) is the members' secret, and that its "
            + "vikdb.conf names them. If it does not, replace its cluster or join line with join = \(others) and "
            + "restart it"
    }

    private func addCommand(_ node: Inventory.Node, _ probes: NodeProbes) -> String {
        "vikdb add \(node.name) \(node.replicationAddress.shellQuoted) \(endpointsFlag(probes))"
    }

    /// After a restore onto other machines, admin.env still names the old ones.
    private func endpointsFlag(_ probes: NodeProbes) -> String {
        "-endpoints " + probes.withLeader.map(\.endpoint).joined(separator: ",").shellQuoted
    }

    private mutating func make(_ change: Inventory.Change, _ db: VikClient) async throws {
        switch change {
        case .add(let node):
            try await db.addMember(node.name, at: node.replicationAddress, isVoter: true)
            try update { inventory in
                let position = inventory.nodes.firstIndex(of: node)!
                inventory.nodes[position].state = .member
            }
            try StandardOutput.write(line: "Added \(node.name).")
        case .remove(let name):
            try await db.removeMember(name)
            try update { $0.completeReplacement(of: name) }
            // At the same address, that command would stop its successor.
            let isSucceededInPlace = inventory.wanted.contains { inventory[name]?.collides(with: $0) == true }
            let advice = " If it still runs, stop it there with: sudo systemctl disable --now vikdb"
            try StandardOutput.write(line: "Removed \(name)." + (isSucceededInPlace ? "" : advice))
        }
    }

    private mutating func update(_ change: (inout Inventory) -> Void) throws(CommandFailure) {
        let before = inventory
        change(&inventory)
        if inventory != before { try directory.save(inventory) }
    }

    // MARK: Access tokens

    private mutating func secure() async throws {
        let db = access.client(for: inventory.wanted)
        // A cluster without any token has been founded again from the same bundles.
        let hasTokens = try await !db.tokens().isEmpty
        if inventory.isSecured, hasTokens { return try await checkAccess(db) }
        if inventory.isSecured {
            warnings.append(
                "the cluster had no access tokens. Unless you deleted them, it was founded again and is empty")
        }
        try update { $0.isSecured = false }
        try await createAdminToken(db)
        try await db.setTokenMode(.enforce)
        try update { $0.isSecured = true }
        try StandardOutput.write(line: "Created the admin token, and enforced access tokens.")
    }

    private func createAdminToken(_ db: VikClient) async throws {
        // The secret is saved first, because the cluster cannot show it again.
        let token = try directory.adminToken() ?? Self.adminName + "." + ClusterSecret.randomLine()
        try directory.write(line: token, to: SetupDirectory.adminTokenFile)
        let name = String(token.prefix { $0 != "." })
        do {
            try await db.createToken(name, allowing: ["admin"], secret: String(token.dropFirst(name.count + 1)))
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
                isValid = try await access.client(for: inventory.wanted, token: token).ownToken() != nil
            } catch let error as VikError where error.isDenial {
                isValid = false
            }
        }
        guard !isValid else { return }
        warnings.append(
            "\(directory.path(SetupDirectory.adminTokenFile)) holds no valid token: put an admin token into it")
    }
}
