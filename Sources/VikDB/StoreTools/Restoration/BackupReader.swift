import NIOCore
import VikPlatform
import VikStorage
import VikWire

/// Why a backup cannot be read.
package enum BackupError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The file is truncated, damaged, or not a backup. `offset` is the byte at which the problem starts.
    case damaged(offset: UInt64, String)
    /// The file cannot be read, or the store being restored from it cannot be written.
    case storage(StorageError)

    package var description: String {
        switch self {
        case .damaged(let offset, let reason): "the backup is damaged at offset \(offset): \(reason)"
        case .storage(let error): "\(error)"
        }
    }
}

/// Reads a backup sequentially and verifies it along the way: every checksum, every record, and the totals at the end.
/// Needs memory for a few chunks.
package struct BackupReader: ~Copyable {
    /// Returns the next bytes in a buffer of any size, or an empty buffer at the end.
    package typealias Source = () throws(BackupError) -> ByteBuffer

    /// The most chunks that are decompressed at once.
    private static let maxAhead = 8

    package let header: BackupHeader
    /// The index and approximate size of the state.
    package let offer: SnapshotOffer
    private let source: Source
    private var buffer: ByteBuffer
    private let frames: FrameDecoder
    private var decoder: SnapshotDecoder
    private var records: SnapshotRecords
    private var nextSequence: UInt64 = 1
    /// The number of bytes consumed from ``buffer``.
    private var offset: UInt64
    /// Messages that were consumed from ``buffer`` and are not verified yet, with their offsets. The next comes last.
    private var ahead: [(start: UInt64, message: Message)] = []
    private var isOver = false
    /// The cluster's time when the backup was taken. The clock record precedes all user keys.
    private var time = ClusterTime.start
    private var tokenPolicy = TokenPolicy()
    private var tokenList: [Token] = []

    /// - Throws: ``BackupError``, as do all methods.
    package init(_ source: @escaping Source) throws(BackupError) {
        var buffer = ByteBuffer()
        while buffer.readableBytes < BackupHeader.byteCount {
            var more = try source()
            guard more.readableBytes > 0 else { throw .damaged(offset: 0, "its header is incomplete") }
            buffer.writeBuffer(&more)
        }
        let header: BackupHeader
        do throws(WireError) {
            header = try BackupHeader(from: &buffer)
        } catch {
            if case .unknown(field: "kind of file", _) = error {
                throw .damaged(offset: 0, "this is not a VikDB backup")
            }
            throw .damaged(offset: 0, "\(error)")
        }
        var offset = UInt64(BackupHeader.byteCount)
        let frames = FrameDecoder(mode: .messages(.snapshot))
        guard case .snapshotOffer(let offer) = try Self.next(frames, from: &buffer, &offset, source) else {
            throw .damaged(offset: UInt64(BackupHeader.byteCount), "it does not identify the state it contains")
        }
        self.header = header
        self.offer = offer
        self.offset = offset
        self.frames = frames
        self.source = source
        self.buffer = buffer
        decoder = SnapshotDecoder()
        records = SnapshotRecords(of: offer.index)
    }

    /// The number of user keys read so far.
    package private(set) var keyCount: UInt64 = 0
    /// The access tokens, which precede all user keys.
    package var tokens: TokenTable { TokenTable(tokenPolicy, tokenList) }
    /// The number of bytes read from the file so far.
    package var bytesRead: UInt64 { offset }

    /// The cluster's configuration, which is in the first chunk.
    package var configuration: Configuration? {
        records.configuration.flatMap { try? Configuration(from: ByteBuffer(bytes: $0)) }
    }

    /// Returns the records of the next chunk; nil at the end, once the backup is known to be complete.
    package mutating func next() throws(BackupError) -> ByteBuffer? {
        try next { _, _, _ in }
    }

    /// Like ``next()``, but also calls `body` with each user key, its value and its expiry.
    package mutating func next(
        _ body: (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, _ expiration: Expiration?) -> Void
    ) throws(BackupError) -> ByteBuffer? {
        guard !isOver else { return nil }
        if ahead.isEmpty { try readAhead() }
        let (start, message) = ahead.removeLast()
        switch message {
        case .snapshotChunk(let chunk) where chunk.transfer == offer.transfer && chunk.sequence == nextSequence:
            nextSequence += 1
            do throws(WireError) {
                let raw = try decoder.decode(chunk)
                try check(raw, at: start, body)
                return raw
            } catch {
                throw .damaged(offset: start, "\(error)")
            }
        case .snapshotEnd(let end) where end.transfer == offer.transfer:
            guard decoder.matches(end, records: records.count) else {
                throw .damaged(offset: start, "its contents do not match the totals at the end")
            }
            guard configuration != nil else {
                throw .damaged(offset: start, "it has no cluster configuration")
            }
            guard buffer.readableBytes == 0, try source().readableBytes == 0 else {
                throw .damaged(offset: offset, "there is extra data after its end")
            }
            isOver = true
            return nil
        default: throw .damaged(offset: start, "a part is missing, or belongs to another backup")
        }
    }

    /// Takes the next message and the chunks that are already buffered, and decompresses them in parallel, because that
    /// is most of the work. Damage in a later one is left for its turn, so that the first damage is reported.
    private mutating func readAhead() throws(BackupError) {
        var start = offset
        var batch = [(start: start, message: try Self.next(frames, from: &buffer, &offset, source))]
        while batch.count < Self.maxAhead, case .snapshotChunk = batch[batch.count - 1].message {
            var rest = buffer
            start = offset
            guard let message = try? Self.next(frames, from: &rest, &offset, { ByteBuffer() }) else { break }
            batch.append((start, message))
            buffer = rest
        }
        ahead = batch.parallelMap { ($0.start, Self.decompressed($0.message)) }.reversed()
    }

    /// A chunk in its stored form; any other message, or a damaged chunk, unchanged.
    private static func decompressed(_ message: Message) -> Message {
        guard case .snapshotChunk(let chunk) = message, chunk.encoding == .zlib else { return message }
        var decompressor = ChunkDecompressor()
        guard let raw = try? decompressor.decompress(chunk.bytes, rawBytes: Int(chunk.rawBytes)) else { return message }
        return .snapshotChunk(
            SnapshotChunk(
                term: chunk.term, transfer: chunk.transfer, sequence: chunk.sequence, encoding: .stored,
                rawBytes: chunk.rawBytes, rawChecksum: chunk.rawChecksum, bytes: raw))
    }

    private mutating func check(
        _ raw: ByteBuffer, at start: UInt64,
        _ body: (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, _ expiration: Expiration?) -> Void
    ) throws(WireError) {
        var keys: UInt64 = 0
        let outcome: Result<Void, SnapshotError> = raw.withUnsafeReadableBytes { bytes in
            Result { () throws(SnapshotError) in
                try records.forEach(in: bytes) { key, value in
                    guard key[0] == KeySpace.user.rawValue else {
                        switch ClusterRecord(key: InternalKey.userKey(key)) {
                        case .clock: time = ClusterClock(value)?.time ?? .start
                        case .tokenPolicy: tokenPolicy = TokenPolicy(value) ?? tokenPolicy
                        case .token(let name): if let token = Token(name: name, value) { tokenList.append(token) }
                        default: break
                        }
                        return
                    }
                    keys += 1
                    guard InternalKey.hasHead(key) else { return body(InternalKey.userKey(key), value, nil) }
                    body(
                        InternalKey.userKey(key), ValueHead.value(of: value),
                        ValueHead(of: value)?.expiration?.relative(to: time))
                }
            }
        }
        keyCount += keys
        do throws(SnapshotError) {
            try outcome.get()
        } catch {
            throw .invalid("\(error)")
        }
    }

    private static func next(
        _ frames: FrameDecoder, from buffer: inout ByteBuffer, _ offset: inout UInt64, _ source: Source
    ) throws(BackupError) -> Message {
        while true {
            let before = buffer.readableBytes
            do throws(WireError) {
                if let frame = try frames.next(from: &buffer) {
                    let message = try Message(from: frame)
                    offset += UInt64(before - buffer.readableBytes)
                    return message
                }
            } catch {
                throw .damaged(offset: offset, "\(error)")
            }
            var more = try source()
            guard more.readableBytes > 0 else { throw .damaged(offset: offset, "it ends early") }
            buffer.discardReadBytes()
            buffer.writeBuffer(&more)
        }
    }
}
