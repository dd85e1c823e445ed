import NIOCore
import Testing
import VikGateway
import VikTestSupport
import VikWire

/// Bodies as commands of the replicated log.
@Suite struct RequestBodyTests {
    /// Decoding the value in place produces the same command as copying it in.
    @Test(arguments: [0, 1, 2, 3, 255, 1 << 20]) func decodingAValueInPlaceProducesTheSameCommand(valueBytes: Int)
        throws
    {
        let value = (0..<valueBytes).map { UInt8(truncatingIfNeeded: $0 &* 7) }
        for key in [[0], [UInt8](repeating: 0xFF, count: 4_096)] as [[UInt8]] {
            let plain = ByteBuffer(string: #"{"value":"\#(base64(value))"}"#)
            let escaped = ByteBuffer(string: #"{"value":"\#(base64(value).replacing("/", with: "\\/"))"}"#)
            let expected = Command.put(key: key, value: value)
            #expect(try RequestBody.put(key: key, plain, GatewayLimits()).command == expected)
            #expect(try RequestBody.put(key: key, escaped, GatewayLimits()).command == expected)
        }
    }

    /// An error at the end is found after most of the value has been decoded.
    @Test func valueWithInvalidBase64AtItsEndIsRejected() {
        for text in ["YWJjZGVmZ", "YWJjZGVmZ2hpa*==", "YWJjZGVmZ2hp=", "YWJjZGVmZ2hpa9=="] {
            #expect(throws: HTTPFailure.self) {
                try RequestBody.put(key: [1], ByteBuffer(string: #"{"value":"\#(text)"}"#), GatewayLimits())
            }
        }
    }
}
