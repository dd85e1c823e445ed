import NIOCore
import Testing
import VikPlatform
import VikTestSupport
import VikWire

/// The bytes of a table, read and forged according to docs/storage-format.md, without the engine's code.
package struct TableBytes {
    package struct Block {
        package var offset: Int
        /// Bytes of the contents as stored.
        package var length: Int

        package var contents: Range<Int> { offset..<offset + length }
    }

    package static let trailerBytes = 6
    package static let footerBytes = 60

    package let path: String
    package let number: UInt64
    package var bytes: [UInt8]

    /// The newest table in `directory`.
    package init(in directory: String, _ fileSystem: MemoryFileSystem) throws {
        let name = try #require(try fileSystem.list(directory).last { $0.hasSuffix(".sst") })
        path = directory + "/" + name
        number = try #require(UInt64(name.dropLast(4)))
        bytes = try #require(fileSystem.contents(of: path))
    }

    /// The table's format version.
    package var version: UInt32 { integer(at: bytes.count - Self.footerBytes + 44) }

    package func integer<Number: FixedWidthInteger>(at offset: Int) -> Number {
        ByteBuffer(bytes: bytes).getInteger(at: offset)!
    }

    package mutating func set(_ number: some FixedWidthInteger, at offset: Int) {
        let encoded = Array(ByteBuffer(integer: number).readableBytesView)
        bytes.replaceSubrange(offset..<offset + encoded.count, with: encoded)
    }

    /// The block whose handle is at `offset`.
    package func block(at offset: Int) -> Block {
        Block(offset: Int(integer(at: offset) as UInt64), length: Int(integer(at: offset + 8) as UInt32))
    }

    /// Found through the index, whose entries have whole keys.
    package var dataBlocks: [Block] {
        let index = block(at: bytes.count - Self.footerBytes)
        let restarts = Int(integer(at: index.offset + index.length - 4) as UInt32)
        let end = index.offset + index.length - 4 * restarts - 4
        var blocks: [Block] = []
        var offset = index.offset
        while offset < end {
            let handle = offset + 8 + Int(integer(at: offset + 2) as UInt16)
            blocks.append(block(at: handle))
            offset = handle + 12
        }
        return blocks
    }

    package func compression(of block: Block) -> UInt8 {
        bytes[block.offset + block.length + 1]
    }

    /// Corrects the checksum of a block.
    package mutating func seal(_ block: Block) {
        let trailer = block.offset + block.length
        var place = ByteBuffer()
        place.writeMultipleIntegers(bytes[trailer], bytes[trailer + 1], number, UInt64(block.offset))
        let contents = Checksum.crc32(ByteBuffer(bytes: bytes[block.contents]))
        set(Checksum.crc32(place, seed: contents), at: trailer + 2)
    }

    /// Corrects the checksum of the footer.
    package mutating func sealFooter() {
        let start = bytes.count - Self.footerBytes
        set(Checksum.crc32(ByteBuffer(bytes: bytes[start..<start + 48])), at: start + 48)
    }

    package func write(to fileSystem: MemoryFileSystem) throws {
        try fileSystem.open(path, .readWrite).write(ByteBuffer(bytes: bytes), at: 0)
    }
}
