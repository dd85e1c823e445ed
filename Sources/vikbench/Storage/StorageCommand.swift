import ArgumentParser
import VikCommandLine
import VikDB
import VikWire

/// `vikbench storage`: parses the flags, runs the workloads and prints their figures.
struct StorageCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "vikbench storage",
        abstract: "Measures the log and the engine alone, with the workloads of RocksDB's db_bench.",
        discussion: """
            Workloads: \(StorageWorkload.allCases.map(\.rawValue).joined(separator: ", ")). They run in order on one \
            store, except that each fill workload starts with an empty one. Workloads, keys and values are defined as \
            in db_bench. Only fillsync waits for the disk, and it uses a thousandth of the keys.

            Each put is logged and applied on the calling thread; concurrent writers share records and syncs. Flushes \
            and merges run on one background thread, and finish unmeasured between workloads.

            The first line of each result has db_bench's format. The other figures, by JSON name:

              latency_us           time between the ends of consecutive operations
              held_back_seconds    time that writers waited for flushes and merges
              write_amplification  bytes written to files / bytes put or deleted
              space_amplification  bytes on disk / bytes of live keys and values
              peak_memory_bytes    peak resident memory over all workloads

            Bytes on disk include log segments at their preallocated size of 64 MiB.
            """, version: Main.version)

    @Argument(help: ArgumentHelp("Workloads to run, in this order.", valueName: "workload,…"))
    var workloads: String
    @Option(help: ArgumentHelp("Number of keys, and of operations per thread.", valueName: "count"))
    var num = 1_000_000
    @Option(help: ArgumentHelp("Reads per thread (default: --num).", valueName: "count"))
    var reads: Int?
    @Option(help: ArgumentHelp("Writes per thread (default: --num).", valueName: "count"))
    var writes: Int?
    @Option(help: .value("size", "Key size.", default: "16"), transform: FlagValues.size(keySizes))
    var keySize = 16
    @Option(
        help: .value("size", "Value size.", default: "256"), transform: FlagValues.size(0...WireLimits.maxValueBytes))
    var valueSize = 256
    @Option(help: ArgumentHelp("Threads that run the workload.", valueName: "count"))
    var threads = 1
    @Option(help: ArgumentHelp("Keys that seekrandom reads after each seek.", valueName: "count"))
    var seekNexts = 100
    @Option(help: size("Size of the block cache.", \.blockCacheBytes), transform: FlagValues.size(cacheSizes))
    var cacheSize = EngineOptions().blockCacheBytes
    @Option(help: size("Memory for filters and indexes.", \.indexCacheBytes), transform: FlagValues.size(cacheSizes))
    var indexCacheSize: Int = EngineOptions().indexCacheBytes
    @Option(
        help: size("Size of a memtable.", \.memtableMaxBytes),
        transform: FlagValues.size(EngineOptions.minMemtableBytes...Memtable.maxCapacity))
    var memtableSize = EngineOptions().memtableMaxBytes
    @Option(help: ArgumentHelp("Threads that share a large merge.", valueName: "count"))
    var mergeThreads: Int = EngineOptions().mergeThreads
    @Option(help: ArgumentHelp("Table compression.", valueName: "none|zlib"))
    var compression = "\(EngineOptions().compression)"
    @Flag(
        inversion: .prefixedNo,
        help: "Measure the latency of each operation, which costs a clock reading per operation.")
    var histogram = true
    @Option(help: ArgumentHelp("Seed for keys and values (default: random, printed).", valueName: "number"))
    var seed: UInt64?
    @Option(help: ArgumentHelp("Where to put the temporary store (default: $TMPDIR or /tmp).", valueName: "dir"))
    var dir: String?
    @Option(
        help: ArgumentHelp("Keep the store in this directory, and reuse one that is already there.", valueName: "dir"))
    var db: String?
    @Option(help: ArgumentHelp("Also write the figures to this file as JSON; - is standard output.", valueName: "file"))
    var json: String?

    /// The keys of readmissing have one more byte.
    private static let keySizes: ClosedRange<Int> = StoragePlan.minimumKeyBytes...WireLimits.maxKeyBytes - 1
    private static let cacheSizes: ClosedRange<Int> = 0...1 << 50

    private static func size(_ text: String, _ option: KeyPath<EngineOptions, Int>) -> ArgumentHelp {
        .value("size", text, default: FlagValues.text(ofSize: EngineOptions()[keyPath: option]))
    }

    func run() throws {
        let plan = try plan()
        let output = try json.map { path in try OutputFile("--json", path: path) }
        let text = OutputFile.forText(beside: [output])
        try text.write(setting(plan) + "\n")
        let figures = try measure(plan, text)
        let memory = PeakMemory.bytes
        try text.write("memory of the process, at most: \(grouped(memory >> 20)) MiB\n")
        try output?.write(
            json: Document(settings: Document.Settings(plan), workloads: figures, peakMemoryBytes: memory))
    }

    private func measure(_ plan: StoragePlan, _ text: OutputFile) throws -> [StorageFigures] {
        defer { ProgressLine.clear() }
        let scratch = db == nil ? try ScratchDirectory(parent: dir) : nil
        defer { scratch?.remove() }
        var all: [StorageFigures] = []
        var benchmark = try StorageBenchmark(plan, in: db ?? scratch!.path)
        try benchmark.run { figures in
            try text.write(figures.text)
            all.append(figures)
        }
        return all
    }

    private func setting(_ plan: StoragePlan) -> String {
        let threads = plan.threads == 1 ? "1 thread" : "\(plan.threads) threads"
        return "log and engine: \(grouped(plan.keys)) keys of \(plan.keyBytes) B, values of \(plan.valueBytes) B, "
            + "\(threads), cache of \(grouped(plan.engine.blockCacheBytes)) B, "
            + "memtables of \(grouped(plan.engine.memtableMaxBytes)) B, compression \(plan.engine.compression), "
            + "seed \(plan.seed)"
    }

    private func plan() throws -> StoragePlan {
        try check("--num", num, 1...StoragePlan.maximumKeys)
        try check("--reads", reads ?? num, 1...StoragePlan.maximumKeys)
        try check("--writes", writes ?? num, 1...StoragePlan.maximumKeys)
        try check("--threads", threads, 1...StoragePlan.maximumThreads)
        try check("--seek-nexts", seekNexts, 0...StoragePlan.maximumKeys)
        try check("--merge-threads", mergeThreads, 1...EngineOptions.maxMergeThreads)
        if db != nil, dir != nil { throw ValidationError("--dir is for a temporary store: it has no effect with --db") }
        var engine = EngineOptions()
        engine.blockCacheBytes = cacheSize
        engine.indexCacheBytes = indexCacheSize
        engine.memtableMaxBytes = memtableSize
        engine.mergeThreads = mergeThreads
        engine.compression = try blockCompression()
        return StoragePlan(
            workloads: try workloads.split(separator: ",", omittingEmptySubsequences: false).map(workload),
            keys: num, keyBytes: keySize, valueBytes: valueSize, threads: threads, reads: reads ?? num,
            writes: writes ?? num, seekNexts: seekNexts, engine: engine, hasLatencies: histogram,
            seed: seed ?? UInt64(UInt32.random(in: 1 ... .max)))
    }

    private func blockCompression() throws -> BlockCompression {
        if let found = BlockCompression.allCases.first(where: { "\($0)" == compression }) { return found }
        let known = BlockCompression.allCases.map { "\($0)" }.joined(separator: " or ")
        throw ValidationError("--compression is \"\(compression)\", expected \(known)")
    }

    private func workload(_ name: Substring) throws -> StorageWorkload {
        if let workload = StorageWorkload(rawValue: String(name)) { return workload }
        let known = StorageWorkload.allCases.map(\.rawValue).joined(separator: ", ")
        throw ValidationError("unknown workload \"\(name)\", expected one of \(known)")
    }
}

/// The JSON report.
private struct Document: Encodable {
    struct Settings: Encodable {
        var num: Int
        var reads: Int
        var writes: Int
        var keySize: Int
        var valueSize: Int
        var threads: Int
        var seekNexts: Int
        var cacheSize: Int
        var memtableSize: Int
        var compression: String
        var seed: UInt64

        enum CodingKeys: String, CodingKey {
            case num, reads, writes, threads, compression, seed
            case keySize = "key_size"
            case valueSize = "value_size"
            case seekNexts = "seek_nexts"
            case cacheSize = "cache_size"
            case memtableSize = "memtable_size"
        }

        init(_ plan: StoragePlan) {
            num = plan.keys
            reads = plan.reads
            writes = plan.writes
            keySize = plan.keyBytes
            valueSize = plan.valueBytes
            threads = plan.threads
            seekNexts = plan.seekNexts
            cacheSize = plan.engine.blockCacheBytes
            memtableSize = plan.engine.memtableMaxBytes
            compression = "\(plan.engine.compression)"
            seed = plan.seed
        }
    }

    enum CodingKeys: String, CodingKey {
        case settings, workloads
        case peakMemoryBytes = "peak_memory_bytes"
    }

    let settings: Settings
    let workloads: [StorageFigures]
    let peakMemoryBytes: Int
}
