import ArgumentParser
import NIOCore
import VikClient
import VikCommandLine
import VikPlatform

/// `vikdb status`: shows the cluster in a table.
struct StatusCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Shows the leader and each member's replication lag.",
        discussion: """
            LAG is the number of log entries a member is behind. HEARD is the time since the leader last heard from \
            it. Both come from the leader, so they are unknown when there is none. A member that is "halted" \
            cannot read one of its tables, and so applies no entries.

            Standard error names nodes that cannot reach each other, with the likely cause, certificates that expire \
            within 30 days, and what the last integrity check has found (see vikdb verify).

            The exit status is 4 if there is no leader. With -output json, the command prints the node's response to \
            GET /cluster/status, and succeeds even without a leader.
            """)

    @OptionGroup var format: JSONFlags

    @OptionGroup var cluster: ClusterFlags

    func run(_ db: VikClient) async throws {
        if format.isJSON {
            let response = try await db.send(APIRequest(.get, "/cluster/status"))
            return try StandardOutput.write(line: response.jsonLine)
        }
        let first = try await db.anyReport()
        let isServing = !first.replication || first.leaderId != nil
        let survey = await ClusterSurvey.take(db, isBrief: isServing)
        let status = first.replication ? survey.view ?? first : first
        guard status.replication, let members = status.members else {
            try StandardOutput.write(
                line: "standalone node, not part of a cluster" + (status.halted == true ? ", halted" : ""))
            if let trouble = status.trouble { StandardError.warn("status", trouble) }
            for warning in status.warnings ?? [] { StandardError.warn("status", warning) }
            for problem in survey.problems { StandardError.warn("status", problem) }
            if let history = try? await HistoryCapacity.status(db) { try StandardOutput.write(line: history.text) }
            try await printCopies(db)
            return try await printArchive(db, isCurrent: isServing)
        }
        var table = TextTable(["MEMBER", "ROLE", "LAG", "HEARD", "API", "REPLICATION"])
        let halted: [NodeReport] = survey.reports.filter { $0.halted == true }
        for member in members.sorted() {
            let lag = status.lag(of: member, isHalted: halted.contains { $0.nodeId == member.nodeId })
            table.append([
                status.name(of: member), status.role(of: member), lag, status.contact(of: member),
                LogText.escaped(member.apiUrl ?? "unknown"), LogText.escaped(member.address),
            ])
        }
        let peers = status.peerSecurity == "none" ? "unencrypted" : "encrypted"
        // A node that waits to join has no peers yet.
        let security = status.isJoining ? "" : ", peers \(peers)"
        try StandardOutput.write(
            line: "term \(status.term ?? 0), committed up to \(status.commitIndex ?? 0)\(security)")
        try StandardOutput.write(line: table.text)
        if let history = status.history { try StandardOutput.write(line: history.text) }
        if !members.isEmpty { try await printCopies(db) }
        try await printArchive(db, isCurrent: isServing)
        if let trouble = status.trouble, status.halted != true { StandardError.warn("status", trouble) }
        for report in survey.reports where report.halted == true || report.nodeId != status.nodeId {
            if let trouble = report.trouble { StandardError.warn("status", "\(report.nodeId ?? ""): \(trouble)") }
        }
        for sentence in survey.links.warnings + survey.problems { StandardError.warn("status", sentence) }
        guard members.contains(where: \.leads) else {
            let isLocal = survey.links.mayHaveLeader && !members.isEmpty
            let sentence =
                isLocal
                ? "this node knows no leader, but others may: add them to -endpoints" : "the cluster has no leader"
            throw CommandFailure(sentence, status: ClusterStatus.unavailable)
        }
    }

    /// Prints nothing for a node that does not respond.
    private func printCopies(_ db: VikClient) async throws {
        let request = APIRequest(.get, CheckOverview.path)
        guard let overview = try? await db.withTimeout(.zero).send(request, for: CheckOverview.self) else { return }
        try StandardOutput.write(line: overview.statusLine)
    }

    /// Prints nothing for a node that has no archive, or does not know.
    ///
    /// - Parameter isCurrent: false if the node knows no leader, and so may have missed reports of the archiver.
    private func printArchive(_ db: VikClient, isCurrent: Bool) async throws {
        let state = try? await db.withTimeout(.zero).archiveState()
        if let seconds = state?.unarchivedSeconds {
            // Scripts wait for a line that begins with "archive".
            try StandardOutput.write(
                line: "no archiver has reported since this cluster was restored or recovered, \(seconds) s ago: start "
                    + "vikdb backup -follow, or send DELETE /cluster/archive if it needs none")
        }
        guard let archive = state?.status else { return }
        guard archive.version > 0 else {
            return try StandardOutput.write(line: "archive has lost files; read the log of vikdb backup -follow")
        }
        guard isCurrent else {
            return try StandardOutput.write(line: "archive reaches at least version \(archive.version)")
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
