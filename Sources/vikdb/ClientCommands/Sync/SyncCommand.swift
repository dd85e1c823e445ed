import ArgumentParser
import FoundationEssentials
import Glibc
import VikClient
import VikCommandLine

/// `vikdb sync`: makes the keys of a prefix match the files of a directory.
struct SyncCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "sync", abstract: "Stores the files of a directory as keys, in one transaction.",
        discussion: """
              vikdb sync ./config config/ -delete

            Each file becomes the key of the prefix and its relative path. Names that begin with a dot are skipped, \
            and a symbolic link must lead to a regular file inside the directory. Only differences are written. The \
            command prints each changed key, never a value, and then the vikdb undo that takes it back. It needs the \
            rights read and write, and the undo also needs history.

            It warns if a file's name or content is not UTF-8, because reading the whole folder with GET /raw/PREFIX \
            then fails.

            A transaction holds 1000 changed keys and 8 MiB, unless the nodes are older or allow less. If someone else \
            changes one of these keys meanwhile, nothing is written and the exit status is 2. It is also 2 if \
            the prefix does not match the directory afterwards, as when two deployments overlap.

            Nothing is written either if a file cannot be read, and the exit status is then 74. It is 5, again with \
            nothing written, if there are no files, if a file or the transaction is too large, or if a file's key has \
            a lease or a time to live.
            """)

    @Argument(help: "The directory to read.", completion: .directory, transform: FlagValues.directory)
    var directory: String

    @Argument(help: "The prefix of the keys, which must end with a slash.")
    var prefix: String

    @Flag(
        name: .both("delete"),
        help: "Also delete keys that have no file. Keys with a lease, a time to live or a leading dot are kept.")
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
        let directory = try SyncDirectory(directory, trims: trims)
        let (files, hidden) = try directory.files(prefixBytes: prefix.count)
        let planner = SyncPlanner(prefix: prefix, files: files, deletes: deletes)
        let plan = try await plan(with: planner, from: directory, to: prefix, db)
        let output = SyncOutput(
            prefix: prefix, encoding: keys.keyEncoding, isJSON: format.isJSON, connection: cluster.shellArguments(db))
        output.report(skipped: hidden)
        let written = plan.filter { $0.action != .delete }.map(\.name)
        output.warnOfInvalidUTF8(in: try written.filter { try !directory.isUTF8($0) })
        let writer = SyncWriter(db: db, directory: directory, prefix: prefix, output: output)
        do {
            if !plan.isEmpty {
                try await carryOut(plan, writer)
                // No condition covers the keys that were left as they are, or those that did not exist.
                guard try await self.plan(with: planner, from: directory, to: prefix, db).isEmpty else {
                    throw CommandFailure(
                        "the changes are written, but another client has changed the prefix meanwhile, so it does not "
                            + "match the directory; run the command again", status: ClusterStatus.conditionFailed)
                }
            }
        } catch {
            if CommandFailure(error).status == ClusterStatus.unknown { output.explainUnknownOutcome() }
            try? output.summarize()
            throw error
        }
        try output.summarize()
    }

    private func plan(
        with planner: SyncPlanner, from directory: SyncDirectory, to prefix: Data, _ db: VikClient
    ) async throws -> [SyncChange] {
        var planner = planner
        var count = 0
        for try await page in db.scan(prefix: prefix).snapshot().pages {
            for entry in page { try planner.compare(entry, value: directory.value) }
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
