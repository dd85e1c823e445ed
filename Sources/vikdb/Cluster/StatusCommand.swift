import ArgumentParser
import NIOCore
import VikClient
import VikDB

/// `vikdb status`: shows the cluster in a table.
struct StatusCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Shows the leader and each member's replication lag.",
        discussion: """
            LAG is the number of log entries a member is behind. HEARD is the time since the leader last heard from \
            it. Both come from the leader, so they are unknown when there is none.

            The exit status is 4 if there is no leader. With -output json, the command prints the node's response to \
            GET /cluster/status, and succeeds even without a leader.
            """)

    @OptionGroup var format: JSONFlags

    @OptionGroup var cluster: ClusterFlags

    func run(_ db: VikClient) async throws {
        if format.isJSON {
            let response = try await db.send(APIRequest(.get, "/cluster/status"))
            return try StandardOutput.write(line: String(buffer: response))
        }
        let status = try await db.clusterStatus()
        guard status.replication, let members = status.members else {
            try StandardOutput.write(line: "standalone node, not part of a cluster")
            if let history = try? await HistoryCapacity.status(db) { try StandardOutput.write(line: history.text) }
            return try await printArchive(db)
        }
        var table = TextTable(["MEMBER", "ROLE", "LAG", "HEARD", "API", "REPLICATION"])
        for member in members.sorted() {
            table.append([
                status.name(of: member), status.role(of: member), status.lag(of: member), status.contact(of: member),
                LogText.escaped(member.apiUrl ?? "unknown"), LogText.escaped(member.address),
            ])
        }
        let peers = status.peerSecurity == "none" ? "unencrypted" : "encrypted"
        try StandardOutput.write(
            line: "term \(status.term ?? 0), committed up to \(status.commitIndex ?? 0), peers \(peers)")
        try StandardOutput.write(line: table.text)
        if let history = status.history { try StandardOutput.write(line: history.text) }
        try await printArchive(db)
        if let trouble = status.trouble { StandardError.write(line: "vikdb status: \(LogText.escaped(trouble))") }
        guard members.contains(where: \.leads) else {
            throw CommandFailure("the cluster has no leader", status: ClusterStatus.unavailable)
        }
    }

    /// Prints nothing for a node that has no archive, predates archives, or does not know.
    private func printArchive(_ db: VikClient) async throws {
        guard let archive = try? await db.withTimeout(.zero).archiveStatus() else { return }
        guard archive.version > 0 else {
            return try StandardOutput.write(line: "archive has lost files; read the log of vikdb backup -follow")
        }
        let seconds = archive.lag.components.seconds
        let lag = seconds == 0 ? "up to date" : "the oldest write that it lacks is \(seconds) s old"
        try StandardOutput.write(line: "archive reaches version \(archive.version), \(lag)")
        guard let age = archive.fullBackupAge?.components.seconds else { return }
        let overdue = archive.fullBackupOverdue.components.seconds
        let warning = overdue == 0 ? "" : "; the next was due \(overdue) s ago"
        try StandardOutput.write(line: "its newest full backup is \(age) s old\(warning)")
    }
}

/// `vikdb health`: checks whether nodes are ready for clients.
struct HealthCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "health", abstract: "Checks whether each endpoint is ready for clients.",
        discussion: """
            The exit status is 0 if all -endpoints are ready, and 4 otherwise. Each is checked once, unless -timeout \
            gives it time to become ready.
            """)

    @OptionGroup var cluster: ClusterFlags

    private static let pollInterval: Duration = .milliseconds(200)

    func run(_ db: VikClient) async throws {
        var areAllReady = true
        let deadline = ContinuousClock.now + (cluster.timeout ?? .zero)
        for (target, node) in try cluster.clientOfEach() {
            var health = await Self.health(of: node)
            while !health.isReady, .now < deadline {
                try await Task.sleep(for: Self.pollInterval)
                health = await Self.health(of: node)
            }
            if health.isReady {
                try StandardOutput.write(line: "\(target) ready")
            } else {
                areAllReady = false
                try StandardOutput.write(line: "\(target) \(Terminal.red("not ready")): \(health.text)")
            }
        }
        if !areAllReady { throw CommandFailure("", status: ClusterStatus.unavailable) }
    }

    /// Whether the node is ready and, if not, which checks fail.
    private static func health(of node: VikClient) async -> (isReady: Bool, text: String) {
        do {
            let response = try await node.response(to: APIRequest(.get, "/readyz"))
            let lines = String(buffer: response.body).split(separator: "\n")
            let mark = "failed "
            let failed = lines.filter { $0.hasPrefix(mark) }.map { LogText.escaped(String($0.dropFirst(mark.count))) }
            return (response.status == 200, failed.joined(separator: "; "))
        } catch {
            return (false, (error as? VikError)?.message ?? "\(error)")
        }
    }
}
