import NIOCore
import VikGateway
import VikWire

/// Key-value pairs as JSON lines, `{"key":"<base64>","value":"<base64>"}`. `vikdb export` writes this format.
/// `vikdb import` reads it, and also accepts the output of `vikdb scan -output json`.
package enum PairLines {
    package static func write(
        key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer, _ expiration: Expiration? = nil,
        into buffer: inout ByteBuffer
    ) {
        // The writer takes the buffer over, so that appending does not copy it.
        var json = JSONWriter(appendingTo: exchange(&buffer, with: ByteBuffer()))
        json.beginObject()
        json.field("key", base64: Array(key).span)
        json.field("value", base64: Array(value).span)
        switch expiration {
        case .at, nil: break
        case let expiration?: json.writeExpiration(expiration)
        }
        json.endObject()
        json.endLine()
        buffer = json.bytes
    }
}
