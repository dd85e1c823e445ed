import NIOCore

/// Writes fields into space that was reserved for all of them at once. A `ByteBuffer` takes hundreds of instructions
/// for each field, which matters for those of every write.
package struct FieldWriter {
    private let space: UnsafeMutableRawBufferPointer
    private var offset: Int = 0

    /// - Parameter body: must fill `space`.
    fileprivate static func fill(_ space: UnsafeMutableRawBufferPointer, _ body: (inout FieldWriter) -> Void) {
        var writer = FieldWriter(space: space)
        body(&writer)
        precondition(writer.offset == space.count, "the fields have the announced size")
    }

    package mutating func write(_ number: UInt8) { store(number) }
    package mutating func write(_ number: UInt16) { store(number) }
    package mutating func write(_ number: UInt32) { store(number) }
    package mutating func write(_ number: UInt64) { store(number) }

    package mutating func write(_ bytes: [UInt8]) {
        bytes.withUnsafeBytes { take($0.count).copyMemory(from: $0) }
    }

    private mutating func store<Number: FixedWidthInteger & BitwiseCopyable>(_ number: Number) {
        take(MemoryLayout<Number>.size).storeBytes(of: number.bigEndian, as: Number.self)
    }

    private mutating func take(_ count: Int) -> UnsafeMutableRawBufferPointer {
        precondition(offset + count <= space.count, "the fields have the announced size")
        offset += count
        return UnsafeMutableRawBufferPointer(rebasing: space[(offset - count)..<offset])
    }
}

extension ByteBuffer {
    /// Appends fields of exactly `count` bytes.
    mutating func writeFields(count: Int, _ body: (inout FieldWriter) -> Void) {
        writeWithUnsafeMutableBytes(minimumWritableBytes: count) { space in
            FieldWriter.fill(UnsafeMutableRawBufferPointer(rebasing: space[..<count]), body)
            return count
        }
    }
}

extension [UInt8] {
    /// Encodes fields of exactly `count` bytes.
    package init(fieldBytes count: Int, _ body: (inout FieldWriter) -> Void) {
        self.init(repeating: 0, count: count)
        withUnsafeMutableBytes { FieldWriter.fill($0, body) }
    }
}
