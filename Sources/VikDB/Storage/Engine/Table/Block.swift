import NIOCore
import VikPlatform
import VikWire

/// The contents of one block, read and verified. Shared by the block cache and readers on any thread.
///
/// A data or index block holds entries:
///
///     entries, each: shared (2), unshared (2), value length (4), the unshared end of the key, value
///     restarts: offsets of the entries with whole keys at which a search can begin (4 each), and their number (4)
///
/// Each key leaves out the bytes that it shares with the one before, except at restarts. LevelDB's blocks are built the
/// same way (doc/table_format.md).
///
/// `@unchecked Sendable`: nothing is written after ``checkEntries()``, which runs before other threads see the block.
package final class Block: @unchecked Sendable {
    package let bytes: UnsafeRawBufferPointer
    /// Offset at which the entries end, and number of restarts; both 0 until ``checkEntries()`` has run.
    private(set) var entriesEnd = 0
    private(set) var restartCount = 0
    /// Where the block was read, for errors.
    package let path: String
    package let offset: UInt64

    /// All of the block's memory, which begins with ``bytes``. Only its creator writes to it.
    let buffer: UnsafeMutableRawBufferPointer

    /// A block whose `count` bytes, and `extra` more after them, are yet to be written.
    init(count: Int, extra: Int = 0, path: String, offset: UInt64) {
        buffer = BlockBuffers.shared.take(count + extra)
        bytes = UnsafeRawBufferPointer(start: buffer.baseAddress, count: count)
        self.path = path
        self.offset = offset
    }

    package convenience init(copying contents: [UInt8], path: String, offset: UInt64) {
        self.init(count: contents.count, path: path, offset: offset)
        buffer.copyBytes(from: contents)
    }

    deinit {
        BlockBuffers.shared.giveBack(buffer)
    }

    /// Like ``checkEntries()``, for a block that this process has built.
    func locateRestarts() {
        restartCount = Int(bytes.loadUnaligned(fromByteOffset: bytes.count - 4, as: UInt32.self).bigEndian)
        entriesEnd = bytes.count - 4 - 4 * restartCount
    }

    func damaged(_ reason: String) -> StorageError {
        .corrupt(path: path, offset: offset, reason: reason)
    }

    /// Checks that the entries are well formed, so that cursors do not have to at each step. Does not check their
    /// order.
    ///
    /// - Throws: ``StorageError/corrupt(path:offset:reason:)`` if they are malformed even though the checksum matches.
    package func checkEntries() throws(StorageError) {
        guard bytes.count >= 8 else { throw damaged("a block too short for its restarts") }
        let count = Int(bytes.loadUnaligned(fromByteOffset: bytes.count - 4, as: UInt32.self).bigEndian)
        guard count >= 1, count <= (bytes.count - 4) / 4 else { throw damaged("impossible number of restarts") }
        let end = bytes.count - 4 - 4 * count
        var offset = 0
        var restart = 0
        var lastKeyLength = 0
        while offset < end {
            guard end - offset >= EntryHeader.encodedBytes else { throw damaged("an entry is cut off") }
            let header = EntryHeader(bytes.baseAddress! + offset)
            let keyStart = offset + EntryHeader.encodedBytes
            guard end - keyStart >= header.unshared + header.valueLength, header.keyLength >= InternalKey.minBytes,
                header.keyLength <= InternalKey.maxBytes, header.shared <= lastKeyLength
            else { throw damaged("impossible lengths in an entry") }
            if restart < count, restartOffset(restart, entriesEnd: end) == offset {
                guard header.shared == 0 else { throw damaged("a restart without a whole key") }
                restart += 1
            }
            // A key that shares bytes with the one before has the same first byte.
            if header.shared == 0, KeySpace(rawValue: bytes[keyStart]) == nil {
                throw damaged("a key of the unknown space \(bytes[keyStart])")
            }
            lastKeyLength = header.keyLength
            offset = keyStart + header.unshared + header.valueLength
        }
        guard restart == count, restartOffset(0, entriesEnd: end) == 0 else {
            throw damaged("a restart where no entry begins")
        }
        entriesEnd = end
        restartCount = count
    }

    /// Offset of the entry at a restart.
    @inline(__always)
    func restartOffset(_ restart: Int) -> Int {
        restartOffset(restart, entriesEnd: entriesEnd)
    }

    @inline(__always)
    private func restartOffset(_ restart: Int, entriesEnd: Int) -> Int {
        Int(bytes.loadUnaligned(fromByteOffset: entriesEnd + 4 * restart, as: UInt32.self).bigEndian)
    }
}

/// The lengths at the beginning of each entry.
struct EntryHeader {
    static let encodedBytes = 8

    /// Bytes that the key shares with the one before.
    let shared: Int
    /// Bytes of the key that follow here.
    let unshared: Int
    let valueLength: Int

    @inline(__always)
    init(shared: Int, unshared: Int, valueLength: Int) {
        self.shared = shared
        self.unshared = unshared
        self.valueLength = valueLength
    }

    @inline(__always)
    func write(to target: UnsafeMutableRawPointer) {
        let word = UInt64(UInt16(shared)) << 48 | UInt64(UInt16(unshared)) << 32 | UInt64(UInt32(valueLength))
        target.storeBytes(of: word.bigEndian, as: UInt64.self)
    }

    @inline(__always)
    init(_ bytes: UnsafeRawPointer) {
        let word = bytes.loadUnaligned(as: UInt64.self).bigEndian
        shared = Int(word >> 48)
        unshared = Int(word >> 32 & 0xffff)
        valueLength = Int(word & 0xffff_ffff)
    }

    @inline(__always)
    var keyLength: Int { shared + unshared }
}

/// How the contents of a block are stored; one byte of its trailer.
package enum BlockCompression: UInt8, CaseIterable, Sendable {
    case none = 0
    /// The uncompressed length (4), then a zlib stream.
    case zlib = 1

    /// Bytes before the stream.
    static let headerBytes = 4
    /// Larger blocks are not compressed, and a stored length above this limit is rejected. Blocks rarely get this
    /// large: a block ends with the entry that takes it to ``EngineOptions/maxBlockBytes``, and a user entry is at most
    /// 1 MiB plus a key. Only the effects of a transaction that deleted many long keys can slightly exceed it.
    static let maxRawBytes = 4 << 20
}

/// Compresses the data blocks of one table. Used by the job that writes it.
struct BlockCompressor: ~Copyable {
    private var zlib = ChunkCompressor()
    private var stored = ByteBuffer()

    /// - Returns: the bytes to store in place of `contents`; nil if that would save less than an eighth, which is not
    ///   worth the time that each reader spends decompressing.
    mutating func compress(_ contents: ByteBuffer) -> ByteBuffer? {
        let count = contents.readableBytes
        let limit = count - count / 8 - BlockCompression.headerBytes
        guard limit > 0, count <= BlockCompression.maxRawBytes else { return nil }
        stored.clear()
        stored.writeInteger(UInt32(count))
        return zlib.compress(contents, into: &stored, limit: limit) ? stored : nil
    }
}

extension Block {
    /// Decompresses the block. The declared length is checked first, so that a forged block cannot cost more memory
    /// than its stream can account for.
    ///
    /// - Throws: ``StorageError/corrupt(path:offset:reason:)`` if the contents do not match their header.
    func inflated() throws(StorageError) -> Block {
        guard bytes.count > BlockCompression.headerBytes else { throw damaged("a compressed block is cut off") }
        let rawBytes = Int(bytes.loadUnaligned(as: UInt32.self).bigEndian)
        let stream = UnsafeRawBufferPointer(rebasing: bytes[BlockCompression.headerBytes...])
        guard rawBytes <= BlockCompression.maxRawBytes, ChunkDecompressor.canInflate(stream.count, to: rawBytes) else {
            throw damaged("a compressed block of \(bytes.count) bytes says that it holds \(rawBytes)")
        }
        try ReadMeter.count(max(rawBytes - bytes.count, 0))
        let block = Block(count: rawBytes, path: path, offset: offset)
        let raw = UnsafeMutableRawBufferPointer(mutating: block.bytes)
        // The state for decompression is small, so setting it up for each block costs little.
        var zlib = ChunkDecompressor()
        guard zlib.decompress(stream, into: raw) else {
            throw damaged("a compressed block does not inflate to \(rawBytes) bytes")
        }
        return block
    }
}
