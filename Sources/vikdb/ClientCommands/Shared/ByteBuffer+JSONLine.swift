import NIOCore

extension ByteBuffer {
    /// A node's JSON response without its final newline, which nodes before 0.10 do not send.
    var jsonLine: String {
        let hasNewline = readableBytesView.last == UInt8(ascii: "\n")
        return String(decoding: readableBytesView.dropLast(hasNewline ? 1 : 0), as: UTF8.self)
    }
}
