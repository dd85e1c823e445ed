import ArgumentParser
import VikCommandLine
import VikStorage
import VikWire

/// How long a node keeps earlier versions and changes.
struct RetentionFlags: ParsableArguments {
    @Option(
        name: .both("history"),
        help: .value(
            "time",
            "How long earlier versions are kept; 0 keeps none. Overwritten and deleted values stay on disk "
                + "for this time, so that they can be read and restored. A bare number is in hours. From 0 to 365d.",
            default: "24h"),
        transform: FlagValues.duration(.zero ... .seconds(365 * 86_400), bareUnit: "h"))
    var history: Duration = HistoryOptions().maxAge

    @Option(
        size: "history-max", in: 1 << 20...4 << 30,
        help: "Disk space for earlier versions. When it is full, the oldest are dropped, even if -history would "
            + "keep them.")
    var historyMax = Int(HistoryOptions().maxBytes)

    @Option(
        name: .both("watch-history"),
        help: .value(
            "time",
            "How long changes are kept for watchers; 0 keeps none. A watcher that resumes within this time "
                + "misses nothing. The changes may take a quarter of -log-retention-max, and none are kept while "
                + "the disk is nearly full. An access token without the right history can read no further back. "
                + "A bare number is in minutes. From 0 to 1d.", default: "10m"),
        transform: FlagValues.duration(.zero ... .seconds(86_400), bareUnit: "m"))
    var watchHistory: Duration = .seconds(600)
}
