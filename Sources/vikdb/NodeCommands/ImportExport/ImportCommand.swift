import ArgumentParser
import FoundationEssentials
import VikClient
import VikClientCommands
import VikCommandLine
import VikWire

/// `vikdb import`: loads keys and values into a running cluster.
struct ImportCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "import",
        abstract: "Loads keys and values into a running cluster.",
        discussion: """
            Each line is {"key":"<base64>","value":"<base64>"}, as printed by vikdb export and vikdb scan -output \
            json:

              vikdb scan -prefix users/ -output json | vikdb import - -endpoints http://other:8080

            It also reads the output of vikdb scan -object, consul kv export and etcdctl get -w json.

            Existing keys are overwritten, so an interrupted import can be run again. If an endpoint fails, the import \
            continues with the next one. Keys reported as imported are on disk on a majority of the nodes.

            A key with a time to live keeps its remaining time. Keys that have expired are skipped, and so are keys \
            attached to a lease and Consul's locks.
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

    /// An input is taken for an export of keys only once this many keys have no value.
    private static let maxKeysBeforeValue: Int = 100_000

    /// Counts of the keys in the batches that have been written.
    private struct Totals {
        var imported: Int = 0
        var leased: Int = 0
        var consulLocks: Int = 0
        var expired: Int = 0
        var withConsulFlags: Int = 0

        var records: Int { imported + leased + consulLocks + expired }

        mutating func add(_ batch: PairBatch) {
            imported += batch.count
            leased += batch.leftOut
            consulLocks += batch.consulLocks
            expired += batch.expired
            withConsulFlags += batch.flagged
        }
    }

    func run(_ db: VikClient) async throws {
        let input = try ClusterStatus.local { () throws(CommandFailure) in try InputStream(file) }
        var reader = try ImportReader(input)
        try await Self.requireNoExpiry(of: reader.folderKeys, in: db)
        var totals = Totals()
        var batch = PairBatch()
        // Nothing is written before the input has shown a value.
        var unwritten: [PairBatch] = []
        var unwrittenKeys: Int = 0
        var hasMore = true
        while hasMore {
            do throws(CommandFailure) {
                hasMore = try reader.addNext(to: &batch)
            } catch {
                throw CommandFailure("\(error.sentence). \(totals.imported) keys were imported before this error")
            }
            let isFull = !batch.hasRoom || batch.count >= maxBatchPairs
            guard isFull || !hasMore else { continue }
            unwrittenKeys += batch.count
            unwritten.append(batch.take())
            if !batch.hasSeenValue, unwrittenKeys > 0 {
                guard hasMore, unwrittenKeys < Self.maxKeysBeforeValue else { throw Self.keysOnly }
                continue
            }
            for batch in exchange(&unwritten, with: []) {
                for request in batch.requests { try await write(request, db, after: totals.imported) }
                totals.add(batch)
            }
            unwrittenKeys = 0
            StandardError.writeProgress("vikdb import: \(totals.imported) keys")
        }
        guard totals.records > 0 || reader.mayBeEmpty else {
            throw CommandFailure("the input has no keys; did its export fail, or select nothing?")
        }
        try report(totals)
        if reader.isPartial {
            throw CommandFailure(
                "the input has \"more\":true, so it lacks some of etcd's keys: export them without --limit")
        }
    }

    /// `GET /raw/PREFIX/` includes locks and registrations, which importing it would make permanent.
    private static func requireNoExpiry(of keys: [[UInt8]], in db: VikClient) async throws {
        let folders: [ArraySlice<UInt8>: [[UInt8]]] = Dictionary(grouping: keys) { key in
            key.prefix { $0 != UInt8(ascii: "/") }
        }
        for keys in folders.values {
            let sorted: [[UInt8]] = keys.sorted { $0.lexicographicallyPrecedes($1) }
            let wanted: Set<Data> = Set(keys.map { Data($0) })
            let scan: VikClient.Scan = db.scan(from: sorted[0], to: sorted[sorted.count - 1] + [0])
            for try await entry in scan.keysOnly().latestPages() where wanted.contains(entry.key.data) {
                guard entry.lease != nil || entry.expiresIn != nil else { continue }
                throw CommandFailure(
                    "the key \(KeyEncoding.text.text(of: entry.key.data)) has a lease or a time to live, so nothing "
                        + "was imported; leave it out, as vikdb scan -object does")
            }
        }
    }

    private static let keysOnly = CommandFailure(
        "the keys have no values, so nothing was imported: export them without --keys-only. If the values are really "
            + #"empty, pass the input through jq '.kvs[].value //= ""'"#)

    private func report(_ totals: Totals) throws(CommandFailure) {
        let reasons: [(count: Int, text: String)] = [
            (totals.leased, "attached to a lease"), (totals.consulLocks, "that are Consul's locks"),
            (totals.expired, "that have expired"),
        ]
        let skipped: String = reasons.filter { $0.count > 0 }.map { "; skipped \($0.count) \($0.text)" }.joined()
        try StandardOutput.write(line: "imported \(totals.imported) keys" + skipped)
        if totals.withConsulFlags > 0 {
            StandardError.warn("import", "the Consul flags of \(totals.withConsulFlags) keys were not kept")
        }
    }

    /// - Parameter imported: the number of keys in earlier batches, for the error message.
    private func write(_ part: PairBatch.Request, _ db: VikClient, after imported: Int) async throws {
        var request = APIRequest(.post, part.path, body: part.body)
        // Writing a batch twice is harmless.
        request.mayRepeat = true
        do {
            try await db.send(request)
        } catch {
            let failure = CommandFailure(error)
            let key: String =
                part.key(namedIn: failure.sentence).map { " (key \(KeyEncoding.text.text(of: Data($0))))" } ?? ""
            throw CommandFailure(
                "\(failure.sentence)\(key). \(imported) keys were imported before this error; the import can be run again",
                status: failure.status)
        }
    }
}
