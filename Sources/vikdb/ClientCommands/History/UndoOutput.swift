import FoundationEssentials
import VikClient
import VikPlatform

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

    /// How many keys that were passed over are listed.
    static let maxPassedOver: Int = 10

    private let selection: HistoryFlags
    /// The flags with which another command reaches the same cluster.
    private let connection: String
    /// Whether the user has seen a command that needs the record.
    private(set) var hasNamedRecord: Bool

    init(_ selection: HistoryFlags, _ cluster: ClusterFlags, _ db: VikClient, hasNamedRecord: Bool) {
        self.selection = selection
        self.hasNamedRecord = hasNamedRecord
        connection = cluster.shellArguments(db)
    }

    private var isJSON: Bool { selection.output == .json }

    static func keys(_ count: Int) -> String { count == 1 ? "1 key" : "\(count) keys" }

    // MARK: Commands

    /// The command that resumes or reverts a record.
    func command(_ flag: String, _ record: UndoRecord) -> String {
        "vikdb undo \(flag) \(record.path.shellQuoted)" + connection
    }

    /// The command that returns the selected keys to a version.
    func command(since version: UInt64) throws(CommandFailure) -> String {
        "vikdb undo \(try selection.shellArguments()) -since \(version)" + connection
    }

    /// Says how to go on after an interruption, unless the user has already seen the path of the record.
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

    /// Prints text for people. If the output is JSON, the text goes to standard error.
    func say(_ lines: [String]) throws(CommandFailure) {
        StandardError.writeProgress("")
        guard isJSON else { return try StandardOutput.write(lines: lines) }
        for line in lines { StandardError.write(line: line) }
    }

    /// Prints what happens to each of some keys.
    ///
    /// - Parameter asText: whether text output lists these keys too. JSON output always does.
    func report(_ actions: [(key: VikBytes, name: String)], asText: Bool) throws {
        guard !actions.isEmpty, asText || isJSON else { return }
        StandardError.writeProgress("")
        let lines: [String] = try actions.map { key, name in
            if isJSON { return try KeyLine(key: key.data, action: name).jsonLine() }
            return "\(name) \(selection.text(of: key))"
        }
        try StandardOutput.write(lines: lines)
    }

    /// Prints the last line of JSON output.
    ///
    /// - Parameter record: nil if the plan was not carried out.
    func summarize(_ plan: UndoPlan, _ record: UndoRecord?) throws {
        guard isJSON else { return }
        let written = record?.journal.writtenCount ?? 0
        let summary = Summary(
            since: plan.since, index: plan.index, skipped: plan.counts[.skip, default: 0], written: written,
            conflicts: record?.journal.conflictCount ?? 0, record: written > 0 ? record?.path : nil)
        try StandardOutput.write(line: summary.jsonLine())
    }

    /// Prints the number of keys for each action of a plan, with examples.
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

    /// Prints keys that an undo leaves alone, each with the command that restores it.
    func list(passedOver losses: [LostValue]) throws(CommandFailure) {
        guard let earliest = losses.map(\.intactAt).min() else { return }
        var lines = ["These permanent keys got a lease or a time to live. Each command restores one:"]
        for loss in losses.prefix(Self.maxPassedOver) {
            let fate =
                switch loss.fate {
                case .gone: "is gone"
                case .replaced: "has another value"
                case .expiring: "will expire; if it is a lock or session now, this ends that"
                }
            lines.append("  \(selection.text(of: loss.key)) was permanent at version \(loss.intactAt), and \(fate)")
            lines.append("    " + command(restoring: loss))
        }
        if losses.count > Self.maxPassedOver {
            lines.append(
                "  and more. Once they are gone, this takes back all since then: " + (try command(since: earliest)))
        }
        try say(lines)
    }

    private func command(restoring loss: LostValue) -> String {
        let key = HistoryFlags.shellArguments(for: loss.key.data)
        guard case .expiring(let version) = loss.fate else {
            return "vikdb undo \(key) -since \(loss.intactAt)" + connection
        }
        // Through a file, because with a pipe a failed get would store an empty value.
        let get = "vikdb get \(key) -at \(loss.intactAt) -output raw" + connection
        let put = "vikdb put \(key) -if-version \(version)" + connection
        return #"f=$(mktemp) && \#(get) >"$f" && \#(put) -file "$f" && rm "$f""#
    }

    /// Says that the changes up to `version` were passed over, and how to see what the last of them has replaced.
    func notePassedOver(through version: UInt64) throws(CommandFailure) {
        try say([
            "Passed over the changes up to version \(version), which involve a lease or a time to live, or changed no "
                + "value. To see the last: vikdb diff \(try selection.shellArguments()) -since \(version - 1)"
                + connection
        ])
    }

    /// Prints changes, each with the command that returns to the version before it.
    func list(_ changes: [LatestChanges.Change], under heading: String) throws(CommandFailure) {
        guard !changes.isEmpty else { return }
        var lines = ["\(heading) Each command takes back that change and all later ones:"]
        for change in changes {
            let first = change.firstWrite
            let verb = first.value == nil ? "deleted" : "put"
            let otherCount = change.undoable.count - 1
            let others = otherCount > 0 ? " and \(Self.keys(otherCount)) more" : ""
            lines.append("  \(first.origin): \(verb) \(selection.text(of: first.key))\(others)")
            lines.append("    " + (try command(since: change.version - 1)))
        }
        try say(lines)
    }
}
