import VikPlatform
import VikWire

/// The file of a finished table. Reads and verifies single blocks, and keeps only the footer in memory. Safe on any
/// thread.
package struct TableFile: Sendable {
    package let footer: TableFooter
    /// Size of the file.
    package let bytes: UInt64
    private let file: any File

    /// Reads and verifies the footer.
    ///
    /// - Parameter metadata: the table's entry in the manifest; nil if it is unknown.
    /// - Throws: ``StorageError/corrupt(path:offset:reason:)`` if the footer is damaged or belongs to another table,
    ///   and ``StorageError/incompatible(path:reason:)`` if this build does not know the version.
    package init(_ file: any File, expecting metadata: TableMetadata?) throws(StorageError) {
        self.file = file
        bytes = try file.size()
        if let metadata, bytes != metadata.fileBytes {
            throw .corrupt(
                path: file.path, offset: bytes, reason: "\(bytes) bytes, the manifest says \(metadata.fileBytes)")
        }
        guard bytes >= UInt64(TableFooter.encodedBytes) else {
            throw .corrupt(path: file.path, offset: bytes, reason: "it is too short for a table")
        }
        let offset = bytes - UInt64(TableFooter.encodedBytes)
        footer = try TableFooter(
            try file.bytes(at: offset, count: TableFooter.encodedBytes), path: file.path, offset: offset)
        if let metadata, footer.fileNumber != metadata.number {
            throw .corrupt(path: file.path, offset: offset, reason: "this is table \(footer.fileNumber)")
        }
    }

    var path: String { file.path }
    package var number: UInt64 { footer.fileNumber }

    /// - Throws: ``StorageError/corrupt(path:offset:reason:)`` if the block is damaged or contradicts `metadata`.
    package func properties(expecting metadata: TableMetadata?) throws(StorageError) -> TableProperties {
        let block = try block(footer.properties, .properties)
        let properties = withExtendedLifetime(block) { TableProperties(block.bytes) }
        guard let properties else { throw block.damaged("the properties have \(block.bytes.count) bytes") }
        if let metadata, properties.entries != metadata.entries || properties.tombstones > properties.entries {
            throw block.damaged("the properties do not match the manifest")
        }
        return properties
    }

    /// Decodes the handle of a data block, which is the value of its entry in the index.
    ///
    /// - Throws: ``StorageError/corrupt(path:offset:reason:)`` if it has the wrong length.
    package func dataHandle(_ encoded: UnsafeRawBufferPointer) throws(StorageError) -> BlockHandle {
        guard encoded.count == BlockHandle.encodedBytes else {
            throw .corrupt(path: file.path, offset: footer.index.offset, reason: "an index entry has the wrong length")
        }
        return BlockHandle(
            offset: encoded.loadUnaligned(as: UInt64.self).bigEndian,
            length: encoded.loadUnaligned(fromByteOffset: 8, as: UInt32.self).bigEndian)
    }

    /// Reads a block, verifies it, and decompresses it if needed.
    ///
    /// - Throws: ``StorageError/corrupt(path:offset:reason:)`` if it is damaged or of another kind, and
    ///   ``StorageError/incompatible(path:reason:)`` if this build does not know its compression.
    package func block(_ handle: BlockHandle, _ kind: BlockKind, mayWait: Bool = true) throws(StorageError) -> Block {
        let (stored, compression) = try storedBlock(handle, kind, mayWait: mayWait)
        let block =
            switch compression {
            case .none: stored
            case .zlib: try stored.inflated()
            }
        switch kind {
        case .data, .index: try block.checkEntries()
        case .filter, .properties: break
        }
        return block
    }

    /// Reads and verifies a block without decompressing it.
    package func storedBlock(
        _ handle: BlockHandle, _ kind: BlockKind, mayWait: Bool = true
    ) throws(StorageError) -> (block: Block, compression: BlockCompression) {
        let count = Int(handle.length) + BlockTrailer.encodedBytes
        guard handle.offset < bytes, UInt64(count) <= bytes - handle.offset else {
            throw .corrupt(path: file.path, offset: handle.offset, reason: "a block outside the file")
        }
        let block = try read(handle, count: count, mayWait: mayWait)
        let buffer = UnsafeRawBufferPointer(start: block.bytes.baseAddress, count: count)
        let trailer = Int(handle.length)
        let form = buffer[trailer + 1]
        let checksum = BlockTrailer.checksum(
            block.bytes, kind: kind, compression: form, fileNumber: number, offset: handle.offset)
        guard buffer[trailer] == kind.rawValue,
            buffer.loadUnaligned(fromByteOffset: trailer + 2, as: UInt32.self).bigEndian == checksum
        else { throw block.damaged("a block does not match its checksum") }
        guard let compression = BlockCompression(rawValue: form) else {
            throw .incompatible(
                path: file.path, reason: "the block at offset \(handle.offset) has the unknown compression \(form)")
        }
        return (block, compression)
    }

    /// Reads some bytes of a block, and verifies them with a checksum that was computed when all of it was read.
    func part(_ range: BlockHandle, checksum: UInt32, mayWait: Bool) throws(StorageError) -> Block {
        let part = try read(range, count: Int(range.length), mayWait: mayWait)
        guard Checksum.crc32(part.bytes) == checksum else { throw part.damaged("a block does not match its checksum") }
        return part
    }

    /// - Parameter count: the bytes to read, which may go on after the block's contents.
    private func read(_ handle: BlockHandle, count: Int, mayWait: Bool) throws(StorageError) -> Block {
        try ReadMeter.count(count)
        let length = Int(handle.length)
        let block = Block(count: length, extra: count - length, path: file.path, offset: handle.offset)
        let buffer = UnsafeMutableRawBufferPointer(rebasing: block.buffer[..<count])
        if mayWait {
            let found = try file.read(at: handle.offset, into: buffer)
            guard found == count else { throw block.damaged("a block is cut off") }
        } else {
            guard file.readIfCached(at: handle.offset, into: buffer) else { throw .wouldWait }
        }
        return block
    }
}
