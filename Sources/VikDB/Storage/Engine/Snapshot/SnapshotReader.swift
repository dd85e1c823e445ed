import NIOCore
import VikPlatform
import VikWire

/// A snapshot record: a live key and its value.
///
///     key length (2), value length (4), internal key (see ``InternalKey``), value
///
/// Integers are big-endian. A snapshot has the newest version of every replicated key, sorted by internal key, and no
/// tombstones. It can be split into chunks between any two records.
enum SnapshotRecord {
    static let headerBytes = 6

    static func write(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, into chunk: inout ByteBuffer) {
        chunk.writeMultipleIntegers(UInt16(key.count), UInt32(value.count))
        chunk.writeBytes(key)
        chunk.writeBytes(value)
    }
}

/// Reads the state at one applied index in chunks of whole records, regardless of later writes. Keeps the memtables and
/// files of that state until it is released, and needs additional memory for one chunk.
///
/// `@unchecked Sendable`: passed between threads, but used by one at a time.
package final class SnapshotReader: @unchecked Sendable {
    /// The applied index of the state.
    package let index: LogIndex
    /// Size of all memtables and tables in bytes. This is an overestimate if they contain old versions or tombstones.
    package let estimatedBytes: UInt64
    /// Records read so far.
    package private(set) var records: UInt64 = 0
    private var cursor: VisibleCursor
    private var isStarted = false

    init(_ view: EngineView) {
        index = view.index
        let tables = view.state.version.metadata.levels.joined()
        estimatedBytes = tables.reduce(UInt64(view.state.memtableBytes)) { $0 + $1.fileBytes }
        cursor = VisibleCursor(view.state.cursor(.once), bound: view.index, maxSkipped: .max)
    }

    /// Reads the next chunk. May block.
    ///
    /// - Parameter targetBytes: the chunk ends with the record that takes it to this size.
    /// - Returns: at least one record; nil after the last.
    /// - Throws: ``StorageError`` if a table cannot be read or is damaged. The reader is unusable after that.
    package func next(targetBytes: Int) throws(StorageError) -> ByteBuffer? {
        if !isStarted {
            try cursor.seek(.system, UnsafeRawBufferPointer(start: nil, count: 0))
            isStarted = true
        }
        guard cursor.isValid else { return nil }
        var chunk = ByteBuffer()
        repeat {
            SnapshotRecord.write(cursor.key, cursor.storedValue, into: &chunk)
            records += 1
            try cursor.next()
        } while cursor.isValid && chunk.readableBytes < targetBytes
        return chunk
    }
}
