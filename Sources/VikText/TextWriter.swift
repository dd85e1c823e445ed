import NIOCore

/// Appends short pieces of text to memory of a fixed size, and traps rather than overflow it. `ByteBuffer` checks its
/// capacity and ownership for every piece, which takes ten times as long as copying it.
@usableFromInline
package struct TextWriter: ~Copyable {
    /// The length of the largest `UInt64` in decimal.
    @inlinable package static var maxDigits: Int { 20 }

    @usableFromInline let memory: UnsafeMutableRawBufferPointer
    @usableFromInline var count: Int = 0

    /// - Parameter memory: must outlive the writer.
    @inlinable
    package init(_ memory: UnsafeMutableRawBufferPointer) { self.memory = memory }

    @inlinable
    package var written: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: memory.baseAddress, count: count) }

    @inlinable @inline(__always)
    mutating func claim(_ bytes: Int) -> UnsafeMutableRawPointer {
        precondition(bytes <= memory.count - count, "the text is longer than announced")
        defer { count += bytes }
        return memory.baseAddress! + count
    }

    @inlinable @inline(__always)
    package mutating func write(bytes: UnsafeRawBufferPointer) {
        if let start = bytes.baseAddress { claim(bytes.count).copyMemory(from: start, byteCount: bytes.count) }
    }

    package mutating func write(bytes: [UInt8]) { bytes.withUnsafeBytes { write(bytes: $0) } }

    @inlinable @inline(__always)
    package mutating func write(_ text: StaticString) {
        write(bytes: UnsafeRawBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }

    /// Writes the lowest bytes of a word, lowest first. There must be room for all eight.
    @inlinable @inline(__always)
    package mutating func write(first bytes: Int, bytesOf word: UInt64) {
        claim(8).storeBytes(of: word.littleEndian, as: UInt64.self)
        count -= 8 - bytes
    }

    package mutating func write(string: String) {
        var string = string
        string.withUTF8 { write(bytes: UnsafeRawBufferPointer($0)) }
    }

    package mutating func write(decimal number: UInt64) {
        var digits = 1
        var rest = number / 10
        while rest > 0 {
            digits += 1
            rest /= 10
        }
        let start = claim(digits)
        rest = number
        for offset in (0..<digits).reversed() {
            start.storeBytes(of: UInt8(ascii: "0") + UInt8(rest % 10), toByteOffset: offset, as: UInt8.self)
            rest /= 10
        }
    }
}

extension ByteBuffer {
    /// Appends what `body` writes, which must be no more than `bytes`.
    @inlinable @inline(__always)
    package mutating func writeText(atMost bytes: Int, _ body: (inout TextWriter) -> Void) {
        writeWithUnsafeMutableBytes(minimumWritableBytes: bytes) { memory in
            var text = TextWriter(memory)
            body(&text)
            return text.written.count
        }
    }
}
