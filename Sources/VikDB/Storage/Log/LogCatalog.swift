import Synchronization
import VikPlatform
import VikWire

/// Maps the entries of the log to their positions on disk, for reading and discarding them.
///
/// The log lane updates it, any thread reads it, and its lock is never held during I/O. Segments are discarded on the
/// log lane; their files are removed on another one.
final class LogCatalog: Sendable {
    /// Consecutive entries in one segment, none of them superseded.
    struct Extent {
        var entries: ClosedRange<LogIndex>
        /// Where to start reading: at the record that holds the first entry, or at an earlier one from which records
        /// follow without a gap.
        var position: LogPosition
        var segmentSize: UInt32
    }

    /// A record of entries that has been written.
    struct Record: Sendable {
        var entries: ClosedRange<LogIndex>
        var lastTerm: Term
        var position: LogPosition
        /// The offset just past the record.
        var end: UInt32
    }

    /// A point of the sparse index: entries from `first` up to the next point are found by reading records from
    /// `position`.
    private struct Point {
        var first: LogIndex
        var position: LogPosition
    }

    private struct State {
        var points: [Point] = []
        /// The entry just before the log.
        var base: LogBase
        /// The last entry of the log.
        var last: LogBase
        var segments = LiveSegments()
        /// Segments that are no longer part of the log, but whose files still exist.
        var discarded: [(number: UInt32, size: UInt32)] = []
        /// Open files of live segments, in the order in which they were opened.
        var files: [(segment: UInt32, file: any File)] = []

        /// The last point at or before `index`.
        func pointCovering(_ index: LogIndex) -> Int { max(points.partitioningIndex { $0.first > index } - 1, 0) }

        mutating func remember(_ file: any File, _ segment: UInt32) {
            // An open file keeps its disk space even after it is removed.
            guard segments.contains(segment) else { return }
            files.removeAll { $0.segment == segment }
            if files.count == LogCatalog.maxOpenFiles { files.removeFirst() }
            files.append((segment, file))
        }
    }

    /// Minimum number of bytes between two points, unless entries are superseded. It bounds what a reader has to skip
    /// before its first entry.
    private static let pointDistance: UInt32 = 32 << 10
    private static let maxOpenFiles = 8

    private let directory: String
    private let fileSystem: any FileSystem
    private let state: Mutex<State>

    init(directory: String, fileSystem: any FileSystem, base: LogBase) {
        self.directory = directory
        self.fileSystem = fileSystem
        state = Mutex(State(base: base, last: base))
    }

    var base: LogBase { state.withLock { $0.base } }

    var lastIndex: LogIndex { state.withLock { $0.last.index } }

    /// The size of all segments, in bytes, including discarded ones whose files were not removed yet.
    var bytesOnDisk: UInt64 {
        state.withLock { state in
            state.discarded.reduce(state.segments.bytesOnDisk) { $0 + UInt64($1.size) }
        }
    }

    private func path(_ segment: UInt32) -> String {
        directory + "/" + LogSegment.fileName(segment)
    }

    // MARK: Writing

    func add(_ segment: LogSegment, _ file: any File) {
        state.withLock { state in
            state.segments.append(segment.number, size: segment.size)
            state.remember(file, segment.number)
        }
    }

    /// Registers a record in the newest segment. It supersedes all entries from its first one on.
    func add(_ record: Record) {
        state.withLock { state in
            let first = record.entries.lowerBound
            let supersedes = first <= state.last.index
            state.segments.addRecord(startingAt: first, after: state.last, end: record.end)
            while let last = state.points.last, last.first >= first { state.points.removeLast() }
            let last = state.points.last?.position
            if supersedes || last?.segment != record.position.segment
                || record.position.offset - last!.offset >= Self.pointDistance
            {
                state.points.append(Point(first: first, position: record.position))
            }
            state.last = LogBase(index: record.entries.upperBound, term: record.lastTerm)
        }
    }

    // MARK: Discarding

    /// Where the log may start if entries through `limit` are not needed.
    func newestStart(through limit: LogIndex) -> (segment: UInt32, base: LogBase)? {
        state.withLock { $0.segments.newestStart(through: limit) }
    }

    /// The size of the live segments before this one.
    func bytes(before segment: UInt32) -> UInt64 { state.withLock { $0.segments.bytes(before: segment) } }

    func firstIndex(keepingBytes bytes: Int) -> LogIndex {
        state.withLock { $0.segments.firstIndex(keepingBytes: bytes, lastIndex: $0.last.index) }
    }

    /// Makes the log start after `base`, with the segment `oldest`. Earlier entries are no longer found, and the files
    /// of earlier segments may be removed.
    func discard(before oldest: UInt32, base: LogBase) {
        state.withLock { state in
            state.base = base
            state.discarded += state.segments.removeAll(before: oldest)
            state.files.removeAll { $0.segment < oldest }
            state.points.removeFirst(state.points.prefix { $0.position.segment < oldest }.count)
            if state.points.isEmpty { state.last = base }
        }
    }

    var hasDiscarded: Bool { state.withLock { !$0.discarded.isEmpty } }

    /// Removes the files of discarded segments. Only one thread at a time may call this.
    func removeDiscarded() throws(StorageError) {
        let numbers = state.withLock { $0.discarded.map(\.number) }
        guard !numbers.isEmpty else { return }
        for number in numbers {
            try fileSystem.removeGradually(path(number))
            state.withLock { state in state.discarded.removeAll { $0.number == number } }
        }
        try fileSystem.syncDirectory(directory)
    }

    // MARK: Reading

    /// Where to find the part of `range` that the log holds. Returns enough extents for `maxBytes` bytes, unless
    /// entries among them were superseded.
    func extents(of range: ClosedRange<LogIndex>, maxBytes: Int) -> [Extent] {
        state.withLock { state in
            guard let first = state.points.first?.first, range.lowerBound >= first,
                range.lowerBound <= state.last.index
            else { return [] }
            var index = state.pointCovering(range.lowerBound)
            var from = range.lowerBound
            let through = min(range.upperBound, state.last.index)
            var extents: [Extent] = []
            let limit = maxBytes / Int(Self.pointDistance) + 2
            while from <= through, extents.count < limit {
                let point = state.points[index]
                let next = index + 1 < state.points.count ? state.points[index + 1].first : state.last.index + 1
                extents.append(
                    Extent(
                        entries: from...min(through, next - 1), position: point.position,
                        segmentSize: state.segments.size(of: point.position.segment)))
                from = next
                index += 1
            }
            return extents
        }
    }

    var liveSegments: [(number: UInt32, size: UInt32)] { state.withLock { $0.segments.sizes } }

    func isLive(_ segment: UInt32) -> Bool { state.withLock { $0.segments.contains(segment) } }

    /// The file of a segment, which is opened if necessary; nil if the segment was discarded in the meantime.
    func file(of segment: UInt32) throws(StorageError) -> (any File)? {
        let open = state.withLock { state in
            state.files.first { $0.segment == segment }?.file
        }
        if let open { return open }
        do throws(StorageError) {
            let file = try fileSystem.open(path(segment), .read)
            state.withLock { $0.remember(file, segment) }
            return file
        } catch {
            // The file of a live segment is never removed.
            if state.withLock({ $0.segments.contains(segment) }) { throw error }
            return nil
        }
    }
}

/// The files in a log's directory, by kind.
package struct LogDirectory {
    let path: String
    /// The numbers of the segments, in ascending order.
    package var segments: [UInt32] = []
    package private(set) var hasHardState = false
    /// Files that a crash left under their temporary names.
    private(set) var temporaries: [String] = []

    package init(_ path: String, _ fileSystem: any FileSystem) throws(StorageError) {
        self.path = path
        for name in try fileSystem.list(path) {
            if let number = LogSegment.number(fileName: name) {
                segments.append(number)
            } else if name == HardStateFile.fileName {
                hasHardState = true
            } else if name.hasSuffix(".tmp") {
                let final = String(name.dropLast(4))
                if final == HardStateFile.fileName || LogSegment.number(fileName: final) != nil {
                    temporaries.append(name)
                }
            }
        }
        segments.sort()
    }

    func path(_ segment: UInt32) -> String {
        path + "/" + LogSegment.fileName(segment)
    }

    func missing(_ segment: UInt32, _ reason: String) -> StorageError {
        .corrupt(path: path(segment), offset: 0, reason: "the segment is missing: \(reason)")
    }

    var missingHardState: StorageError {
        .corrupt(
            path: path + "/" + HardStateFile.fileName, offset: 0,
            reason: "the hard state is missing, but there are log segments")
    }
}
