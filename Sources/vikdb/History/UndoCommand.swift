import ArgumentParser
import FoundationEssentials
import Glibc
import VikClient

/// `vikdb undo`: gives keys the values that they had at an earlier point.
struct UndoCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "undo", abstract: "Takes back the changes to a key or prefix since an earlier point.",
        discussion: """
              vikdb undo -prefix config/ -since 5m
              vikdb undo config/db -since 4711

            The command shows its plan and asks. It then writes the earlier values as new versions, and deletes the \
            keys that were created since. Keys with a lease or a time to live, then or now, are skipped.

            A key that changes after the plan was made is left alone, and the exit status is then 2. A large undo takes \
            several transactions; if it is interrupted, run the command that it printed.

            -output json prints the action for each key, and then a summary.
            """)

    @OptionGroup var selection: HistoryFlags

    @Option(name: .both("since"), help: .point("The state to return to."), transform: FlagValues.point)
    var since: VikClient.Point

    @Flag(name: .both("yes"), help: "Do not ask. Required without a terminal.")
    var isConfirmed: Bool = false

    @Flag(name: .both("dry-run"), help: "List every key of the plan, but change nothing.")
    var isDryRun: Bool = false

    @OptionGroup var cluster: ClusterFlags

    private struct KeyLine: Encodable {
        let key: Data
        let action: String
    }

    private struct Summary: Encodable {
        let since: UInt64
        let index: UInt64
        let skipped: Int
        var written: Int = 0
        var conflicts: Int = 0
    }

    func validate() throws { try selection.requireKeys() }

    func run(_ db: VikClient) async throws {
        let plan = try await plan(db)
        var summary = Summary(since: plan.since, index: plan.index, skipped: plan.counts[.skip, default: 0])
        try say(lines(of: plan))
        if plan.writeCount > 0, !isDryRun {
            if !isConfirmed {
                guard Confirmation.canAsk else {
                    throw CommandFailure("nothing was changed: without a terminal, confirm with -yes", status: EX_USAGE)
                }
                try Confirmation.require("Undo the changes to \(Self.keys(plan.writeCount))?")
            }
            try await apply(plan, db, &summary)
            try say(["Undid the changes to \(Self.keys(summary.written))."])
            if summary.written > 0 { try say(["To take this back: \(try command(since: plan.index, db))"]) }
        }
        if selection.output == .json { try StandardOutput.write(line: summary.jsonLine()) }
        guard summary.conflicts == 0 else {
            throw CommandFailure(
                "left alone \(Self.keys(summary.conflicts)) that changed after the plan was made",
                status: ClusterStatus.conditionFailed)
        }
    }

    private func plan(_ db: VikClient) async throws -> UndoPlan {
        let scan = try selection.differences(db, since: since)
        var (plan, pages) = (try UndoPlan(isDryRun: isDryRun), (isDryRun ? scan.keysOnly() : scan).makeAsyncIterator())
        while let page = try await pages.nextPage() {
            try plan.add(page) { "\(selection.text(of: $0.key))  " + Terminal.dim("(\($0.origin))") }
            let listed = page.items.map { ($0.key, UndoAction($0)) }.filter { isDryRun || $1 == .skip }
            try report(listed.map { ($0, $1.rawValue) }, asText: isDryRun)
            StandardError.writeProgress("vikdb undo: planning, \(Self.keys(plan.writeCount))")
        }
        try plan.finish()
        StandardError.writeProgress("")
        return plan
    }

    private func apply(_ plan: UndoPlan, _ db: VikClient, _ summary: inout Summary) async throws {
        let (rerun, reversal) = (try command(since: plan.since, db), try command(since: plan.index, db))
        var hasSeveralTransactions = false
        do {
            while summary.written + summary.conflicts < plan.writeCount {
                let steps = plan.nextSteps()
                guard !steps.isEmpty else { throw CommandFailure("the plan's file cannot be read", status: EX_IOERR) }
                let batches = UndoWriter.batches(of: steps)
                if !hasSeveralTransactions, batches[0].count < plan.writeCount {
                    try say([
                        "This takes several transactions. If it is interrupted,", "  finish it with: \(rerun)",
                        "  or take it back with: \(reversal)",
                    ])
                    hasSeveralTransactions = true
                }
                let conflicts = try await UndoWriter(db: db).write(batches)
                summary.written += steps.count - conflicts.count
                summary.conflicts += conflicts.count
                try report(
                    steps.filter { !conflicts.contains($0.key) }.map { ($0.key, $0.action.rawValue) }, asText: false)
                try report(steps.filter { conflicts.contains($0.key) }.map { ($0.key, "conflict") }, asText: true)
                StandardError.writeProgress("vikdb undo: \(summary.written) of \(Self.keys(plan.writeCount))")
            }
        } catch {
            let failure = CommandFailure(error)
            guard plan.writeCount > 1 || failure.status == ClusterStatus.unknown else { throw failure }
            throw CommandFailure(
                "\(failure.sentence). The undo may be partly done; finish it with: \(rerun)", status: failure.status)
        }
        StandardError.writeProgress("")
    }

    // MARK: Output

    private static func keys(_ count: Int) -> String { count == 1 ? "1 key" : "\(count) keys" }

    /// Text for people, which goes to standard error if the output is JSON.
    private func say(_ lines: [String]) throws(CommandFailure) {
        guard selection.output == .json else { return try StandardOutput.write(lines: lines) }
        for line in lines { StandardError.write(line: line) }
    }

    /// - Parameter asText: whether people see these keys too.
    private func report(_ actions: [(key: VikBytes, name: String)], asText: Bool) throws {
        guard !actions.isEmpty, asText || selection.output == .json else { return }
        StandardError.writeProgress("")
        try StandardOutput.write(
            lines: actions.map { key, name in
                selection.output == .json
                    ? try KeyLine(key: key.data, action: name).jsonLine() : "\(name) \(selection.text(of: key))"
            })
    }

    private func lines(of plan: UndoPlan) -> [String] {
        guard !plan.counts.isEmpty else {
            return ["Nothing to undo: no value differs from version \(plan.since). vikdb history lists the changes."]
        }
        return ["Plan to return to version \(plan.since):"]
            + UndoAction.allCases.flatMap { action -> [String] in
                guard let count = plan.counts[action], let examples = plan.examples[action] else { return [] }
                let title =
                    switch action {
                    case .restore: "restore \(Self.keys(count)), deleted since"
                    case .revert: "revert \(Self.keys(count)), overwritten since"
                    case .delete: "delete \(Self.keys(count)), created since"
                    case .skip: "skip \(Self.keys(count)) with a lease or a time to live, then or now"
                    }
                let rest =
                    count > examples.count ? ["    and \(count - examples.count) more; -dry-run lists them all"] : []
                return ["  " + Terminal.bold(title)]
                    + examples.map { "    " + $0 } + rest
            }
    }

    /// The command that returns these keys to a version.
    private func command(since version: UInt64, _ db: VikClient) throws(CommandFailure) -> String {
        // Also if they come from the environment, which may have been set for this command alone.
        let isDefault = cluster.endpoints == nil && getenv("VIKDB_ENDPOINTS") == nil
        let endpoints = isDefault ? nil : db.endpoints.map(\.description).joined(separator: ",")
        let flags = [
            ("endpoints", endpoints), ("token-file", cluster.tokenFile), ("tls-ca-file", cluster.tlsCAFile),
            ("tls-cert-file", cluster.tlsCertFile), ("tls-key-file", cluster.tlsKeyFile),
        ].compactMap { name, value in value.map { " -\(name) \($0.shellQuoted)" } }
        return "vikdb undo \(try selection.shellArguments()) -since \(version)" + flags.joined()
    }
}
