import ArgumentParser
import FoundationEssentials
import Glibc
import VikClient
import VikCommandLine

/// `vikdb sync`: makes the keys of a prefix match the files of a directory, or a JSON object.
struct SyncCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "sync", abstract: "Stores a directory or a JSON object as keys, in one transaction.",
        discussion: """
              vikdb sync ./config config/ -delete
              vikdb sync config.json config/ -delete

            Each file becomes the key of the prefix and its relative path. Names that begin with a dot are skipped, \
            and a symbolic link must lead to a regular file inside the directory. Only differences are written. The \
            command prints each changed key, never a value, and then the vikdb undo that takes it back. It needs the \
            rights read and write, and the undo also needs history.

            A single file holds a JSON object from whole keys to strings, as vikdb scan -object prints it. If it has \
            any other value, a repeated key or a key outside the prefix, nothing is written.

            It warns if a file's name or content is not UTF-8, because reading the whole folder with GET /raw/PREFIX \
            then fails.

            A transaction holds 1000 changed keys and 8 MiB, unless the nodes are older or allow less. If someone else \
            changes one of these keys meanwhile, nothing is written and the exit status is 2. It is also 2 if \
            the prefix does not match the source afterwards, as when two deployments overlap.

            Nothing is written either if a file cannot be read, and the exit status is then 74. It is 5, again with \
            nothing written, if there are no files, if a file or the transaction is too large, if a file's key has a \
            lease or a time to live, or if -delete would remove the keys of an empty directory.
            """)

    @Argument(
        help: "A directory, a JSON file, or \"-\" for JSON on standard input.", completion: .file(),
        transform: FlagValues.directory)
    var source: String

    @Argument(help: "The prefix of the keys, which must end with a slash.")
    var prefix: String

    @Flag(
        name: .both("delete"),
        help: ArgumentHelp(
            "Also delete keys that the source lacks. Keys with a lease or a time to live are kept, and for a directory "
                + "also those with a leading dot."))
    var deletes: Bool = false

    @Flag(
        name: .both("dry-run"),
        help: "Only list the changes, and exit with 2 if there are any. Needs only the right to read.")
    var isDryRun: Bool = false

    @Flag(name: .both("trim"), help: "Drop one final LF or CRLF from each file that is UTF-8 text.")
    var trims: Bool = false

    @Flag(
        name: .both("partial"),
        help: "Allow several transactions, and leave alone keys that change meanwhile. If interrupted, run it again.")
    var isPartial: Bool = false

    @OptionGroup var format: JSONFlags
    @OptionGroup var keys: KeyFlags
    @OptionGroup var cluster: ClusterFlags

    func run(_ db: VikClient) async throws {
        let prefix = try keys.keyEncoding.bytes(of: prefix)
        guard prefix.last == SyncPlanner.separator else {
            throw CommandFailure(
                "the prefix must end with a slash, as in config/, or it would include keys with similar names",
                status: EX_USAGE)
        }
        let source: any SyncSource = try openSource(for: prefix)
        let listing: SyncListing = try source.list(prefixBytes: prefix.count)
        let planner = SyncPlanner(prefix: prefix, listing, deletes: deletes, keepsHiddenKeys: !source.hasHiddenNames)
        let plan = try await plan(with: planner, from: source, to: prefix, db)
        let output = SyncOutput(
            prefix: prefix, encoding: keys.keyEncoding, isJSON: format.isJSON, connection: cluster.shellArguments(db))
        output.report(skipped: listing.hidden)
        let written = plan.filter { $0.action != .delete }.map(\.name)
        output.warnOfInvalidUTF8(in: try written.filter { try !source.isUTF8($0) })
        let writer = SyncWriter(db: db, source: source, prefix: prefix, output: output)
        do {
            if !plan.isEmpty {
                try await carryOut(plan, writer)
                // No condition covers the keys that were left as they are, or those that did not exist.
                guard try await self.plan(with: planner, from: source, to: prefix, db).isEmpty else {
                    throw CommandFailure(
                        "the changes are written, but another client has changed the prefix meanwhile, so it does not "
                            + "match the source; run the command again", status: ClusterStatus.conditionFailed)
                }
            }
        } catch {
            if CommandFailure(error).status == ClusterStatus.unknown { output.explainUnknownOutcome() }
            try? output.summarize()
            throw error
        }
        try output.summarize()
    }

    private func openSource(for prefix: Data) throws(CommandFailure) -> any SyncSource {
        var status = stat()
        let isObject: Bool = source == "-" || (stat(source, &status) == 0 && status.st_mode & S_IFMT != S_IFDIR)
        guard isObject else { return try SyncDirectory(source, trims: trims) }
        guard !trims else { throw CommandFailure("-trim applies only to a directory", status: EX_USAGE) }
        return try SyncObject(source, prefix: prefix)
    }

    private func plan(
        with planner: SyncPlanner, from source: any SyncSource, to prefix: Data, _ db: VikClient
    ) async throws -> [SyncChange] {
        var planner = planner
        var count = 0
        for try await page in db.scan(prefix: prefix).snapshot().pages {
            for entry in page { try planner.compare(entry, value: source.value) }
            count += page.count
            StandardError.writeProgress("vikdb sync: compared \(UndoOutput.keys(count))")
        }
        return planner.plan()
    }

    private func carryOut(_ plan: [SyncChange], _ writer: SyncWriter) async throws {
        if isDryRun {
            try writer.output.list(plan)
            if !isPartial { try writer.warnIfTooLarge(plan) }
            throw CommandFailure("", status: ClusterStatus.conditionFailed)
        }
        if isPartial { try await writer.writeInParts(plan) } else { try await writer.writeAtomically(plan) }
    }
}
