import ArgumentParser
import VikClient
import VikClientCommands
import VikCommandLine
import VikPlatform
import VikStoreTools
import VikWire

/// The flags of `vikdb backup -follow`.
struct FollowFlags: ParsableArguments {
    private static let day: Duration = .seconds(86_400)

    @Flag(name: .both("follow"), help: "Keep an archive up to date until stopped.")
    var isOn: Bool = false

    @Option(
        name: .both("interval"),
        help: .value("time", "How long -follow collects writes for one file. From 1s to 1h.", default: "10s"),
        transform: FlagValues.duration(.seconds(1) ... .seconds(3_600)))
    private var interval: Duration?

    @Option(
        name: .both("full-every"),
        help: .value(
            "time", "Time between the full backups of -follow. From 1s to 365d.",
            default: "24h"),
        transform: FlagValues.duration(.seconds(1)...day * 365))
    private var fullEvery: Duration?

    @Option(
        name: .both("keep"),
        help: .value(
            "time", "How far back -follow keeps every state restorable. The archive records it. From 1s to 36500d.",
            default: "as recorded, or else 14d"),
        transform: FollowFlags.retention)
    private var keep: Duration?

    /// Requires a unit. Whoever writes `-keep 14` means 14 days or 14 backups, but a bare number would be seconds.
    @Sendable private static func retention(_ text: String) throws -> Duration {
        guard text.last?.isLetter == true else { throw ValidationError("expected a time with a unit, such as 14d") }
        return try FlagValues.duration(.seconds(1)...day * 36_500)(text)
    }

    func validate() throws {
        let hasSchedule = interval != nil || fullEvery != nil || keep != nil
        if hasSchedule, !isOn {
            throw ValidationError("-interval, -full-every and -keep are for -follow")
        }
        if let keep, keep < options.backupInterval {
            throw ValidationError("-keep is shorter than -full-every; note that the unit m means minutes")
        }
    }

    var options: ArchiveOptions {
        var options = ArchiveOptions()
        if let interval { options.interval = interval }
        if let fullEvery { options.backupInterval = fullEvery }
        options.retention = keep
        return options
    }
}

/// Chooses among the clusters in an archive.
struct OriginFlag: ParsableArguments {
    @Option(
        name: .both("from"),
        help: .value("id", "Which cluster to use, if the archive has several. The start of its id is enough."))
    var prefix: String?

    /// - Throws: unless at least one cluster matches.
    func matches(in catalogs: [ArchiveCatalog]) throws(CommandFailure) -> [ArchiveCatalog] {
        let start = prefix?.lowercased() ?? ""
        let matches = catalogs.filter { $0.cluster.description.hasPrefix(start) }
        guard !matches.isEmpty else {
            throw CommandFailure("-from matches none of the archive's clusters: \(Self.text(of: catalogs))", status: 2)
        }
        return matches
    }

    func onlyMatch(in catalogs: [ArchiveCatalog]) throws(CommandFailure) -> ArchiveCatalog {
        let matches = try matches(in: catalogs)
        guard matches.count == 1 else {
            throw CommandFailure(
                "the archive has several clusters; choose one with -from: \(Self.text(of: matches))", status: 2)
        }
        return matches[0]
    }

    private static func text(of catalogs: [ArchiveCatalog]) -> String {
        catalogs.map { catalog in
            guard let first = catalog.periods.first, let last = catalog.periods.last else {
                return "\(catalog.cluster) (no full backup)"
            }
            let times = [first.earliestBackupTime, last.lastTime].map(WallClock.text)
            return "\(catalog.cluster) (\(times[0]) to \(times[1]))"
        }.joined(separator: ", ")
    }
}

/// Chooses a state in an archive.
struct PointFlags: ParsableArguments {
    @Option(
        name: .both("at"), help: .point("The state to read from an archive, by default the newest."),
        transform: PointFlags.point)
    private var point: HistoryPoint?

    @OptionGroup private var origin: OriginFlag

    @Sendable private static func point(_ text: String) throws -> HistoryPoint {
        let point = try FlagValues.point(text)
        if case .version(let index) = point { return .index(LogIndex(rawValue: index)) }
        return HistoryPoint(time: point.parameter.utf8) ?? .time(UnixTime(seconds: 0))
    }

    /// Rebuilds that state if `path` is an archive.
    ///
    /// - Returns: nil for a file; otherwise also the readers of its cluster and of those that may have been restored
    ///   from it, and the highest index in the archive.
    func state(in path: String, for command: String) throws(CommandFailure) -> (
        state: ReplayedState, reader: ArchiveReader, successors: [ArchiveReader], lastIndex: LogIndex
    )? {
        guard ArchiveLocation.isArchive(path) else {
            guard point == nil, origin.prefix == nil else {
                throw CommandFailure("-at and -from are for archives, but \(path) is not a directory", status: 2)
            }
            return nil
        }
        let location = try ArchiveLocation(path)
        let catalogs = try location.catalogs()
        let chosen: ArchiveCatalog = try origin.onlyMatch(in: catalogs)
        var reader = location.reader(of: chosen, for: command)
        // A restored or recovered cluster begins beyond every version of its origin.
        let successors: [ArchiveReader] = catalogs.filter { $0.files.allSatisfy { $0.last.index > chosen.lastIndex } }
            .sorted { $0.lastIndex < $1.lastIndex }.map { location.reader(of: $0, for: command) }
        do throws(ArchiveError) {
            let state: ReplayedState = try reader.state(at: point)
            return (state, reader, successors, catalogs.map(\.lastIndex).max() ?? 0)
        } catch {
            throw CommandFailure("\(error)")
        }
    }
}
