import ArgumentParser
import FoundationEssentials
import Glibc
import VikClient
import VikDB

/// `vikdb delete`: deletes a key, or all keys with a prefix.
struct DeleteCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Deletes a key, or all keys with a prefix.",
        discussion: """
            Deleting a key that does not exist succeeds, unless -if-exists is given.

            With -prefix, the command prints the number of keys deleted. It deletes 1,000 keys at a time, so other \
            clients may see the prefix partly deleted.
            """)

    @Argument(help: "The key to delete.")
    var key: String?

    @Option(name: .both("prefix"), help: .value("text", "Delete all keys with this prefix."))
    var prefix: String?

    @OptionGroup var condition: ConditionFlags
    @OptionGroup var repetition: RepetitionFlags
    @OptionGroup var keys: KeyFlags
    @OptionGroup var cluster: ClusterFlags

    func validate() throws {
        guard (key == nil) != (prefix == nil) else { throw ValidationError("expected either a key or -prefix") }
        if prefix != nil, repetition.idempotencyKey != nil {
            throw ValidationError("-idempotency-key needs a single key: deleting a prefix is already safe to retry")
        }
        if prefix != nil, !condition.preconditions.isEmpty { throw ValidationError("a condition needs a single key") }
    }

    func run(_ db: VikClient) async throws {
        guard let prefix else {
            try await repetition.apply(to: db).delete(keys.key(key ?? ""), if: condition.preconditions.first)
            return
        }
        let bytes = try keys.keyEncoding.bytes(of: prefix)
        guard !bytes.isEmpty else {
            throw CommandFailure("an empty -prefix would delete every key", status: EX_USAGE)
        }
        let count = try await db.delete(prefix: bytes) { StandardError.writeProgress("vikdb delete: \($0) keys") }
        StandardError.writeProgress("")
        try StandardOutput.write(line: "\(count)")
    }
}
