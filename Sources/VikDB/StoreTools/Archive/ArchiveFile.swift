import VikPlatform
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
        if let lowest = labels.min(), let highest = labels.max() {
            content = .entries(lowest...highest)
        } else {
            content = .entries(nil)
        }
    }

    /// The shape of a daily folder's name. Each zero stands for any digit.
    private static let dayPattern: [UInt8] = Array("0000-00-00".utf8)

    /// Whether this can be the name of a daily folder.
    package static func isDay(_ name: String) -> Bool {
        let zero = UInt8(ascii: "0")
        let digits = zero...UInt8(ascii: "9")
        return name.utf8.elementsEqual(dayPattern) { actual, expected in
            expected == zero ? digits.contains(actual) : actual == expected
        }
    }

    /// Nil unless `path` is the ``path`` of a file.
    package init?(path: String) {
        // A path is CLUSTER/NAME or CLUSTER/DAY/NAME.
        let components = path.utf8.split(separator: UInt8(ascii: "/"))
        guard components.count == 2 || components.count == 3, let name = components.last else { return nil }
        guard let cluster = ClusterID(String(Substring(components[0]))) else { return nil }
        self.cluster = cluster
        day = components.count == 3 ? String(Substring(components[1])) : nil
        if let day, !Self.isDay(day) { return nil }

        // A name is at least three decimal numbers, the nonce and an extension.
        let parts = name.split { $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: ".") }.map(Substring.init)
        guard parts.count >= 5, let nonce = UInt32(parts[parts.count - 2], radix: 16) else { return nil }
        self.nonce = nonce
        let numbers = parts.dropLast(2).compactMap { UInt64($0) }
        guard numbers.allSatisfy({ $0 <= WireLimits.maxIndex.rawValue }) else { return nil }
        switch numbers.count {
        case 3:
            // A backup has INDEX-TERM-TIME.
            let index = LogIndex(rawValue: numbers[0])
            let time = UnixTime(seconds: numbers[2])
            guard time <= .latest else { return nil }
            content = .backup(time)
            previous = index
            last = LogPlace(term: Term(rawValue: numbers[1]), index: index)
        case 5:
            // A run has FIRST-LAST-TERM-LOWEST-HIGHEST. The last two are its labels, or zero if it has none.
            let firstIndex = LogIndex(rawValue: numbers[0])
            let lastIndex = LogIndex(rawValue: numbers[1])
            let lowest = UnixTime(seconds: numbers[3])
            let highest = UnixTime(seconds: numbers[4])
            guard firstIndex >= 1, firstIndex <= lastIndex else { return nil }
            guard lowest <= highest, highest <= .latest else { return nil }
            content = .entries(highest.seconds == 0 ? nil : lowest...highest)
            previous = firstIndex - 1
            last = LogPlace(term: Term(rawValue: numbers[2]), index: lastIndex)
        default: return nil
        }
        // This rejects any other spelling, such as a wrong extension or missing zeros.
        guard self.path == path else { return nil }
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

    var isBackup: Bool { backupTime != nil }
    package var backupTime: UnixTime? { if case .backup(let time) = content { time } else { nil } }
    var labels: ClosedRange<UnixTime>? { if case .entries(let labels) = content { labels } else { nil } }
}
