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

    /// The command that takes back what these versions did to the selected keys.
    func command(for versions: VersionList) throws(CommandFailure) -> String {
        let keys: String = selection.prefix == "" ? "-all" : try selection.shellArguments()
        return "vikdb undo \(keys) -versions \(versions)" + connection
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
        guard isJSON else { return try StandardOutput.write(lines: lines) }
        for line in lines { StandardError.write(line: line) }
    }

    /// Prints what happens to each of some keys.
    ///
    /// - Parameter asText: whether text output lists these keys too. JSON output always does.
    func report(_ actions: [(key: VikBytes, name: String)], asText: Bool) throws {
        guard !actions.isEmpty, asText || isJSON else { return }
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
            since: plan.since, index: plan.index, skipped: plan.skipCount, written: written,
            conflicts: plan.changedCount + (record?.journal.conflictCount ?? 0),
            record: written > 0 ? record?.path : nil)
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
                case .revert: "revert \(Self.keys(count)), overwritten or given a time to live since"
                case .delete: "delete \(Self.keys(count)), created since"
                case .claimed:
                    "leave \(Self.keys(count)), permanent then, but perhaps a lock or session now. If not, run its command"
                case .changed: "leave \(Self.keys(count)), changed again by a later write"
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

    /// The command that gives a claimed key the permanent value that it had at a version.
    func command(restoring current: VikClient.Revision, to version: UInt64) -> String {
        let key = HistoryFlags.shellArguments(for: current.key.data)
        // Through a file, because with a pipe a failed get would store an empty value.
        let get = "vikdb get \(key) -at \(version) -output raw" + connection
        let put = "vikdb put \(key) -if-version \(current.version)" + connection
        return #"f=$(mktemp) && \#(get) >"$f" && \#(put) -file "$f" && rm "$f""#
    }

    /// - Parameter writes: the last of each key, the most telling first.
    func list(passedOver writes: [(key: VikBytes, version: UInt64)]) throws(CommandFailure) {
        guard !writes.isEmpty else { return }
        let heading =
            "Passed over later changes to \(Self.keys(writes.count)), which involve a lease or a time to live, or left "
            + "no difference. To see them: vikdb history \(try selection.shellArguments())" + connection
        let named = writes.prefix(UndoPlan.examplesPerAction).map { "  \(selection.text(of: $0))  (version \($1))" }
        try say([Terminal.bold(heading)] + named)
    }

    /// Prints changes, each with the command that takes it back.
    func list(_ changes: [LatestChanges.Change], under heading: String) throws(CommandFailure) {
        guard !changes.isEmpty else { return }
        var lines = ["\(heading) Each command takes back only its own change:"]
        for change in changes {
            let first = change.firstWrite
            let verb = first.value == nil ? "deleted" : first.isTouch ? "set a TTL on" : "put"
            let otherCount = change.undoable.count - 1
            let others = otherCount > 0 ? " and \(Self.keys(otherCount)) more" : ""
            lines.append("  \(first.origin): \(verb) \(selection.text(of: first.key))\(others)")
            lines.append("    " + (try command(for: VersionList([change.version]))))
        }
        try say(lines)
    }
}
