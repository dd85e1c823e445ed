import NIOCore
import VikWire

/// The difference between one version and the next: one record of the manifest.
package struct VersionEdit: Equatable, Sendable {
    package struct AddedTable: Equatable, Sendable {
        package var level: Int
        package var table: TableMetadata
    }

    /// The new flushed position, if the edit moves it.
    package var flushed: FlushedPosition?
    /// The log index of the snapshot that the tables come from, if the edit installs one.
    package var installed: LogIndex?
    package var nextFileNumber: UInt64
    /// The file numbers of the removed tables.
    package var removed: [UInt64] = []
    package var added: [AddedTable] = []
    /// The oldest state that can be read afterwards; history tables that it does not need are removed. Nil removes all
    /// of them, so that an edit which knows nothing of history cannot leave a wrong one behind.
    package var oldest: LogIndex?
    package var addedHistory: [HistoryTable] = []
}

/// Index and term of the last log entry that the tables fully contain; a restart replays the log from there.
package struct FlushedPosition: Equatable, Sendable {
    package var index: LogIndex
    package var term: Term

    package init(index: LogIndex, term: Term) {
        self.index = index
        self.term = term
    }
}

/// The encoding of a ``VersionEdit``: tagged fields in any order.
///
///     1 flushed          index (8), term (8)
///     2 next file number (8)
///     3 removed table    number (8)
///     4 added table      level (1), number (8), bytes (8), entries (8), smallest and largest key (2 + key each)
///     5 installed        index (8)
///     6 oldest           index (8)
///     7 history table    first (8), until (8), time (8), then as 4 without the level
extension VersionEdit {
    private enum Tag: UInt8 {
        case flushed = 1
        case nextFileNumber = 2
        case removed = 3
        case added = 4
        case installed = 5
        case oldest = 6
        case addedHistory = 7
    }

    /// Far more than any table holds, and few enough that a sum over all tables cannot overflow.
    private static let maxTableEntries: UInt64 = 1 << 40

    func write(into buffer: inout ByteBuffer) {
        if let flushed {
            buffer.writeMultipleIntegers(Tag.flushed.rawValue, flushed.index.rawValue, flushed.term.rawValue)
        }
        if let installed {
            buffer.writeMultipleIntegers(Tag.installed.rawValue, installed.rawValue)
        }
        buffer.writeMultipleIntegers(Tag.nextFileNumber.rawValue, nextFileNumber)
        for number in removed {
            buffer.writeMultipleIntegers(Tag.removed.rawValue, number)
        }
        for added in added {
            buffer.writeMultipleIntegers(Tag.added.rawValue, UInt8(added.level))
            Self.write(added.table, into: &buffer)
        }
        if let oldest { buffer.writeMultipleIntegers(Tag.oldest.rawValue, oldest.rawValue) }
        for added in addedHistory {
            buffer.writeMultipleIntegers(
                Tag.addedHistory.rawValue, added.first.rawValue, added.until.rawValue, added.time.seconds)
            Self.write(added.table, into: &buffer)
        }
    }

    private static func write(_ table: TableMetadata, into buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(table.number, table.fileBytes, table.entries)
        for key in [table.smallest, table.largest] {
            buffer.writeInteger(UInt16(key.count))
            buffer.writeBytes(key)
        }
    }

    /// Reads an edit whose checksum matches.
    ///
    /// - Throws: ``EditError`` if the edit was written by another version of the engine, or by a faulty one.
    init(_ buffer: ByteBuffer) throws(EditError) {
        var buffer = buffer
        self.init(nextFileNumber: 0)
        while buffer.readableBytes > 0 {
            let code: UInt8 = try EditError.unwrap(buffer.readInteger())
            guard let tag = Tag(rawValue: code) else { throw .unknownTag(code) }
            switch tag {
            case .flushed:
                let index: LogIndex = try EditError.unwrap(buffer.readInteger())
                let term: Term = try EditError.unwrap(buffer.readInteger())
                flushed = FlushedPosition(index: index, term: term)
            case .installed:
                installed = try EditError.unwrap(buffer.readInteger())
            case .nextFileNumber:
                nextFileNumber = try EditError.unwrap(buffer.readInteger())
                guard nextFileNumber <= EngineFile.maxNumber << 1 else { throw .malformed }
            case .removed:
                removed.append(try EditError.unwrap(buffer.readInteger()))
            case .added:
                let level: UInt8 = try EditError.unwrap(buffer.readInteger())
                added.append(AddedTable(level: Int(level), table: try Self.readTable(from: &buffer)))
            case .oldest:
                oldest = try EditError.unwrap(buffer.readInteger())
            case .addedHistory:
                let (first, until, seconds) = try EditError.unwrap(
                    buffer.readMultipleIntegers(as: (UInt64, UInt64, UInt64).self))
                guard first <= until, seconds <= UnixTime.latest.seconds else { throw .malformed }
                addedHistory.append(
                    HistoryTable(
                        table: try Self.readTable(from: &buffer), first: LogIndex(rawValue: first),
                        until: LogIndex(rawValue: until), time: UnixTime(seconds: seconds)))
            }
        }
        let indexes: [LogIndex] = [flushed?.index, installed, oldest].compactMap(\.self) + addedHistory.map(\.until)
        guard indexes.allSatisfy({ $0 <= WireLimits.maxIndex }) else { throw .malformed }
        if let flushed, flushed.term > WireLimits.maxTerm { throw .malformed }
    }

    private static func readTable(from buffer: inout ByteBuffer) throws(EditError) -> TableMetadata {
        let (number, bytes, entries) = try EditError.unwrap(
            buffer.readMultipleIntegers(as: (UInt64, UInt64, UInt64).self))
        guard entries <= maxTableEntries else { throw .malformed }
        let smallest = try readKey(from: &buffer)
        let largest = try readKey(from: &buffer)
        return TableMetadata(number: number, fileBytes: bytes, entries: entries, smallest: smallest, largest: largest)
    }

    private static func readKey(from buffer: inout ByteBuffer) throws(EditError) -> [UInt8] {
        let length: UInt16 = try EditError.unwrap(buffer.readInteger())
        let key = try EditError.unwrap(buffer.readBytes(length: Int(length)))
        guard (InternalKey.minBytes...InternalKey.maxBytes).contains(key.count), KeySpace(rawValue: key[0]) != nil
        else { throw .malformed }
        return key
    }
}

/// Why an edit cannot be used although its checksum matches.
enum EditError: Error {
    case unknownTag(UInt8)
    case malformed

    static func unwrap<Value>(_ value: Value?) throws(EditError) -> Value {
        guard let value else { throw .malformed }
        return value
    }
}
