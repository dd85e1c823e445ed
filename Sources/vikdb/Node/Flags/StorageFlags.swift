import ArgumentParser
import VikDB
import VikWire

/// Where and how a node stores its log and tables.
struct StorageFlags: ParsableArguments {
    @OptionGroup var directories: DataDirectoryFlags

    @Option(
        name: .both("memtable-max-size"),
        help: .value(
            "size",
            "Memtable size. Writes are buffered in memory up to this size, then flushed to a table. "
                + "At least 64KiB.", default: FlagValues.text(ofSize: EngineOptions().memtableMaxBytes)),
        transform: FlagValues.size(EngineOptions.minMemtableBytes...Memtable.maxCapacity))
    var memtableMaxSize = EngineOptions().memtableMaxBytes

    @Option(
        name: .both("sstable-compression"),
        help: .value(
            "none|zlib",
            "Compression of new tables: none or zlib. Existing tables stay readable, and merges rewrite them.",
            default: "none"),
        transform: FlagValues.compression)
    var sstableCompression = BlockCompression.none

    @Option(
        name: .both("block-cache-size"),
        help: .value(
            "size", "Memory for recently read keys and values.",
            default: FlagValues.text(ofSize: EngineOptions().blockCacheBytes)),
        transform: FlagValues.size(0...1 << 40))
    var blockCacheSize = EngineOptions().blockCacheBytes

    @Option(
        name: .both("index-cache-size"),
        help: .value(
            "size", "Memory for the tables' filters and indexes. What does not fit is read in small parts.",
            default: FlagValues.text(ofSize: EngineOptions().indexCacheBytes)),
        transform: FlagValues.size(0...1 << 40))
    var indexCacheSize: Int = EngineOptions().indexCacheBytes

    @Option(
        name: .both("merge-threads"),
        help: .value(
            "count",
            "Threads that share a large merge. At most \(EngineOptions.maxMergeThreads). By default there is "
                + "one for every two cores, up to four.", default: "automatic"),
        transform: ThreadCount.parser(max: EngineOptions.maxMergeThreads))
    var mergeThreads: ThreadCount?

    @Option(
        name: .both("log-segment-size"),
        help: .value("size", "Log segment size.", default: FlagValues.text(ofSize: LogOptions().segmentBytes)),
        transform: FlagValues.size(4_096...1 << 30))
    var logSegmentSize = LogOptions().segmentBytes

    @Option(
        name: .both("log-tail-entries"),
        help: .value(
            "entries",
            "Log entries kept for slow followers. This many recent entries are kept even after they are "
                + "flushed to tables.", default: "\(NodeOptions().logTailEntries)"),
        transform: FlagValues.number(0...1 << 40))
    var logTailEntries = Int(NodeOptions().logTailEntries)

    @Option(
        name: .both("log-tail-bytes"),
        help: .value(
            "size", "Size limit for -log-tail-entries. The log discards only whole segments.",
            default: FlagValues.text(ofSize: NodeOptions().logTailBytes)),
        transform: FlagValues.size(0...1 << 40))
    var logTailBytes = Int(NodeOptions().logTailBytes)

    @Option(
        name: .both("watch-history"),
        help: .value(
            "time",
            "History kept for watchers. A bare number is in minutes. A watcher that resumes within this time misses "
                + "nothing. The history is limited to a quarter of -log-retention-max, and none is kept while the disk "
                + "is nearly full. At most 1d; 0 disables it.", default: "10m"),
        transform: FlagValues.duration(0...86_400_000, bareUnit: "m"))
    var watchHistory: UInt64 = 600_000

    @Option(
        name: .both("history"),
        help: .value(
            "time",
            "How long earlier versions are kept. Overwritten and deleted values stay on disk for this time, so that "
                + "they can be read and restored. A bare number is in hours. At most 365d; 0 keeps none.",
            default: "24h"),
        transform: FlagValues.duration(0...365 * 86_400_000, bareUnit: "h"))
    var history: UInt64 = HistoryOptions().seconds * 1_000

    @Option(
        name: .both("history-max"),
        help: .value(
            "size",
            "Disk space for earlier versions. Beyond it the oldest are dropped, whatever -history says. At most 4GiB.",
            default: FlagValues.text(ofSize: HistoryOptions().maxBytes)),
        transform: FlagValues.size(1 << 20...4 << 30))
    var historyMax = Int(HistoryOptions().maxBytes)

    @Option(
        name: .both("log-retention-max"),
        help: .value(
            "size",
            "Maximum log bytes kept for responsive followers and archivers. Doubles with each consecutive snapshot "
                + "that the log outruns.", default: FlagValues.text(ofSize: NodeOptions().logRetentionMaxBytes)),
        transform: FlagValues.size(0...1 << 50))
    var logRetentionMax = Int(NodeOptions().logRetentionMaxBytes)

    @Option(
        name: .both("snapshot-rate"),
        help: .value(
            "size",
            "Maximum snapshot bytes sent per second. Measured before compression. Doubles with each "
                + "consecutive snapshot that the log outruns; 0 means no limit.", default: "64MiB"),
        transform: FlagValues.size(0...1 << 40))
    var snapshotRate = 64 << 20
}
