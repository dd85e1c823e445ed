import ArgumentParser
import FoundationEssentials
import NIOCore
import VikClient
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

            Existing keys are overwritten, so an interrupted import can be run again. But a key that has a lease in \
            the cluster is a lock or a registration, so it is left and named, if the access token may read it. If an \
            endpoint fails, the import continues with the next one. Keys reported as imported are on disk on a \
            majority of the nodes.

            A key with a time to live keeps its remaining time. Keys that have expired are skipped, and so are keys \
            attached to a lease and Consul's locks.
            """)

    @Argument(
        help: ArgumentHelp("The file to import, or \"-\" for standard input.", valueName: "file"), completion: .file(),
        transform: FlagValues.file)
    var file: String

    @OptionGroup var cluster: ClusterFlags

    @Option(
        number: "max-batch-pairs", in: 1...1_000, valueName: "pairs", help: "The most keys in one batch.")
    var maxBatchPairs: Int = 1_000

    /// An input is taken for an export of keys only once this many keys have no value.
    private static let maxKeysBeforeValue: Int = 100_000

    /// Counts of the records that are not imported as they are.
    private struct Totals {
        var records: Int = 0
        var leased: Int = 0
        var consulLocks: Int = 0
        var expired: Int = 0
        var withConsulFlags: Int = 0

        /// - Returns: whether the record is to be written.
        mutating func add(_ record: ImportRecord) -> Bool {
            records += 1
            if record.isConsulLock {
                consulLocks += 1
            } else if record.isLeased {
                leased += 1
            } else if record.ttl == .zero {
                expired += 1
            } else {
                if record.losesFlags { withConsulFlags += 1 }
                return true
            }
            return false
        }
    }

    func run(_ db: VikClient) async throws {
        let input = try ClusterStatus.local { () throws(CommandFailure) in try InputStream(file) }
        var reader = try ImportReader(path: input.path) { () throws(CommandFailure) in
            Array(buffer: try input.next())
        }
        if let folder = reader.folder {
            folder.warnIfFromRawRoute(as: "import")
            try await Self.requireNoTTL(of: folder.pairs.map(\.key), in: db)
        }
        var writer = ImportWriter(db)
        let totals: Totals
        do {
            totals = try await copy(from: &reader, to: &writer)
        } catch {
            let failure = CommandFailure(error)
            throw CommandFailure(
                "\(failure.sentence). \(writer.importedCount) keys were imported before this error; the import can be "
                    + "run again", status: failure.status)
        }
        guard totals.records > 0 || reader.mayBeEmpty else {
            throw CommandFailure("the input has no keys; did its export fail, or select nothing?")
        }
        try report(totals, writer)
        if reader.isPartial {
            throw CommandFailure(
                "the input has \"more\":true, so it lacks some of etcd's keys: export them without --limit")
        }
    }

    private func copy(from reader: inout ImportReader, to writer: inout ImportWriter) async throws -> Totals {
        var totals = Totals()
        var batch = ImportBatch()
        // Nothing is written before the input has shown a value.
        var unwritten: [ImportBatch] = []
        var hasSeenValue: Bool = false
        while let record = try reader.next() {
            hasSeenValue = hasSeenValue || record.showsValue
            guard hasSeenValue || totals.records < Self.maxKeysBeforeValue else { throw Self.keysOnly }
            if totals.add(record) { batch.append(record) }
            guard !batch.hasRoom || batch.records.count >= maxBatchPairs else { continue }
            unwritten.append(exchange(&batch, with: ImportBatch()))
            guard hasSeenValue else { continue }
            for batch in exchange(&unwritten, with: []) { try await writer.write(batch) }
            StandardError.writeProgress("vikdb import: \(writer.importedCount) keys")
        }
        guard hasSeenValue || (unwritten.isEmpty && batch.records.isEmpty) else { throw Self.keysOnly }
        for batch in unwritten + [batch] { try await writer.write(batch) }
        return totals
    }

    /// A folder's object has no TTLs, so importing it would make these keys permanent.
    private static func requireNoTTL(of keys: [[UInt8]], in db: VikClient) async throws {
        let folders: [ArraySlice<UInt8>: [[UInt8]]] = Dictionary(grouping: keys) { key in
            key.prefix { $0 != UInt8(ascii: "/") }
        }
        for keys in folders.values {
            let sorted: [[UInt8]] = keys.sorted { $0.lexicographicallyPrecedes($1) }
            let wanted: Set<Data> = Set(keys.map { Data($0) })
            let scan: VikClient.Scan = db.scan(from: sorted[0], to: sorted[sorted.count - 1] + [0])
            for try await entry in scan.keysOnly().latestPages() where wanted.contains(entry.key.data) {
                guard entry.lease == nil, entry.expiresIn != nil else { continue }
                throw CommandFailure(
                    "the key \(KeyEncoding.text.text(of: entry.key.data)) has a time to live, so nothing was "
                        + "imported; leave it out, as vikdb scan -object does")
            }
        }
    }

    private static let keysOnly = CommandFailure(
        "the keys have no values: export them without --keys-only. If the values are really empty, pass the input "
            + #"through jq '.kvs[].value //= ""'"#)

    private func report(_ totals: Totals, _ writer: ImportWriter) throws(CommandFailure) {
        let reasons: [(count: Int, text: String)] = [
            (totals.leased, "attached to a lease"), (totals.consulLocks, "that are Consul's locks"),
            (totals.expired, "that have expired"),
        ]
        let skipped: String = reasons.filter { $0.count > 0 }.map { "; skipped \($0.count) \($0.text)" }.joined()
        try StandardOutput.write(line: "imported \(writer.importedCount) keys" + skipped)
        if writer.leased.count > 0 {
            let keys: String = UndoOutput.keys(writer.leased.count)
            StandardError.warn("import", "left \(keys) with a lease in the cluster: \(writer.leased.names())")
        }
        if totals.withConsulFlags > 0 {
            StandardError.warn("import", "the Consul flags of \(totals.withConsulFlags) keys were not kept")
        }
    }
}
