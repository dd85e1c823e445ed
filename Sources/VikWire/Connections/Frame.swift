import CVikDeflate
import CVikZlib
import NIOCore

/// A frame of the replication protocol whose checksum was verified, but whose body was not decoded yet.
///
/// `body` is a slice of the buffer that the frame was read from. Integers are big-endian here and everywhere.
///
///     offset size
///     0      4    length N of the body
///     4      1    type
///     5      1    flags, 0
///     6      2    reserved, 0
///     8      4    CRC-32 of bytes 4..<8 and of the body
///     12     N    body
package struct Frame: Equatable, Sendable {
    package static let headerBytes = 12

    package let type: MessageType
    package let body: ByteBuffer

    /// The checksum of a frame, given all of its bytes.
    fileprivate static func checksum(of frame: UnsafeRawBufferPointer) -> UInt32 {
        let head = Checksum.crc32(UnsafeRawBufferPointer(rebasing: frame[4..<8]))
        return Checksum.crc32(UnsafeRawBufferPointer(rebasing: frame[headerBytes...]), seed: head)
    }
}

extension MessageType {
    /// The kind of connection that carries frames of this type; nil for those sent before that is agreed.
    package var channel: PeerChannel? {
        switch self {
        case .append, .forwardedWrite, .forwardedReply, .peerRequest, .peerReply: .bulk
        case .voteRequest, .voteReply, .appendReply, .heartbeat, .heartbeatReply, .readIndexRequest, .readIndexReply,
            .snapshotReply, .timeoutNow, .storeVerdict, .expeditedReply, .labelRequest, .labelReply:
            .control
        case .snapshotOffer, .snapshotChunk, .snapshotEnd: .snapshot
        case .hello, .helloReply, .authenticationProof, .joinRequest, .joinReply, .addressRequest, .addressReply:
            nil
        }
    }

    /// The possible sizes of a body of this type, in bytes, so that a wrong length is rejected before the body arrives.
    fileprivate var bodyBytes: ClosedRange<Int> {
        switch self {
        case .hello, .helloReply: Hello.prefixBytes...WireLimits.maxHelloBodyBytes
        case .voteRequest: 25...25
        case .voteReply: 9...9
        case .append: AppendRequest.fixedBytes...WireLimits.maxFrameBodyBytes
        case .appendReply: 17...33
        case .heartbeat: 24...24
        case .heartbeatReply: 24...30
        case .readIndexRequest: 16...16
        case .readIndexReply: 24...24
        case .snapshotOffer: 40...40
        case .snapshotChunk:
            SnapshotChunk.fixedBytes + 1...SnapshotChunk.fixedBytes + WireLimits.maxSnapshotChunkBytes
        case .snapshotEnd: 44...44
        case .snapshotReply: 25...25
        case .timeoutNow: 8...8
        case .storeVerdict: 25...25
        case .labelRequest: 16...16
        case .labelReply: 8...32
        case .forwardedWrite: ForwardedWrite.bodyBytes
        case .forwardedReply: ForwardedReply.bodyBytes
        case .expeditedReply: ForwardedReply.bodyBytes.lowerBound...ForwardedReply.maxExpeditedBytes
        case .peerRequest: PeerRequest.bodyBytes
        case .peerReply: PeerReply.bodyBytes
        case .authenticationProof: AuthenticationProof.bodyBytes...AuthenticationProof.bodyBytes
        case .joinRequest: Hello.prefixBytes...WireLimits.maxHelloBodyBytes
        case .addressRequest: 24...24
        case .addressReply: 41...WireLimits.maxAddressReplyBodyBytes
        case .joinReply: 1...WireLimits.maxJoinReplyBodyBytes
        }
    }
}

/// Appends frames to a buffer that the caller reuses. No message or entry costs an allocation, and entries are copied
/// as they were encoded.
package enum FrameEncoder {
    package static func write(_ message: Message, into buffer: inout ByteBuffer) {
        write(message.type, into: &buffer) { message.writeBody(into: &$0) }
    }

    package static func write(hello: Hello, into buffer: inout ByteBuffer) {
        write(.hello, into: &buffer) { hello.writeBody(into: &$0) }
    }

    package static func write(helloReply: Hello, into buffer: inout ByteBuffer) {
        write(.helloReply, into: &buffer) { helloReply.writeBody(into: &$0) }
    }

    package static func write(_ proof: AuthenticationProof, into buffer: inout ByteBuffer) {
        write(.authenticationProof, into: &buffer) { proof.writeBody(into: &$0) }
    }

    package static func write(_ request: JoinRequest, into buffer: inout ByteBuffer) {
        write(.joinRequest, into: &buffer) { request.writeBody(into: &$0) }
    }

    package static func write(_ reply: JoinReply, into buffer: inout ByteBuffer) {
        write(.joinReply, into: &buffer) { reply.writeBody(into: &$0) }
    }

    package static func write(_ request: AddressRequest, into buffer: inout ByteBuffer) {
        write(.addressRequest, into: &buffer) { request.writeBody(into: &$0) }
    }

    package static func write(_ reply: AddressReply, into buffer: inout ByteBuffer) {
        write(.addressReply, into: &buffer) { reply.writeBody(into: &$0) }
    }

    private static func write(_ type: MessageType, into buffer: inout ByteBuffer, body: (inout ByteBuffer) -> Void) {
        let start = buffer.writerIndex
        buffer.writeMultipleIntegers(UInt32(0), type.rawValue, UInt8(0), UInt16(0), UInt32(0))
        body(&buffer)
        let length = buffer.writerIndex - start - Frame.headerBytes
        precondition(type.bodyBytes.contains(length), "the sender respects the limits that the receiver checks")
        let offset = start - buffer.readerIndex
        let checksum = buffer.withUnsafeReadableBytes {
            Frame.checksum(of: UnsafeRawBufferPointer(rebasing: $0[offset...]))
        }
        buffer.setInteger(UInt32(length), at: start)
        buffer.setInteger(checksum, at: start + 8)
    }
}

/// Splits the bytes of one direction of a connection into frames and verifies them.
///
/// It has no buffer of its own and allocates nothing, so a length is checked before it can cost memory. After an error
/// the connection cannot be used any more.
package struct FrameDecoder: Sendable {
    /// The frames that the state of the connection allows.
    package enum Mode: Equatable, Sendable {
        /// Each side's first frame if the cluster has a secret.
        case authenticationProof
        /// The dialler's first frame, or its first one after the proof: a Hello, JoinRequest or AddressRequest.
        case hello
        /// The reply to a Hello.
        case helloReply
        /// The reply to a JoinRequest.
        case joinReply
        case addressReply
        /// The messages that belong on this kind of connection.
        case messages(PeerChannel)
        /// None: an acceptor sends nothing after its reply.
        case nothing
    }

    package var mode: Mode

    package init(mode: Mode) {
        self.mode = mode
    }

    /// Removes the next whole frame from `buffer`; returns nil, and removes nothing, if the frame is not complete yet.
    ///
    /// - Throws: `.http` if the other side speaks HTTP; `.unknown` for a type that is undefined or not allowed in this
    ///   ``Mode``, or for an undefined flag; `.tooLarge` or `.truncated` for a length that the type cannot have;
    ///   `.badChecksum`.
    package func next(from buffer: inout ByteBuffer) throws(WireError) -> Frame? {
        guard
            let (length, rawType, flags, reserved, checksum) = buffer.peekMultipleIntegers(
                as: (UInt32, UInt8, UInt8, UInt16, UInt32).self)
        else { return nil }
        guard let type = MessageType(rawValue: rawType), allows(type) else {
            throw isHTTP(length) ? .http : .frameType(rawType)
        }
        let sizes = type.bodyBytes
        guard flags == 0 else { throw .unknown(field: "frame flags", value: UInt64(flags)) }
        guard reserved == 0 else { throw .unknown(field: "frame reserved field", value: UInt64(reserved)) }
        guard length <= sizes.upperBound else {
            throw .tooLarge(field: "frame body", value: UInt64(length), limit: UInt64(sizes.upperBound))
        }
        guard length >= sizes.lowerBound else { throw .truncated("frame body") }
        let total = Frame.headerBytes + Int(length)
        guard buffer.readableBytes >= total else { return nil }
        let computed = buffer.withUnsafeReadableBytes {
            Frame.checksum(of: UnsafeRawBufferPointer(rebasing: $0[..<total]))
        }
        guard computed == checksum else { throw .badChecksum(expected: computed, found: checksum) }
        buffer.moveReaderIndex(forwardBy: Frame.headerBytes)
        return Frame(type: type, body: buffer.readSlice(length: Int(length))!)
    }

    /// Whether the bytes of a frame's length begin an HTTP request or response. No frame is that long.
    private func isHTTP(_ length: UInt32) -> Bool {
        ["HTTP", "GET ", "HEAD", "POST", "PUT ", "DELE"].contains { (start: StaticString) in
            start.withUTF8Buffer { $0.reduce(0) { $0 << 8 | UInt32($1) } } == length
        }
    }

    private func allows(_ type: MessageType) -> Bool {
        switch mode {
        case .authenticationProof: type == .authenticationProof
        case .hello: type == .hello || type == .joinRequest || type == .addressRequest
        case .addressReply: type == .addressReply
        case .helloReply: type == .helloReply
        case .joinReply: type == .joinReply
        case .messages(let channel): type.channel == channel
        case .nothing: false
        }
    }
}

/// CRC-32 (IEEE 802.3, as in zlib), the checksum of frames, log records, table blocks and small files.
///
/// Computed by libdeflate, which uses carry-less multiplication. With zlib's own implementation, checksums took a fifth
/// of the time of a scan (see also docs/decisions/0003-crc32-by-libdeflate.md).
package enum Checksum {
    /// The checksum of `bytes`, continuing from `seed`, the checksum of the bytes before them.
    package static func crc32(_ bytes: UnsafeRawBufferPointer, seed: UInt32 = 0) -> UInt32 {
        guard let base = bytes.baseAddress else { return seed }
        return libdeflate_crc32(seed, base, bytes.count)
    }

    /// The checksum of two parts together, given the checksum of each and the size of the second one in bytes.
    package static func crc32Combine(_ first: UInt32, _ second: UInt32, secondBytes: Int) -> UInt32 {
        UInt32(truncatingIfNeeded: CVikZlib.crc32_combine(UInt(first), UInt(second), secondBytes))
    }

    /// The checksum of the readable bytes of `buffer`.
    package static func crc32(_ buffer: ByteBuffer, seed: UInt32 = 0) -> UInt32 {
        buffer.withUnsafeReadableBytes { crc32($0, seed: seed) }
    }
}
