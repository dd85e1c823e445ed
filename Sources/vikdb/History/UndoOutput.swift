import FoundationEssentials
import Glibc
import VikClient

/// What `vikdb undo` prints.
final class UndoOutput {
    private struct KeyLine: Encodable {
        let key: Data
        let action: String
    }

    private struct Summary: Encodable {
        let since: UInt64
        let index: UInt64
        let skipped: Int
        let written: Int
        let conflicts: Int
        let record: String?
    }

    private let selection: HistoryFlags
    /// The flags with which another command reaches the same cluster.
    private let connection: String
    /// Whether the user has seen a command that needs the record.
    private(set) var hasNamedRecord: Bool

    init(_ selection: HistoryFlags, _ cluster: ClusterFlags, _ db: VikClient, hasNamedRecord: Bool) {
        self.selection = selection
        self.hasNamedRecord = hasNamedRecord
        // Also if they come from the environment, which may have been set for this command alone.
        let isDefault = cluster.endpoints == nil && getenv("VIKDB_ENDPOINTS") == nil
        let endpoints = isDefault ? nil : db.endpoints.map(\.description).joined(separator: ",")
        let flags = [
            ("endpoints", endpoints), ("token-file", cluster.tokenFile), ("tls-ca-file", cluster.tlsCAFile),
            ("tls-cert-file", cluster.tlsCertFile), ("tls-key-file", cluster.tlsKeyFile),
        ]
        connection = flags.compactMap { name, value in value.map { " -\(name) \($0.shellQuoted)" } }.joined()
    }

    static func keys(_ count: Int) -> String { count == 1 ? "1 key" : "\(count) keys" }

    // MARK: Commands

    func command(_ flag: String, _ record: UndoRecord) -> String {
        "vikdb undo \(flag) \(record.path.shellQuoted)" + connection
    }

    /// The command that returns the selected keys to a version.
    func command(since version: UInt64) throws(CommandFailure) -> String {
        "vikdb undo \(try selection.shellArguments()) -since \(version)" + connection
    }

    /// Says how to go on after an interruption, unless the user knows.
    func nameRecord(_ record: UndoRecord) throws(CommandFailure) {
        guard !hasNamedRecord else { return }
        hasNamedRecord = true
        try say([
            "This takes several transactions. If it is interrupted, within \(UndoDirectory.retentionDays) days",
            "  finish it with: \(command("-resume", record))", "  or take it back with: \(command("-revert", record))",
        ])
        StandardError.drain()
    }

    // MARK: Lines

    /// Text for people, which goes to standard error if the output is JSON.
    func say(_ lines: [String]) throws(CommandFailure) {
        StandardError.writeProgress("")
        guard selection.output == .json else { return try StandardOutput.write(lines: lines) }
        for line in lines { StandardError.write(line: line) }
    }

    /// - Parameter asText: whether people see these keys too.
    func report(_ actions: [(key: VikBytes, name: String)], asText: Bool) throws {
        guard !actions.isEmpty, asText || selection.output == .json else { return }
        StandardError.writeProgress("")
        try StandardOutput.write(
            lines: actions.map { key, name in
                selection.output == .json
                    ? try KeyLine(key: key.data, action: name).jsonLine() : "\(name) \(selection.text(of: key))"
            })
    }

    func summarize(_ plan: UndoPlan, _ record: UndoRecord?) throws {
        guard selection.output == .json else { return }
        let written = record?.journal.writtenCount ?? 0
        let summary = Summary(
            since: plan.since, index: plan.index, skipped: plan.counts[.skip, default: 0], written: written,
            conflicts: record?.journal.conflictCount ?? 0, record: written > 0 ? record?.path : nil)
        try StandardOutput.write(line: summary.jsonLine())
    }

    func show(_ plan: UndoPlan, under heading: [String]) throws(CommandFailure) {
        var lines = heading
        for action in UndoAction.allCases {
            guard let count = plan.counts[action], let examples = plan.examples[action] else { continue }
            let title =
                switch action {
                case .restore: "restore \(Self.keys(count)), deleted since"
                case .revert: "revert \(Self.keys(count)), overwritten since"
                case .delete: "delete \(Self.keys(count)), created since"
                case .skip: "skip \(Self.keys(count)) with a lease or a time to live, then or now"
                }
            lines.append("  " + Terminal.bold(title))
            lines += examples.map { "    " + $0 }
            if count > examples.count {
                lines.append("    and \(count - examples.count) more; -dry-run lists them all")
            }
        }
        try say(lines)
    }

    func list(_ changes: [LatestChanges.Change], under heading: String) throws(CommandFailure) {
        guard !changes.isEmpty else { return }
        var lines = ["\(heading) Each command takes back that change and all later ones:"]
        for change in changes {
            let first = change.undoable[0].after
            let verb = first.value == nil ? "deleted" : "put"
            let others = change.undoable.count > 1 ? " and \(Self.keys(change.undoable.count - 1)) more" : ""
            lines.append("  \(first.origin): \(verb) \(selection.text(of: first.key))\(others)")
            lines.append("    " + (try command(since: change.version - 1)))
        }
        try say(lines)
    }
}
