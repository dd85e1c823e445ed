import ArgumentParser
import NIOCore
import VikClient
import VikClientCommands
import VikCommandLine

/// `vikdb import`: loads keys and values into a running cluster.
struct ImportCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "import",
        abstract: "Loads keys and values into a running cluster.",
        discussion: """
            Each line is {"key":"<base64>","value":"<base64>"}, as printed by vikdb export and vikdb scan -output \
            json:

              vikdb scan -prefix users/ -output json | vikdb import - -endpoints http://other:8080

            The output of consul kv export, and of etcdctl get -w json, is read as it is.

            Existing keys are overwritten, so an interrupted import can be run again. If an endpoint fails, the import \
            continues with the next one. Keys reported as imported are on disk on a majority of the nodes.

            A key with a time to live keeps its remaining time. Keys attached to a lease, such as locks, are skipped.
            """)

    @Argument(
        help: ArgumentHelp("The file to import, or \"-\" for standard input.", valueName: "file"), completion: .file(),
        transform: FlagValues.file)
    var file: String

    @OptionGroup var cluster: ClusterFlags

    @Option(
        number: "max-batch-pairs", in: 1...1_000, valueName: "pairs",
        help: "Keys per batch. Must not exceed the node's -max-batch-pairs.")
    var maxBatchPairs: Int = 1_000

    /// Counts of the keys in the batches that have been written.
    private struct Totals {
        var imported: Int = 0
        /// Keys that were not imported, because they are attached to a lease.
        var skipped: Int = 0
        var withConsulFlags: Int = 0
        var withoutValue: Int = 0

        mutating func add(_ batch: PairBatch) {
            imported += batch.count
            skipped += batch.leftOut
            withConsulFlags += batch.flagged
            withoutValue += batch.valueless
        }
    }

    func run(_ db: VikClient) async throws {
        let input = try ClusterStatus.local { () throws(CommandFailure) in try InputStream(file) }
        var reader = try ImportReader(input)
        var totals = Totals()
        var batch = PairBatch()
        var hasMore = true
        while hasMore {
            do throws(CommandFailure) {
                hasMore = try reader.addNext(to: &batch)
            } catch {
                throw CommandFailure("\(error.sentence). \(totals.imported) keys were imported before this error")
            }
            let isFull = !batch.hasRoom || batch.count >= maxBatchPairs
            let isEmpty = batch.count == 0 && batch.leftOut == 0
            guard isFull || !hasMore, !isEmpty else { continue }
            for (path, body) in batch.requests { try await write(body, to: path, db, after: totals.imported) }
            totals.add(batch)
            batch = PairBatch()
            StandardError.writeProgress("vikdb import: \(totals.imported) keys")
        }
        try report(totals)
        if reader.isPartial {
            throw CommandFailure(
                "the input has \"more\":true, so it lacks some of etcd's keys: export them without --limit")
        }
    }

    private func report(_ totals: Totals) throws(CommandFailure) {
        let skipped = totals.skipped == 0 ? "" : "; skipped \(totals.skipped) attached to a lease"
        try StandardOutput.write(line: "imported \(totals.imported) keys" + skipped)
        if totals.withConsulFlags > 0 {
            StandardError.warn("import", "the Consul flags of \(totals.withConsulFlags) keys were not kept")
        }
        if totals.imported > 0, totals.withoutValue == totals.imported {
            StandardError.warn(
                "import", "no key had a value, so all are now empty; was the export made with --keys-only?")
        }
    }

    /// - Parameter imported: the number of keys in earlier batches, for the error message.
    private func write(_ body: ByteBuffer, to path: String, _ db: VikClient, after imported: Int) async throws {
        var request = APIRequest(.post, path, body: body)
        // Writing a batch twice is harmless.
        request.mayRepeat = true
        do {
            try await db.send(request)
        } catch {
            let failure = CommandFailure(error)
            throw CommandFailure(
                "\(failure.sentence). \(imported) keys were imported before this error; the import can be run again",
                status: failure.status)
        }
    }
}
