import FoundationEssentials

/// What `vikdb sync` prints. It never gets a value, because the logs of pipelines are kept.
final class SyncOutput {
    private struct KeyLine: Encodable {
        let key: Data
        let action: String
    }

    private struct Summary: Encodable {
        let since: UInt64?
        let versions: String?
        let written: Int
        let conflicts: Int
    }

    private static let maxNamedKeys: Int = 5

    private let prefix: Data
    private let encoding: KeyEncoding
    private let isJSON: Bool
    /// The flags with which another command reaches the same cluster.
    private let connection: String
    /// Those of its own transactions.
    private var versions: [UInt64] = []
    private(set) var writtenCount: Int = 0
    private(set) var conflictCount: Int = 0

    init(prefix: Data, encoding: KeyEncoding, isJSON: Bool, connection: String) {
        self.prefix = prefix
        self.encoding = encoding
        self.isJSON = isJSON
        self.connection = connection
    }

    private func undoCommand(for versions: [UInt64]) -> String {
        let keys: String = HistoryFlags.shellArguments(for: prefix, after: "-prefix ")
        return "vikdb undo \(keys) -versions \(VersionList(versions))" + connection
    }

    func list(_ changes: [SyncChange]) throws {
        try StandardOutput.write(lines: changes.map { try line($0.action.rawValue, $0) })
    }

    func report(_ changes: [SyncChange], writtenAt version: UInt64) throws {
        versions.append(version)
        writtenCount += changes.count
        try list(changes)
    }

    func report(conflicts: [SyncChange]) throws {
        conflictCount += conflicts.count
        if isJSON { return try StandardOutput.write(lines: conflicts.map { try line("conflict", $0) }) }
        for change in conflicts {
            StandardError.write(line: "vikdb sync: left alone \(encoding.text(of: prefix + change.name))")
        }
    }

    func report(skipped names: [[UInt8]]) {
        guard !names.isEmpty else { return }
        let maxNamed: Int = 10
        let sorted = names.sorted { $0.lexicographicallyPrecedes($1) }
        let list: String = sorted.prefix(maxNamed).map { KeyEncoding.text.text(of: Data($0)) }.joined(separator: ", ")
        let rest: String = names.count > maxNamed ? " and \(names.count - maxNamed) more" : ""
        StandardError.write(line: "vikdb sync: skipped names that begin with a dot: \(list)\(rest)")
    }

    /// Such files are stored as they are, but one of them makes the whole folder unreadable as JSON.
    func warnOfInvalidUTF8(in files: [[UInt8]]) {
        guard !files.isEmpty else { return }
        var keys = files.prefix(Self.maxNamedKeys).map { encoding.text(of: prefix + $0) }
        if files.count > keys.count { keys.append("and \(files.count - keys.count) more") }
        StandardError.warn(
            "sync",
            "not UTF-8: \(keys.joined(separator: ", ")). With such a name or value, reading \(encoding.text(of: prefix)) "
                + "as a folder under /raw/ fails with 409 for everyone. Convert text to UTF-8, and keep binary files "
                + "under another prefix. If you move or rename a file, sync with -delete, or its old key stays")
    }

    /// A run that is killed prints no last line, and the next run's would not cover its writes.
    func explainInterruption() {
        StandardError.write(
            line: "vikdb sync: one part is written; to take it back: \(undoCommand(for: versions.suffix(1)))")
        StandardError.drain()
    }

    /// If the response to a write is lost, its version is unknown, and so is the undo that would cover it.
    func explainUnknownOutcome() {
        let keys = HistoryFlags.shellArguments(for: prefix, after: "-prefix ")
        StandardError.write(
            line: "vikdb sync: no undo that it prints covers the write whose outcome is unknown. If that was applied, "
                + "add its version to -versions; this shows it: vikdb history \(keys)\(connection)")
    }

    /// Prints the last line, also after an error.
    func summarize() throws {
        if isJSON {
            let summary = Summary(
                since: versions.first.map { $0 - 1 }, versions: versions.isEmpty ? nil : "\(VersionList(versions))",
                written: writtenCount, conflicts: conflictCount)
            try StandardOutput.write(line: summary.jsonLine())
        }
        guard !versions.isEmpty else { return }
        let advice = "To take this back: \(undoCommand(for: versions))"
        if isJSON { StandardError.write(line: advice) } else { try StandardOutput.write(line: advice) }
    }

    private func line(_ action: String, _ change: SyncChange) throws -> String {
        let key = prefix + change.name
        return isJSON ? try KeyLine(key: key, action: action).jsonLine() : "\(action)\t\(encoding.text(of: key))"
    }
}
