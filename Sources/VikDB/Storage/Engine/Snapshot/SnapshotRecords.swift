import NIOCore
import VikPlatform
import VikWire

/// Why a snapshot could not be received.
package enum SnapshotError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The sender sent records that do not form a valid snapshot.
    case malformed(String)
    /// This node could not store them.
    case storage(StorageError)

    package var description: String {
        switch self {
        case .malformed(let reason): "malformed snapshot: \(reason)"
        case .storage(let error): "\(error)"
        }
    }
}

/// Splits snapshot chunks into records and validates the assumptions that table readers rely on.
package struct SnapshotRecords {
    /// The applied index of the state.
    package let index: LogIndex
    /// Records so far.
    package private(set) var count: UInt64 = 0
    /// The payload of the cluster's configuration, once its record has been read.
    package private(set) var configuration: [UInt8]?
    private var lastStem: [UInt8] = []

    package init(of index: LogIndex) {
        self.index = index
    }

    /// Calls `body` with each record's internal key and stored value.
    ///
    /// - Throws: ``SnapshotError/malformed(_:)`` if these are not the next records of a snapshot, or any error thrown
    ///   by `body`.
    package mutating func forEach(
        in chunk: UnsafeRawBufferPointer,
        _ body: (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(SnapshotError) -> Void
    ) throws(SnapshotError) {
        var offset = 0
        while offset < chunk.count {
            guard chunk.count - offset >= SnapshotRecord.headerBytes else { throw malformed("its lengths are cut off") }
            let keyLength = Int(chunk.loadUnaligned(fromByteOffset: offset, as: UInt16.self).bigEndian)
            let valueLength = Int(chunk.loadUnaligned(fromByteOffset: offset + 2, as: UInt32.self).bigEndian)
            // Neither space allows an empty key.
            guard keyLength > InternalKey.minBytes, keyLength <= InternalKey.maxBytes else {
                throw malformed("an internal key of \(keyLength) bytes")
            }
            guard valueLength <= WireLimits.maxValueBytes + ValueHead.maxBytes else {
                throw malformed("a value of \(valueLength) bytes")
            }
            offset += SnapshotRecord.headerBytes
            guard chunk.count - offset >= keyLength + valueLength else { throw malformed("it is cut off") }
            let key = UnsafeRawBufferPointer(rebasing: chunk[offset..<offset + keyLength])
            offset += keyLength
            let value = UnsafeRawBufferPointer(rebasing: chunk[offset..<offset + valueLength])
            offset += valueLength
            let kind = try check(key, value)
            if kind == .configuration { configuration = Array(value) }
            try body(key, value)
            count += 1
        }
    }

    /// Validates the assumptions that table readers rely on.
    ///
    /// - Returns: the kind of cluster record; nil for a user key.
    private mutating func check(
        _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) throws(SnapshotError) -> RecordFormat.Kind? {
        let kind: RecordFormat.Kind?
        do throws(KeyVersionValidation.Defect) {
            kind = try KeyVersionValidation.validate(key, value, newest: index)
        } catch {
            throw malformed(error.reason)
        }
        guard key[0] != KeySpace.effects.rawValue else { throw malformed("it holds the effects of an entry") }
        guard !InternalKey.isDelete(key) else { throw malformed("it is a tombstone") }
        let stem = InternalKey.stem(key)
        if !lastStem.isEmpty {
            let order = lastStem.withUnsafeBytes { InternalKey.compareStems($0, stem) }
            guard order < 0 else { throw malformed("its key is out of order") }
        }
        lastStem.removeAll(keepingCapacity: true)
        lastStem.append(contentsOf: stem)
        return kind
    }

    private func malformed(_ reason: String) -> SnapshotError {
        .malformed("record \(count + 1): \(reason)")
    }
}
