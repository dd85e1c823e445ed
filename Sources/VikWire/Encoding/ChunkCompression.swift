import CVikDeflate
import NIOCore

/// Compresses chunks of a snapshot or blocks of a table, each on its own, in the zlib format (RFC 1950) at the fastest
/// level. libdeflate writes and reads that format faster than zlib.
///
/// Use it from one thread at a time.
package struct ChunkCompressor: ~Copyable {
    private static let level: Int32 = 1
    /// Compression must save at least one part in this many to be worth the cost of decompression.
    private static let minSaving = 16
    private let state: OpaquePointer

    package init() {
        guard let state = libdeflate_alloc_compressor(Self.level) else { preconditionFailure("out of memory") }
        self.state = state
    }

    deinit {
        libdeflate_free_compressor(state)
    }

    /// Returns the compressed form of `raw`, or nil if that does not save a sixteenth of its size.
    package mutating func compress(_ raw: ByteBuffer) -> ByteBuffer? {
        let limit = raw.readableBytes - raw.readableBytes / Self.minSaving - 1
        guard limit > 0 else { return nil }
        var chunk = ByteBuffer()
        return compress(raw, into: &chunk, limit: limit) ? chunk : nil
    }

    /// Appends the compressed form of `raw` to `output`; returns false, and appends nothing, if it exceeds `limit`
    /// bytes.
    package mutating func compress(_ raw: ByteBuffer, into output: inout ByteBuffer, limit: Int) -> Bool {
        let count = output.writeWithUnsafeMutableBytes(minimumWritableBytes: limit) { space in
            raw.withUnsafeReadableBytes {
                libdeflate_zlib_compress(state, $0.baseAddress, $0.count, space.baseAddress, limit)
            }
        }
        return count > 0
    }
}

/// Decompresses the output of a ``ChunkCompressor``. Use it from one thread at a time.
package struct ChunkDecompressor: ~Copyable {
    /// The maximum compression ratio of a deflate stream: 258 bytes for every 2 bits (RFC 1951).
    private static let maxRatio = 1_032

    private let state: OpaquePointer

    package init() {
        guard let state = libdeflate_alloc_decompressor() else { preconditionFailure("out of memory") }
        self.state = state
    }

    deinit {
        libdeflate_free_decompressor(state)
    }

    /// Decompresses `chunk`, which must be a single stream of exactly `rawBytes` bytes. The caller has checked
    /// `rawBytes` against a limit. Only a buffer of that size is allocated, and only if a chunk of this length can fill
    /// it.
    ///
    /// - Throws: `.invalid` if the chunk is damaged or holds anything else.
    package mutating func decompress(_ chunk: ByteBuffer, rawBytes: Int) throws(WireError) -> ByteBuffer {
        guard Self.canInflate(chunk.readableBytes, to: rawBytes) else {
            throw .invalid("a chunk of \(chunk.readableBytes) bytes cannot inflate to \(rawBytes)")
        }
        var raw = ByteBuffer()
        var isWhole = false
        raw.writeWithUnsafeMutableBytes(minimumWritableBytes: rawBytes) { space in
            let space = UnsafeMutableRawBufferPointer(rebasing: space[..<rawBytes])
            isWhole = chunk.withUnsafeReadableBytes { decompress($0, into: space) }
            return rawBytes
        }
        guard isWhole else { throw .invalid("a chunk does not inflate to \(rawBytes) bytes") }
        return raw
    }

    /// Whether a chunk of `bytes` bytes can hold `rawBytes` bytes. Check this before allocating a buffer for them.
    package static func canInflate(_ bytes: Int, to rawBytes: Int) -> Bool {
        rawBytes > 0 && rawBytes <= bytes * maxRatio
    }

    /// Decompresses `chunk` into `raw`; returns false if it is damaged or not a single stream of exactly that size.
    package mutating func decompress(_ chunk: UnsafeRawBufferPointer, into raw: UnsafeMutableRawBufferPointer) -> Bool {
        var consumed = 0
        var produced = 0
        let result = libdeflate_zlib_decompress_ex(
            state, chunk.baseAddress, chunk.count, raw.baseAddress, raw.count, &consumed, &produced)
        return result == LIBDEFLATE_SUCCESS && consumed == chunk.count && produced == raw.count
    }
}

/// Unpacks the chunks of one snapshot, in order, and verifies them against their checksums and the sender's totals.
package struct SnapshotDecoder: ~Copyable {
    private var decompressor = ChunkDecompressor()
    private var chunks: UInt64 = 0
    private var rawBytes: UInt64 = 0
    private var checksum: UInt32 = 0

    package init() {}

    /// Returns the records of the next chunk.
    ///
    /// - Throws: `.invalid` if the chunk does not inflate to its declared size, `.badChecksum` if the records are
    ///   damaged.
    package mutating func decode(_ chunk: SnapshotChunk) throws(WireError) -> ByteBuffer {
        let raw =
            switch chunk.encoding {
            case .stored: chunk.bytes
            case .zlib: try decompressor.decompress(chunk.bytes, rawBytes: Int(chunk.rawBytes))
            }
        let found = Checksum.crc32(raw)
        guard found == chunk.rawChecksum else { throw .badChecksum(expected: chunk.rawChecksum, found: found) }
        chunks += 1
        rawBytes += UInt64(raw.readableBytes)
        checksum = Checksum.crc32Combine(checksum, chunk.rawChecksum, secondBytes: raw.readableBytes)
        return raw
    }

    /// Whether the snapshot is complete.
    ///
    /// - Parameter records: the number of records found in the chunks.
    package func matches(_ end: SnapshotEnd, records: UInt64) -> Bool {
        chunks == end.chunks && records == end.records && rawBytes == end.rawBytes && checksum == end.checksum
    }
}
