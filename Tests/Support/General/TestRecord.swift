import NIOCore
import VikWire

/// One snapshot record, encoded and decoded straight from the specified layout, independently of the engine's code.
package struct TestRecord: Equatable {
    package var space: UInt8
    package var key: [UInt8]
    package var index: LogIndex
    package var ordinal: UInt32
    package var kind: UInt8
    package var value: [UInt8]

    package init(
        space: UInt8 = 1, key: [UInt8], index: LogIndex, ordinal: UInt32 = 0, kind: UInt8 = 1, value: [UInt8]
    ) {
        self.space = space
        self.key = key
        self.index = index
        self.ordinal = ordinal
        self.kind = kind
        self.value = value
    }

    package func write(into chunk: inout ByteBuffer) {
        chunk.writeMultipleIntegers(UInt16(1 + key.count + 13), UInt32(value.count), space)
        chunk.writeBytes(key)
        chunk.writeMultipleIntegers(index.rawValue, ordinal, kind)
        chunk.writeBytes(value)
    }

    package static func chunk(_ records: TestRecord...) -> ByteBuffer {
        var chunk = ByteBuffer()
        for record in records { record.write(into: &chunk) }
        return chunk
    }

    /// Nil unless `chunk` consists of complete records with valid lengths.
    package static func decode(_ chunk: ByteBuffer) -> [TestRecord]? {
        var chunk = chunk
        var records: [TestRecord] = []
        while chunk.readableBytes > 0 {
            guard let (keyLength, valueLength) = chunk.readMultipleIntegers(as: (UInt16, UInt32).self),
                (15...4_110).contains(keyLength), valueLength <= 1 << 20,
                let space: UInt8 = chunk.readInteger(), let key = chunk.readBytes(length: Int(keyLength) - 14),
                let (index, ordinal, kind) = chunk.readMultipleIntegers(as: (UInt64, UInt32, UInt8).self),
                let value = chunk.readBytes(length: Int(valueLength))
            else { return nil }
            records.append(
                TestRecord(space: space, key: key, index: LogIndex(index), ordinal: ordinal, kind: kind, value: value))
        }
        return records
    }

    /// Whether these are the records of a snapshot of `index`.
    package static func isSnapshot(_ records: [TestRecord], of index: LogIndex) -> Bool {
        let stems = records.map { [$0.space] + $0.key }
        return records.allSatisfy { record in
            (record.space == 1 || record.space == 0 && record.key == Array("configuration".utf8)) && record.kind == 1
                && (1...index).contains(record.index) && record.ordinal < 1_000
        }
            && zip(stems, stems.dropFirst()).allSatisfy { $0.lexicographicallyPrecedes($1) }
    }
}
