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
    /// The folder of a run, such as `2026-03-01`; nil if the file is directly in its cluster's folder. It only keeps
    /// folders small, and says nothing about the entries.
    package let day: String?
    /// Keeps two archivers, or two attempts of one, from writing the same name.
    private let nonce: UInt32

    package init(backupOf cluster: ClusterID, at last: LogPlace, time: UnixTime, nonce: UInt32) {
        self.cluster = cluster
        self.last = last
        self.nonce = nonce
        content = .backup(time)
        previous = last.index
        day = nil
    }

    /// - Parameter day: any time of that day, in UTC.
    package init(_ run: EntryRun, day: UnixTime? = nil, nonce: UInt32) {
        let labels = run.entries.compactMap(\.timeLabel)
        self.nonce = nonce
        self.day = day.map { String(WallClock.text(of: min($0, .latest)).prefix(Self.dayPattern.count)) }
        cluster = run.clusterID
        previous = run.previous.index
        last = run.last
        content = .entries(labels.min().flatMap { first in labels.max().map { first...$0 } })
    }

    private static let dayPattern: [UInt8] = Array("0000-00-00".utf8)

    /// Whether this can be the name of a daily folder.
    package static func isDay(_ name: String) -> Bool {
        let zero = UInt8(ascii: "0")
        return name.utf8.elementsEqual(dayPattern) { $1 == zero ? zero...zero + 9 ~= $0 : $0 == $1 }
    }

    /// Nil unless `path` is the ``path`` of a file.
    package init?(path: String) {
        let folders = path.utf8.split(separator: UInt8(ascii: "/"))
        guard 2...3 ~= folders.count, let name = folders.last else { return nil }
        let parts = name.split { $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: ".") }.map(Substring.init)
        guard parts.count >= 5, let cluster = ClusterID(String(Substring(folders[0]))),
            let nonce = UInt32(parts[parts.count - 2], radix: 16)
        else { return nil }
        let numbers = parts.dropLast(2).compactMap { UInt64($0) }
        guard numbers.allSatisfy({ $0 <= WireLimits.maxIndex.rawValue }) else { return nil }
        let indexes = numbers.map(LogIndex.init(rawValue:))
        let times = numbers.map(UnixTime.init(seconds:))
        self.cluster = cluster
        self.nonce = nonce
        day = folders.count == 3 ? String(Substring(folders[1])) : nil
        if numbers.count == 3, times[2] <= .latest {
            content = .backup(times[2])
            previous = indexes[0]
            last = LogPlace(term: Term(rawValue: numbers[1]), index: indexes[0])
        } else if numbers.count == 5, 1 <= numbers[0], numbers[0] <= numbers[1], times[3] <= times[4],
            times[4] <= .latest
        {
            content = .entries(numbers[4] == 0 ? nil : times[3]...times[4])
            previous = indexes[0] - 1
            last = LogPlace(term: Term(rawValue: numbers[2]), index: indexes[1])
        } else {
            return nil
        }
        guard day.map(Self.isDay) ?? true, self.path == path else { return nil }
    }

    /// Relative to the archive. Indexes have a fixed width, so that names sort by them.
    package var path: String {
        func padded(_ index: LogIndex) -> String { String(index.rawValue, width: 16) }
        let end = "\(padded(last.index))-\(last.term)"
        let random = String(nonce, radix: 16, width: 8)
        switch content {
        case .backup(let time): return "\(cluster)/\(end)-\(time)-\(random).vik"
        case .entries(let labels):
            let folder = day.map { "\(cluster)/\($0)" } ?? "\(cluster)"
            let times = labels.map { "\($0.lowerBound)-\($0.upperBound)" } ?? "0-0"
            return "\(folder)/\(padded(previous + 1))-\(end)-\(times)-\(random).entries"
        }
    }

    package var backupTime: UnixTime? { if case .backup(let time) = content { time } else { nil } }
    var labels: ClosedRange<UnixTime>? { if case .entries(let labels) = content { labels } else { nil } }
}
