import NIOCore
import VikPlatform
import VikWire

/// The header and the records of a manifest.
///
///     header  magic "VIKMANIF" (8), version (4), number (8), CRC-32 of the preceding bytes (4)
///     record  length N of the payload (4), CRC-32 (4), durable (8), payload
///
/// A record's checksum covers manifest number, offset, N, durable and payload. `durable` is the offset up to which the
/// manifest was synced when the record was written. A record without a payload is a *mark*: it only records the durable
/// offset.
package struct ManifestFormat {
    static let headerBytes = 24
    static let recordHeaderBytes = 16
    package static let version: UInt32 = 1
    package static let magic: UInt64 = 0x5649_4b4d_414e_4946

    package let number: UInt64
    package let path: String

    package init(number: UInt64, path: String) {
        self.number = number
        self.path = path
    }

    /// The manifest number in a header, whether or not its checksum matches; nil if the header is cut off.
    package static func number(in bytes: ByteBuffer) -> UInt64? {
        bytes.getInteger(at: bytes.readerIndex + 12)
    }

    func header() -> ByteBuffer {
        var buffer = ByteBuffer()
        buffer.writeMultipleIntegers(Self.magic, Self.version, number)
        buffer.writeInteger(Checksum.crc32(buffer))
        return buffer
    }

    func record(_ payload: ByteBuffer, at offset: UInt64, durable: UInt64) -> ByteBuffer {
        var buffer = ByteBuffer()
        buffer.writeMultipleIntegers(
            UInt32(payload.readableBytes), checksum(payload, at: offset, durable: durable), durable)
        buffer.writeImmutableBuffer(payload)
        return buffer
    }

    /// One record of a manifest.
    package struct Record {
        package var offset: UInt64
        /// The offset up to which the manifest was synced when the record was written.
        package var durable: UInt64
        /// Nil for a mark.
        package var edit: VersionEdit?
    }

    /// Applies all edits of a manifest.
    ///
    /// - Parameters:
    ///   - durable: how many bytes are known to have been synced, so that none of them may be missing.
    ///   - visit: called with each record after it was applied.
    /// - Returns: the version that the edits produce, and the offset at which the records end. Anything after that is
    ///   torn.
    /// - Throws: ``StorageError/corrupt(path:offset:reason:)`` if a record that was durable is damaged or missing, and
    ///   ``StorageError/incompatible(path:reason:)`` if this build does not know the version or a field.
    package func replay(
        _ bytes: ByteBuffer, durable: UInt64, visit: (Record) -> Void = { _ in }
    ) throws(StorageError) -> (metadata: VersionMetadata, end: UInt64) {
        try checkHeader(bytes)
        var metadata = VersionMetadata()
        var offset = Self.headerBytes
        while offset < bytes.readableBytes {
            guard let record = record(in: bytes, at: offset) else {
                try checkTorn(bytes, at: offset)
                break
            }
            let edit = record.payload.readableBytes > 0 ? try edit(record.payload, at: offset) : nil
            if let edit, let reason = metadata.apply(edit) {
                throw corrupt(offset, "the edit is inconsistent: \(reason)")
            }
            visit(Record(offset: UInt64(offset), durable: record.durable, edit: edit))
            offset += Self.recordHeaderBytes + record.payload.readableBytes
        }
        guard UInt64(offset) >= durable else { throw corrupt(offset, "a record that was durable is damaged or gone") }
        return (metadata, UInt64(offset))
    }

    private func edit(_ payload: ByteBuffer, at offset: Int) throws(StorageError) -> VersionEdit {
        do throws(EditError) {
            return try VersionEdit(payload)
        } catch {
            switch error {
            case .unknownTag(let tag):
                throw .incompatible(path: path, reason: "unknown field \(tag) in the edit at offset \(offset)")
            case .malformed:
                throw corrupt(offset, "the edit is malformed")
            }
        }
    }

    /// A bad record is a torn write, unless a later record proves that it was durable (invariant 16).
    ///
    /// - Throws: ``StorageError/corrupt(path:offset:reason:)`` in that case.
    private func checkTorn(_ bytes: ByteBuffer, at offset: Int) throws(StorageError) {
        var later = offset + 1
        while later + Self.recordHeaderBytes <= bytes.readableBytes {
            if let record = record(in: bytes, at: later), record.durable > UInt64(offset) {
                throw corrupt(offset, "a record does not match its checksum")
            }
            later += 1
        }
    }

    private func record(in bytes: ByteBuffer, at offset: Int) -> (payload: ByteBuffer, durable: UInt64)? {
        let start = bytes.readerIndex + offset
        guard
            let (length, found, durable) = bytes.getMultipleIntegers(at: start, as: (UInt32, UInt32, UInt64).self),
            let payload = bytes.getSlice(at: start + Self.recordHeaderBytes, length: Int(length)),
            found == checksum(payload, at: UInt64(offset), durable: durable)
        else { return nil }
        return (payload, durable)
    }

    private func checksum(_ payload: ByteBuffer, at offset: UInt64, durable: UInt64) -> UInt32 {
        var place = ByteBuffer()
        place.writeMultipleIntegers(number, offset, UInt32(payload.readableBytes), durable)
        return Checksum.crc32(payload, seed: Checksum.crc32(place))
    }

    private func checkHeader(_ bytes: ByteBuffer) throws(StorageError) {
        guard
            let (magic, version, number, found) = bytes.getMultipleIntegers(
                at: bytes.readerIndex, as: (UInt64, UInt32, UInt64, UInt32).self),
            found == Checksum.crc32(bytes.getSlice(at: bytes.readerIndex, length: Self.headerBytes - 4)!),
            magic == Self.magic, number == self.number
        else { throw corrupt(0, "the header does not match its checksum") }
        guard version == Self.version else {
            throw .incompatible(path: path, reason: "version \(version), this build knows \(Self.version)")
        }
    }

    private func corrupt(_ offset: Int, _ reason: String) -> StorageError {
        .corrupt(path: path, offset: UInt64(offset), reason: reason)
    }
}
