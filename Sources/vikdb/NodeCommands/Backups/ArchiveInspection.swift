import VikClientCommands
import VikGateway
import VikPlatform
import VikStoreTools
import VikWire

/// `vikdb backup -list` and `-verify` for an archive.
struct ArchiveInspection {
    private let location: ArchiveLocation
    private let catalogs: [ArchiveCatalog]

    init(_ location: ArchiveLocation, _ origin: OriginFlag) throws(CommandFailure) {
        self.location = location
        catalogs = try origin.matches(in: try location.catalogs())
            .sorted { $0.periods.last?.lastTime ?? .latest < $1.periods.last?.lastTime ?? .latest }
    }

    func list(as format: HistoryFlags.Format) throws(CommandFailure) {
        for catalog in catalogs {
            for line in format == .text ? Self.text(of: catalog) : Self.json(of: catalog) {
                try StandardOutput.write(line: line)
            }
        }
    }

    private static func text(of catalog: ArchiveCatalog) -> [String] {
        var lines = ["cluster \(catalog.cluster)"]
        for (position, period) in catalog.periods.enumerated() {
            if position > 0 { lines.append(gap(catalog.periods[position - 1].last.index + 1, period.first - 1)) }
            let times =
                period.firstTime <= period.lastTime
                ? "\(WallClock.text(of: period.firstTime)) to \(WallClock.text(of: period.lastTime))"
                : "as of \(WallClock.text(of: period.firstTime))"
            let backups = period.backups.count == 1 ? "1 full backup" : "\(period.backups.count) full backups"
            lines.append("  restorable: versions \(period.first) to \(period.last.index), \(times), \(backups)")
        }
        let end = catalog.periods.last?.last.index
        if catalog.lastIndex > end ?? 0 {
            let start = end.map { $0 + 1 } ?? catalog.files[0].previous + 1
            lines.append(gap(start, catalog.lastIndex) + ", until the next full backup")
        }
        return lines
    }

    private static func gap(_ first: LogIndex, _ last: LogIndex) -> String {
        "  gap: " + (first > last ? "entry \(first) is missing" : "versions \(first) to \(last) cannot be restored")
    }

    private static func json(of catalog: ArchiveCatalog) -> [String] {
        catalog.periods.map { period in
            JSONWriter.text { json in
                json.field("cluster", "\(catalog.cluster)")
                json.field("first", period.first)
                json.field("last", period.last.index)
                if period.firstTime <= period.lastTime {
                    json.field("first_time", WallClock.text(of: period.firstTime))
                    json.field("last_time", WallClock.text(of: period.lastTime))
                }
                json.field("full_backups", period.backups.count)
            }
        }
    }

    func verify() throws(CommandFailure) {
        var problems = 0
        for catalog in catalogs {
            let verdict: ArchiveReader.Verdict
            do throws(ArchiveError) {
                verdict = try location.reader(of: catalog, for: "backup").verify()
            } catch {
                throw CommandFailure("\(error)")
            }
            StandardError.clearProgress()
            let hadNothingToCompare = verdict.matchedBackups == 0 && verdict.problems.isEmpty
            let summary =
                "  files read: \(catalog.files.count); "
                + "full backups that match the replay before them: \(verdict.matchedBackups)"
                + (hadNothingToCompare ? " (no restorable period has a second one to compare)" : "")
            for line in Self.text(of: catalog) + [summary] + verdict.problems.map({ "  problem: \($0)" }) {
                try StandardOutput.write(line: line)
            }
            problems += verdict.problems.count
        }
        guard problems == 0 else {
            throw CommandFailure("the archive has \(problems) problem\(problems == 1 ? "" : "s")")
        }
        guard catalogs.allSatisfy({ $0.periods.count == 1 }) else {
            throw CommandFailure("all files are intact, but there are gaps, from an outage or deleted files", status: 3)
        }
    }
}
