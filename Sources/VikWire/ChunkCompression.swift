import CVikZlib
import NIOCore

/// Compresses chunks of a snapshot or blocks of a table, each on its own, in the zlib format (RFC 1950) at the fastest
/// level.
///
/// Keeps zlib's state, because setting it up costs more than reusing it. Use it from one thread at a time.
package struct ChunkCompressor: ~Copyable {
    private static let level: Int32 = 1
    /// Compression must save at least one part in this many to be worth the cost of decompression.
    private static let minSaving = 16
    /// On the heap, because zlib's state points back to it.
    private let stream: UnsafeMutablePointer<z_stream>

    package init() {
        stream = .allocate(capacity: 1)
        stream.initialize(to: z_stream())
        let code = deflateInit_(stream, Self.level, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size))
        precondition(code == Z_OK, "zlib failed to initialize: version mismatch or out of memory")
    }

    deinit {
        deflateEnd(stream)
        stream.deallocate()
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
        deflateReset(stream)
        var isWhole = false
        output.writeWithUnsafeMutableBytes(minimumWritableBytes: limit) { space in
            let space = UnsafeMutableRawBufferPointer(rebasing: space[..<limit])
            isWhole = raw.withUnsafeReadableBytes { run(stream, on: $0, into: space, deflate) } == Z_STREAM_END
            return isWhole ? limit - Int(stream.pointee.avail_out) : 0
        }
        return isWhole
    }
}

/// Decompresses the output of a ``ChunkCompressor``. Keeps zlib's state for reuse. Use it from one thread at a time.
package struct ChunkDecompressor: ~Copyable {
    /// The maximum compression ratio of a deflate stream: 258 bytes for every 2 bits (RFC 1951).
    private static let maxRatio = 1_032

    private let stream: UnsafeMutablePointer<z_stream>

    package init() {
        stream = .allocate(capacity: 1)
        stream.initialize(to: z_stream())
        let code = inflateInit_(stream, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size))
        precondition(code == Z_OK, "zlib failed to initialize: version mismatch or out of memory")
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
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
        inflateReset(stream)
        return run(stream, on: chunk, into: raw, inflate) == Z_STREAM_END
            && stream.pointee.avail_out == 0 && stream.pointee.avail_in == 0
    }
}

/// Runs `step` once over all of `input`, into `output`. `stream` then says how much of both was used.
private func run(
    _ stream: UnsafeMutablePointer<z_stream>, on input: UnsafeRawBufferPointer,
    into output: UnsafeMutableRawBufferPointer, _ step: (z_streamp, Int32) -> Int32
) -> Int32 {
    // zlib only reads from it; the type predates its use of const.
    stream.pointee.next_in = UnsafeMutablePointer(mutating: input.bindMemory(to: Bytef.self).baseAddress)
    stream.pointee.avail_in = uInt(input.count)
    stream.pointee.next_out = output.bindMemory(to: Bytef.self).baseAddress
    stream.pointee.avail_out = uInt(output.count)
    return step(stream, Z_FINISH)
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
