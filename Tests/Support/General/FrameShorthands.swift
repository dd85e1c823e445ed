import NIOCore
import VikWire

extension MessageType {
    /// The state of a connection that allows frames of this type.
    package var mode: FrameDecoder.Mode {
        switch self {
        case .hello, .joinRequest, .addressRequest: .hello
        case .addressReply: .addressReply
        case .helloReply: .helloReply
        case .joinReply: .joinReply
        case .authenticationProof: .authenticationProof
        default: .messages(channel!)
        }
    }
}

extension ByteBuffer {
    /// A frame with the right length and checksum, whatever its body.
    package static func frame(_ type: MessageType, _ body: ByteBuffer) -> ByteBuffer {
        var frame = ByteBuffer()
        frame.writeMultipleIntegers(UInt32(body.readableBytes), type.rawValue, UInt8(0), UInt16(0))
        let head = Checksum.crc32(frame.getSlice(at: 4, length: 4)!)
        frame.writeInteger(Checksum.crc32(body, seed: head))
        frame.writeImmutableBuffer(body)
        return frame
    }

    /// The type of this frame.
    package var messageType: MessageType { getInteger(at: readerIndex + 4).flatMap(MessageType.init(rawValue:))! }

    package var body: ByteBuffer {
        getSlice(at: readerIndex + Frame.headerBytes, length: readableBytes - Frame.headerBytes)!
    }
}
