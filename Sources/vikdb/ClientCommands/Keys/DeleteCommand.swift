import ArgumentParser
import FoundationEssentials
import Glibc
import VikClient
import VikCommandLine

/// `vikdb delete`: deletes a key, or all keys with a prefix.
struct DeleteCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Deletes a key, or all keys with a prefix.",
        discussion: """
            Deleting a key that does not exist succeeds, unless -if-exists is given.

            With -prefix, the command prints the number of keys deleted. It deletes 1,000 keys at a time, so other \
            clients may see the prefix partly deleted. vikdb undo takes a deletion back.
            """)

    @Argument(help: "The key to delete.")
    var key: String?

    @Option(name: .both("prefix"), help: .value("text", "Delete all keys with this prefix."))
    var prefix: String?

    @Flag(name: .both("dry-run"), help: "For -prefix: count the keys and show the first ten, but delete nothing.")
    var isDryRun = false

    @OptionGroup var condition: ConditionFlags
    @OptionGroup var repetition: RepetitionFlags
    @OptionGroup var keys: KeyFlags
    @OptionGroup var cluster: ClusterFlags

    private static let previewKeys = 10

    func validate() throws {
        guard (key == nil) != (prefix == nil) else { throw ValidationError("expected either a key or -prefix") }
        if prefix != nil, repetition.idempotencyKey != nil {
            throw ValidationError("-idempotency-key needs a single key: deleting a prefix is already safe to retry")
        }
        if isDryRun, prefix == nil { throw ValidationError("-dry-run needs -prefix") }
        if prefix != nil, !condition.preconditions.isEmpty { throw ValidationError("a condition needs a single key") }
    }

    func run(_ db: VikClient) async throws {
        guard let prefix else {
            let key: Data = try keys.key(key ?? "")
            FolderHint.warn(about: key, as: "delete")
            try await repetition.apply(to: db).delete(key, if: condition.preconditions.first)
            return
        }
        let bytes = try keys.keyEncoding.bytes(of: prefix)
        guard !bytes.isEmpty else {
            throw CommandFailure("an empty -prefix would delete every key", status: EX_USAGE)
        }
        if let warning = await HistoryCapacity.warning(beforeDeleting: bytes, db) {
            StandardError.warn("delete", warning)
        }
        if isDryRun { return try await preview(db.scan(prefix: bytes)) }
        let count = try await db.delete(prefix: bytes) { StandardError.writeProgress("vikdb delete: \($0) keys") }
        try StandardOutput.write(line: "\(count)")
    }

    /// Standard output is as for a real run, so that a script can use either.
    private func preview(_ scan: VikClient.Scan) async throws {
        let count = try await scan.count()
        for try await entry in scan.keysOnly().pageSize(Self.previewKeys).prefix(Self.previewKeys) {
            StandardError.write(line: "would delete \(keys.keyEncoding.text(of: entry.key.data))")
        }
        let rest = count > Self.previewKeys ? "and \(count - Self.previewKeys) more; " : ""
        StandardError.write(line: rest + "this is a dry run, so nothing was deleted")
        StandardError.drain()
        try StandardOutput.write(line: "\(count)")
    }
}
