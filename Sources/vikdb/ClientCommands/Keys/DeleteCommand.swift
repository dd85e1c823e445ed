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

            Keys with a lease are locks or registrations that are in use, so -prefix leaves them and names them. To \
            find them, it needs the right read.
            """)

    @Argument(help: "The key to delete.")
    var key: String?

    @Option(name: .both("prefix"), help: .value("text", "Delete all keys with this prefix."))
    var prefix: String?

    @Flag(name: .both("dry-run"), help: "For -prefix: count the keys and show the first ten, but delete nothing.")
    var isDryRun = false

    @Flag(name: .both("include-leased"), help: "For -prefix: also delete keys with a lease, and so break locks.")
    var includesLeased: Bool = false

    @OptionGroup var condition: ConditionFlags
    @OptionGroup var repetition: RepetitionFlags
    @OptionGroup var keys: KeyFlags
    @OptionGroup var cluster: ClusterFlags

    func validate() throws {
        guard (key == nil) != (prefix == nil) else { throw ValidationError("expected either a key or -prefix") }
        if prefix != nil, repetition.idempotencyKey != nil {
            throw ValidationError("-idempotency-key needs a single key: deleting a prefix is already safe to retry")
        }
        if isDryRun, prefix == nil { throw ValidationError("-dry-run needs -prefix") }
        if includesLeased, prefix == nil { throw ValidationError("-include-leased needs -prefix") }
        if prefix != nil, !condition.preconditions.isEmpty { throw ValidationError("a condition needs a single key") }
    }

    func run(_ db: VikClient) async throws {
        guard let prefix else {
            let key: Data = try keys.key(key ?? "")
            FolderHint.warn(about: key, as: "delete")
            try await repetition.apply(to: db, for: "delete").delete(key, if: condition.preconditions.first)
            return
        }
        let bytes = try keys.keyEncoding.bytes(of: prefix)
        guard !bytes.isEmpty else {
            throw CommandFailure("an empty -prefix would delete every key", status: EX_USAGE)
        }
        if let warning = await HistoryCapacity.warning(beforeDeleting: bytes, db) {
            StandardError.warn("delete", warning)
        }
        if includesLeased, !isDryRun {
            let count = try await db.delete(prefix: bytes) { StandardError.writeProgress("vikdb delete: \($0) keys") }
            return try StandardOutput.write(line: "\(count)")
        }
        var deletion = PrefixDeletion(db: db, includesLeased: includesLeased, isDryRun: isDryRun)
        try await deletion.run(prefix: bytes)
        if isDryRun { preview(deletion.deleted) }
        if deletion.leased.count > 0 {
            StandardError.warn(
                "delete",
                "\(isDryRun ? "would leave" : "left") \(UndoOutput.keys(deletion.leased.count)) with a lease, which "
                    + "-include-leased deletes too: \(deletion.leased.names(in: keys.keyEncoding))")
        }
        StandardError.drain()
        try StandardOutput.write(line: "\(deletion.deleted.count)")
    }

    /// Standard output is as for a real run, so that a script can use either.
    private func preview(_ deleted: KeyTally) {
        for key in deleted.first { StandardError.write(line: "would delete \(keys.keyEncoding.text(of: key.data))") }
        let more: Int = deleted.count - deleted.first.count
        StandardError.write(line: (more > 0 ? "and \(more) more; " : "") + "this is a dry run, so nothing was deleted")
    }
}

/// Deletes the keys of a prefix, each on the condition that it has not got a lease since it was listed.
private struct PrefixDeletion {
    let db: VikClient
    let includesLeased: Bool
    let isDryRun: Bool
    var deleted = KeyTally()
    var leased = KeyTally()

    mutating func run(prefix: Data) async throws {
        var steps: [UndoStep] = []
        var pages = db.scan(prefix: prefix).keysOnly().latestPages().pages.makeAsyncIterator()
        while let page = try await Self.next(of: &pages) {
            for entry in page {
                guard entry.lease == nil || includesLeased else {
                    leased.add(entry.key)
                    continue
                }
                steps.append(UndoStep(key: entry.key, value: nil, version: entry.version, replaced: nil))
                // An undo recognizes the parts of one delete by their size.
                if steps.count == LatestChanges.keysPerRangeDelete { try await delete(exchange(&steps, with: [])) }
            }
        }
        try await delete(steps)
    }

    private static func next(of pages: inout VikClient.Scan.Pages.AsyncIterator) async throws -> [VikClient.Entry]? {
        do {
            return try await pages.next()
        } catch let error as VikError where error.code == .forbidden {
            throw CommandFailure(
                "\(error.message), so keys with a lease cannot be left out; grant that right, or add -include-leased",
                status: ClusterStatus.rejected)
        }
    }

    private mutating func delete(_ steps: [UndoStep]) async throws {
        guard !isDryRun, !steps.isEmpty else {
            for step in steps { deleted.add(step.key) }
            return
        }
        let items: [PlanWriter.Item] = steps.enumerated().map {
            PlanWriter.Item(position: $0, step: $1, isUncertain: false)
        }
        var changed: [VikBytes] = []
        try await PlanWriter(db: db).write([items[...]]) { result in
            switch result {
            case .written(let batch, _): for item in batch { deleted.add(item.step.key) }
            case .conflict(let batch): changed += batch.map(\.step.key)
            case .unwritten: break
            }
        }
        for key in changed {
            guard let entry = try await db.get(key) else { continue }
            guard entry.lease == nil else {
                leased.add(key)
                continue
            }
            // A busy key would fail every condition, and nobody can take it as a lock while it exists.
            try await db.delete(key)
            deleted.add(key)
        }
        StandardError.writeProgress("vikdb delete: \(deleted.count) keys")
    }
}
