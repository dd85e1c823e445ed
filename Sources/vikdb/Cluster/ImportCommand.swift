import ArgumentParser
import NIOCore
import VikClient
import VikDB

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
        name: .both("max-batch-pairs"),
        help: .value(
            "pairs", "Keys per batch. Must not exceed the node's -max-batch-pairs.", default: "1000"),
        transform: FlagValues.number(1...1_000))
    var maxBatchPairs = 1_000

    func run(_ db: VikClient) async throws {
        let input = try ClusterStatus.local { () throws(CommandFailure) in try InputStream(file) }
        var (imported, leftOut, flagged, valueless) = (0, 0, 0, 0)
        var batch = PairBatch()
        func send() async throws {
            guard batch.count + batch.leftOut > 0 else { return }
            for (path, body) in batch.requests { try await write(body, to: path, db, after: imported) }
            imported += batch.count
            leftOut += batch.leftOut
            flagged += batch.flagged
            valueless += batch.valueless
            batch = PairBatch()
            StandardError.writeProgress("vikdb import: \(imported) keys")
        }
        var reader = try ImportReader(input)
        while true {
            do throws(CommandFailure) {
                guard try reader.addNext(to: &batch) else { break }
            } catch {
                throw CommandFailure("\(error.sentence). \(imported) keys were imported before this error")
            }
            if !batch.hasRoom || batch.count >= maxBatchPairs { try await send() }
        }
        try await send()
        StandardError.writeProgress("")
        let others = leftOut == 0 ? "" : "; skipped \(leftOut) attached to a lease"
        try StandardOutput.write(line: "imported \(imported) keys" + others)
        if flagged > 0 { StandardError.warn("import", "the Consul flags of \(flagged) keys were not kept") }
        if imported > 0, valueless == imported {
            StandardError.warn(
                "import", "no key had a value, so all are now empty; was the export made with --keys-only?")
        }
        if reader.isPartial {
            throw CommandFailure(
                "the input has \"more\":true, so it lacks some of etcd's keys: export them without --limit")
        }
    }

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
