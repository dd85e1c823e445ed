import NIOCore

extension ByteBuffer {
    /// A node's JSON response without its final newline.
    var jsonLine: String { String(decoding: readableBytesView.dropLast(), as: UTF8.self) }
}
