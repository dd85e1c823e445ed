import ArgumentParser
import VikCommandLine
import VikNode
import VikStorage
import VikWire

/// Where and how a node stores its log and tables.
struct StorageFlags: ParsableArguments {
    @Option(
        name: .both("wal-path"),
        help: .value(
            "directory",
            "Log directory. A -data-dir on the command line overrides this setting in the environment or in "
                + "-config, and one in the environment overrides it in -config. But if this directory or -sstable-dir "
                + "already has data, the node keeps using it. If -data-dir has data too, the node does not start.",
            default: "DATA-DIR/wal"),
        completion: .directory, transform: FlagValues.directory)
    var walPath: String?

    @Option(
        name: .both("sstable-dir"),
        help: .value(
            "directory",
            "Table directory. -data-dir overrides it under the same rules as -wal-path.",
            default: "DATA-DIR/sstables"),
        completion: .directory, transform: FlagValues.directory)
    var sstableDir: String?

    @Option(
        size: "memtable-max-size", in: EngineOptions.minMemtableBytes...Memtable.maxCapacity,
        help: "Memtable size. Writes are buffered in memory up to this size, then flushed to a table.")
    var memtableMaxSize: Int = EngineOptions().memtableMaxBytes

    @Option(
        name: .both("sstable-compression"),
        help: .value(
            "none|zlib",
            "Compression of new tables: none or zlib. Existing tables stay readable, and merges rewrite them.",
            default: "none"),
        transform: FlagValues.compression)
    var sstableCompression: BlockCompression = .none

    @Option(
        size: "block-cache-size", in: 0...1 << 40,
        help: "Memory for recently read keys and values.")
    var blockCacheSize: Int = EngineOptions().blockCacheBytes

    @Option(
        size: "index-cache-size", in: 0...1 << 40,
        help: "Memory for the tables' filters and indexes. What does not fit is read in small parts.")
    var indexCacheSize: Int = EngineOptions().indexCacheBytes

    @Option(
        name: .both("merge-threads"),
        help: .value(
            "count",
            "Threads that share a large merge. By default there is one for every two cores, up to four. From "
                + "1 to \(EngineOptions.maxMergeThreads).", default: "automatic"),
        transform: ThreadCount.parser(max: EngineOptions.maxMergeThreads))
    var mergeThreads: ThreadCount?

    @Option(
        size: "log-segment-size", in: 4_096...1 << 30,
        help: "Log segment size.")
    var logSegmentSize: Int = LogOptions().segmentBytes

    @Option(
        number: "log-tail-entries", in: 0...1 << 40, valueName: "entries",
        help: "Log entries kept for slow followers. This many recent entries are kept even after they are flushed "
            + "to tables.")
    var logTailEntries = Int(NodeOptions().logTailEntries)

    @Option(
        size: "log-tail-bytes", in: 0...1 << 40,
        help: "Size limit for -log-tail-entries. The log discards only whole segments.")
    var logTailBytes = Int(NodeOptions().logTailBytes)

    @Option(
        size: "log-retention-max", in: 0...1 << 50,
        help: "Maximum log bytes kept for responsive followers and archivers. If a follower needs another snapshot "
            + "because the log moved on during the last one, the limit doubles.")
    var logRetentionMax = Int(NodeOptions().logRetentionMaxBytes)

    @Option(
        size: "snapshot-rate", in: 0...1 << 40,
        help: "Maximum snapshot bytes sent per second, before compression; 0 means no limit. If a follower needs "
            + "another snapshot because the log moved on during the last one, the rate doubles.")
    var snapshotRate: Int = 64 << 20

    @Option(
        name: .both("check-every"),
        help: .value(
            "time",
            "Time between integrity checks, which vikdb verify runs at once; 0 for none. The leader's setting "
                + "applies to the whole cluster. A bare number is in hours. From 0 to 365d.", default: "24h"),
        transform: FlagValues.duration(.zero ... .seconds(365 * 86_400), bareUnit: "h"))
    var checkEvery: Duration = NodeOptions().checkInterval
}
