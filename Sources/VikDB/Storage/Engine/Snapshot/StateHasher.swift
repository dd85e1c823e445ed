import NIOCore
import VikPlatform
import VikWire

/// Hashes the state at one applied index step by step, regardless of later writes: every replicated key that exists,
/// with its version, value and head. Nodes that have applied the same entries get the same hash, whatever their
/// releases, so the function must never change. Keeps the memtables and files of that state until it is released.
///
/// `@unchecked Sendable`: passed between threads, but used by one at a time.
package final class StateHasher: @unchecked Sendable {
    /// The applied index of the state.
    package let index: LogIndex
    /// The size of the keys and values so far.
    private(set) var hashedBytes: UInt64 = 0
    private var hash: UInt64 = 0
    private var cursor: VisibleCursor
    private var isStarted = false

    init(_ state: ReadState, at index: LogIndex) {
        self.index = index
        cursor = VisibleCursor(state.cursor(.once), bound: index, maxSkipped: .max)
    }

    /// Hashes about `targetBytes` more of keys and values. May block.
    ///
    /// - Returns: the hash once everything is read; nil until then.
    /// - Throws: ``StorageError`` if a table cannot be read or is damaged. The hasher is unusable after that.
    package func next(targetBytes: Int) throws(StorageError) -> UInt64? {
        if !isStarted {
            try cursor.seek(.system, UnsafeRawBufferPointer(start: nil, count: 0))
            isStarted = true
        }
        var bytes = 0
        defer { hashedBytes += UInt64(bytes) }
        while cursor.isValid {
            guard bytes < targetBytes else { return nil }
            let stem = cursor.stem
            let value = cursor.storedValue
            for word in [Hash64.hash(stem), cursor.index.rawValue, Hash64.hash(value)] {
                hash = Hash64.fold(hash ^ word)
            }
            // A plain put may have the same bytes as a head and a value.
            if InternalKey.hasHead(cursor.key) { hash = Hash64.fold(hash ^ UInt64(VersionKind.putWithHead.rawValue)) }
            bytes += stem.count + value.count
            try cursor.next()
        }
        return hash
    }
}
