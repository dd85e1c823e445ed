import NIOCore
import VikPlatform
import VikWire

/// Reads the records of a log in order and finds its end, without changing anything. Both recovery and
/// ``LogInspection`` build on it.
///
/// A damaged record is either torn or corrupt. It is torn if a crash happened before its group was synced: then neither
/// the record nor anything after it was ever acknowledged. It is corrupt if the log was once durable beyond it, as
/// shown by an intact record after it, a later segment, or the hard state.
package struct LogScan {
    /// An open segment.
    struct Segment {
        let header: LogSegment
        let file: any File
    }

    /// The end of the last segment.
    struct Tail {
        /// The offset at which intact records end.
        var end: UInt32
        /// The offset of the last group. It may have been read from the page cache without being on disk.
        var lastGroup: UInt32
        var hasEndMark = false
        /// What is wrong with the data past the end; nil if there are only zeros.
        var damage: FileDamage?

        var isTorn: Bool { damage != nil }
    }

    /// The number of bytes read from a file at a time.
    package static let windowBytes = 1 << 20

    /// The newest header, which says which segments belong to the log.
    let last: LogSegment
    /// What has been read so far; meaningless once a segment was found damaged.
    private(set) var log: OpenedLog
    /// The end of the last segment, once that has been read.
    private(set) var tail: Tail?

    private let directory: LogDirectory
    private let fileSystem: any FileSystem
    private let mode: OpenMode
    private let hardState: HardStateFile.Copy
    /// The most recently opened segment.
    private var opened: Segment?
    /// Whether earlier records are damaged or missing, in which case the next record may start at any index.
    private var hasGap = false

    /// - Parameter mode: How to open the segments.
    /// - Throws: `.corrupt` if the newest segment is missing or its header is damaged, `.incompatible` if a newer build
    ///   wrote it, or a file system error.
    init(
        _ directory: LogDirectory, _ fileSystem: any FileSystem, _ hardState: HardStateFile.Copy, mode: OpenMode
    ) throws(StorageError) {
        self.directory = directory
        self.fileSystem = fileSystem
        self.hardState = hardState
        self.mode = mode
        let durable = hardState.logDurable.segment
        guard let number = directory.segments.last, number >= durable else {
            throw directory.missing(durable, "the hard state was saved after it")
        }
        let file = try fileSystem.open(directory.path(number), mode)
        last = try LogSegment(from: file, number: number)
        opened = Segment(header: last, file: file)
        log = OpenedLog(
            hardState: hardState.state, firstIndex: last.base.index + 1, lastIndex: last.base.index,
            baseTerm: last.base.term, termRuns: [], configurations: [])
        hasGap = !directory.segments.contains(last.oldest)
    }

    /// The segments that belong to the log.
    var segments: ClosedRange<UInt32> { last.oldest...last.number }

    /// Opens a segment and reads its header, unless it is the one that was opened last.
    mutating func open(_ number: UInt32) throws(StorageError) -> Segment {
        do throws(StorageError) {
            return try openOnce(number)
        } catch {
            hasGap = true
            throw error
        }
    }

    private mutating func openOnce(_ number: UInt32) throws(StorageError) -> Segment {
        if let opened, opened.header.number == number { return opened }
        guard directory.segments.contains(number) else {
            throw directory.missing(number, "segment \(last.number) needs it")
        }
        let file = try fileSystem.open(directory.path(number), mode)
        let segment = Segment(header: try LogSegment(from: file, number: number), file: file)
        opened = segment
        return segment
    }

    /// Reads all records of the next segment and passes those with entries to `visit`.
    ///
    /// - Throws: `.corrupt` or `.incompatible` at the first record that cannot be read, or a file system error. The
    ///   segments after it can still be read.
    mutating func read(
        _ segment: Segment, _ visit: (LogCatalog.Record) -> Void
    ) throws(StorageError) {
        do throws(StorageError) {
            if segment.header.number == last.number {
                tail = try readToEnd(segment, durable: hardState.logDurable, visit)
                return
            }
            let next: Segment
            do throws(StorageError) {
                next = try openOnce(segment.header.number + 1)
            } catch {
                // Without the next header only the records themselves say how far this segment was durable.
                _ = try readToEnd(segment, durable: .start, visit)
                throw error
            }
            try readClosed(segment, end: next.header.predecessorEnd, visit)
        } catch {
            hasGap = true
            throw error
        }
    }

    private func reader(_ segment: Segment, limit: UInt32) -> LogRecordReader {
        LogRecordReader(
            file: segment.file, segment: segment.header.number, from: LogSegment.headerBytes, limit: limit,
            windowBytes: Self.windowBytes)
    }

    /// Reads a segment that has a successor. It was durable up to `end`, so nothing before that is a torn write.
    private mutating func readClosed(
        _ segment: Segment, end: UInt32, _ visit: (LogCatalog.Record) -> Void
    ) throws(StorageError) {
        let path = segment.file.path
        guard end >= LogSegment.headerBytes, end <= segment.header.size else {
            throw .corrupt(path: path, offset: 0, reason: "the next segment says that it ends at \(end)")
        }
        var reader = reader(segment, limit: end)
        while reader.offset < end {
            let offset = reader.offset
            switch try reader.next() {
            case .record(let record): try take(record, path, visit)
            case .end: throw .corrupt(path: path, offset: UInt64(offset), reason: "a record is missing")
            case .damaged(let reason): throw .corrupt(path: path, offset: UInt64(offset), reason: reason)
            }
        }
    }

    /// Reads a segment up to the end of its intact records. If `known`, or an intact record past that point, shows that
    /// the log was durable beyond it, the segment is corrupt.
    private mutating func readToEnd(
        _ segment: Segment, durable known: LogPosition, _ visit: (LogCatalog.Record) -> Void
    ) throws(StorageError) -> Tail {
        let path = segment.file.path
        let number = segment.header.number
        var reader = reader(segment, limit: segment.header.size)
        var durable = LogPosition(segment: number, offset: LogSegment.headerBytes)
        var hasEndMark = false
        var damage = "a record is missing"
        reading: while true {
            switch try reader.next() {
            case .record(let record):
                try take(record, path, visit)
                durable = max(durable, record.durable)
                hasEndMark = record.kind == .endMark
            case .end:
                break reading
            case .damaged(let reason):
                damage = reason
                break reading
            }
        }
        let end = LogPosition(segment: number, offset: reader.offset)
        let behind = try scanPastLastRecord(segment, &reader)
        let wasDurable = max(known, behind.durable)
        if wasDurable > end {
            throw .corrupt(
                path: path, offset: UInt64(end.offset), reason: "\(damage), but the log was durable to \(wasDurable)")
        }
        durable = max(durable, known)
        let torn = behind.hasBytes ? FileDamage(path: path, offset: UInt64(end.offset), reason: damage) : nil
        return Tail(end: end.offset, lastGroup: durable.offset, hasEndMark: hasEndMark, damage: torn)
    }

    /// Searches everything after the last record for nonzero bytes, and for intact records that show how far the log
    /// was durable.
    private func scanPastLastRecord(
        _ segment: Segment, _ reader: inout LogRecordReader
    ) throws(StorageError) -> (hasBytes: Bool, durable: LogPosition) {
        var hasBytes = false
        var durable = LogPosition.start
        let recordsEnd = reader.offset
        var offset = recordsEnd
        while offset < segment.header.size {
            let chunk = try segment.file.bytes(
                at: UInt64(offset), count: min(Self.windowBytes, Int(segment.header.size - offset)))
            guard chunk.readableBytes > 0 else { break }
            // Bytes 8 to 15 of a record are its own position. The rest is examined only if they match.
            var candidates: [UInt32] = []
            chunk.withUnsafeReadableBytes { bytes in
                for place in stride(from: 0, through: bytes.count - 8, by: LogRecord.alignment) {
                    let word = bytes.loadUnaligned(fromByteOffset: place, as: UInt64.self)
                    if word == 0 { continue }
                    hasBytes = true
                    let start = offset + UInt32(place) - 8
                    let position = LogPosition(segment: segment.header.number, offset: start)
                    if UInt64(bigEndian: word) == position.rawValue { candidates.append(start) }
                }
                if bytes.suffix(bytes.count % 8).contains(where: { $0 != 0 }) { hasBytes = true }
            }
            for start in candidates {
                if case .record(let record) = try reader.record(at: start) {
                    durable = max(durable, record.durable)
                }
            }
            offset += UInt32(chunk.readableBytes)
            // Freeing a whole segment's pages at once can stall a virtual machine's disk. The records must stay:
            // recovery writes the last group again as it has read it.
            segment.file.forgetCopies(in: UInt64(recordsEnd)..<UInt64(offset))
        }
        return (hasBytes, durable)
    }

    /// Adds the entries of an intact record to ``log``.
    private mutating func take(
        _ record: LogRecord, _ path: String, _ visit: (LogCatalog.Record) -> Void
    ) throws(StorageError) {
        let entries = try record.entries(path: path)
        func corrupt(_ reason: String) -> StorageError {
            .corrupt(path: path, offset: UInt64(record.position.offset), reason: reason)
        }
        guard record.durable <= record.position else { throw corrupt("the record was durable before it was written") }
        guard let first = entries.first, let last = entries.last else {
            if record.kind == .entries { throw corrupt("the record has no entries") }
            return
        }
        guard record.kind == .entries else { throw corrupt("the mark of a clean close has entries") }
        guard first.index >= log.firstIndex, hasGap || first.index <= log.lastIndex + 1 else {
            throw corrupt("index \(first.index) follows \(log.lastIndex)")
        }
        hasGap = false
        visit(
            LogCatalog.Record(
                entries: first.index...last.index, lastTerm: last.term, position: record.position, end: record.end))
        while let run = log.termRuns.last, run.firstIndex >= first.index { log.termRuns.removeLast() }
        while let entry = log.configurations.last, entry.index >= first.index { log.configurations.removeLast() }
        for entry in entries {
            if entry.term != log.termRuns.last?.term {
                log.termRuns.append(TermRun(firstIndex: entry.index, term: entry.term))
            }
            if entry.kind == .configuration {
                // Copied, because a slice would keep the whole window in memory.
                log.configurations.append(
                    Entry(index: entry.index, term: entry.term, kind: entry.kind, payload: entry.payload))
            }
        }
        log.lastIndex = last.index
    }
}

/// The contents of a log when it is opened.
package struct OpenedLog: Equatable, Sendable {
    package var hardState: HardState
    /// The index of the first entry; `lastIndex + 1` if the log is empty.
    package var firstIndex: LogIndex
    package var lastIndex: LogIndex
    /// The term of the entry before `firstIndex`, or 0 if there is none.
    package var baseTerm: Term
    package var termRuns: [TermRun]
    /// All entries of kind `EntryKind.configuration`, in order.
    package var configurations: [Entry]
}
