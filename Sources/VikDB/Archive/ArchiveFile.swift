import VikWire

/// A file of an archive. Its name says what it holds, so that a listing is enough to plan a restore. The format is in
/// `docs/storage-format.md`.
package struct ArchiveFile: Hashable, Sendable {
    package enum Content: Hashable, Sendable {
        /// A backup that has nothing written after this second.
        case backup(UnixTime)
        /// An ``/VikWire/EntryRun``, with the lowest and highest of its time labels.
        case entries(ClosedRange<UnixTime>?)
    }

    /// Ends the name of a file until it is complete.
    package static let partialSuffix: String = ".partial"

    package let cluster: ClusterID
    package let content: Content
    /// The state that the file continues; for a backup, its own.
    package let previous: LogIndex
    /// The state that it leads to.
    package let last: LogPlace
    /// Keeps two archivers, or two attempts of one, from writing the same name.
    private let nonce: UInt32

    package init(backupOf cluster: ClusterID, at last: LogPlace, time: UnixTime, nonce: UInt32) {
        (self.cluster, content, previous, self.last, self.nonce) = (cluster, .backup(time), last.index, last, nonce)
    }

    package init(_ run: EntryRun, nonce: UInt32) {
        let labels = run.entries.compactMap(\.timeLabel)
        (cluster, previous, last, self.nonce) = (run.clusterID, run.previous.index, run.last, nonce)
        content = .entries(labels.min().flatMap { first in labels.max().map { first...$0 } })
    }

    /// Nil unless `path` is the ``path`` of a file.
    package init?(path: some StringProtocol) {
        let parts = path.utf8.split { "/-.".utf8.contains($0) }.map { String(decoding: $0, as: UTF8.self) }
        guard parts.count >= 6, let cluster = ClusterID(parts[0]), let nonce = UInt32(parts[parts.count - 2], radix: 16)
        else { return nil }
        let numbers = parts.dropFirst().dropLast(2).compactMap { UInt64($0) }
        guard numbers.allSatisfy({ $0 <= WireLimits.maxIndex.rawValue }) else { return nil }
        let (indexes, times) = (numbers.map(LogIndex.init(rawValue:)), numbers.map(UnixTime.init(seconds:)))
        (self.cluster, self.nonce) = (cluster, nonce)
        if numbers.count == 3, times[2] <= .latest {
            (content, previous) = (.backup(times[2]), indexes[0])
            last = LogPlace(term: Term(rawValue: numbers[1]), index: indexes[0])
        } else if numbers.count == 5, 1...max(numbers[1], 1) ~= numbers[0], times[3] <= times[4], times[4] <= .latest {
            (content, previous) = (.entries(numbers[4] == 0 ? nil : times[3]...times[4]), indexes[0] - 1)
            last = LogPlace(term: Term(rawValue: numbers[2]), index: indexes[1])
        } else {
            return nil
        }
        guard self.path == path else { return nil }
    }

    /// Relative to the archive. Indexes have a fixed width, so that names sort by them.
    package var path: String {
        func padded(_ index: LogIndex) -> String { String(index.rawValue, width: 16) }
        let (end, random) = ("\(padded(last.index))-\(last.term)", String(nonce, radix: 16, width: 8))
        switch content {
        case .backup(let time): return "\(cluster)/\(end)-\(time)-\(random).vik"
        case .entries(let labels):
            let times = labels.map { "\($0.lowerBound)-\($0.upperBound)" } ?? "0-0"
            return "\(cluster)/\(padded(previous + 1))-\(end)-\(times)-\(random).entries"
        }
    }

    package var backupTime: UnixTime? { if case .backup(let time) = content { time } else { nil } }
    var labels: ClosedRange<UnixTime>? { if case .entries(let labels) = content { labels } else { nil } }
}
