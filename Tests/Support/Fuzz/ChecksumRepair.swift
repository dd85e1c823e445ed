import NIOCore
import VikTestSupport
import VikWire

/// Corrects the checksums of a mutated file according to docs/storage-format.md, so that a parser sees what lies behind
/// them. Each repair stops at the first part whose lengths do not fit the file, and leaves that for the parser to find.
struct ChecksumRepair {
    private(set) var file: ByteBuffer

    init(_ bytes: [UInt8]) { file = ByteBuffer(bytes: bytes) }

    /// A header of `size` bytes, which ends with its checksum.
    mutating func header(size: Int, at start: Int = 0) {
        guard start + size <= file.writerIndex else { return }
        file.setInteger(checksum(of: start..<start + size - 4), at: start + size - 4)
    }

    // MARK: The log

    mutating func segment() {
        header(size: 64)
        guard let number: UInt32 = file.getInteger(at: 12) else { return }
        var start: Int = 64
        // A record's place is never 0, so that is where the zeros begin.
        while let (length, place) = file.getMultipleIntegers(at: start + 4, as: (UInt32, UInt64).self), place != 0 {
            let end: Int = start + 32 + (Int(length) + 7) / 8 * 8
            guard end <= file.writerIndex else { return }
            file.setInteger(UInt64(number) << 32 | UInt64(start), at: start + 8)
            file.setInteger(checksum(of: start + 4..<end), at: start)
            start = end
        }
    }

    // MARK: Tables

    mutating func manifest(number: UInt64) {
        header(size: 24)
        var start: Int = 24
        while let (length, _, durable) = file.getMultipleIntegers(at: start, as: (UInt32, UInt32, UInt64).self) {
            let end: Int = start + 16 + Int(length)
            guard end <= file.writerIndex else { return }
            var prefix = ByteBuffer()
            prefix.writeMultipleIntegers(number, UInt64(start), length, durable)
            file.setInteger(checksum(of: start + 16..<end, seed: Checksum.crc32(prefix)), at: start + 4)
            start = end
        }
    }

    mutating func table(number: UInt64) {
        let footer: Int = file.writerIndex - 60
        guard footer >= 0 else { return }
        if let index = block(withHandleAt: footer) {
            for data in dataBlocks(listedIn: index) { trailer(of: data, fileNumber: number) }
        }
        for handle in [footer, footer + 12, footer + 24] {
            if let block = block(withHandleAt: handle) { trailer(of: block, fileNumber: number) }
        }
        header(size: 52, at: footer)
    }

    private func block(withHandleAt handle: Int) -> Range<Int>? {
        guard let (offset, length) = file.getMultipleIntegers(at: handle, as: (UInt64, UInt32).self),
            offset <= file.writerIndex, Int(offset) + Int(length) + 6 <= file.writerIndex
        else { return nil }
        return Int(offset)..<Int(offset) + Int(length)
    }

    private func dataBlocks(listedIn index: Range<Int>) -> [Range<Int>] {
        guard index.count >= 4, let restarts: UInt32 = file.getInteger(at: index.upperBound - 4) else { return [] }
        let end: Int = index.upperBound - 4 * Int(restarts) - 4
        var blocks: [Range<Int>] = []
        var entry: Int = index.lowerBound
        while entry < end, let keyLength: UInt16 = file.getInteger(at: entry + 2) {
            let handle: Int = entry + 8 + Int(keyLength)
            if let block = block(withHandleAt: handle) { blocks.append(block) }
            entry = handle + 12
        }
        return blocks
    }

    private mutating func trailer(of block: Range<Int>, fileNumber: UInt64) {
        var place = ByteBuffer()
        place.writeMultipleIntegers(fileNumber, UInt64(block.lowerBound))
        // The kind and the compression follow the contents.
        let contents: UInt32 = checksum(of: block.lowerBound..<block.upperBound + 2)
        file.setInteger(Checksum.crc32(place, seed: contents), at: block.upperBound + 2)
    }

    // MARK: Backups and archives

    mutating func backup() {
        header(size: BackupHeader.byteCount)
        var start: Int = BackupHeader.byteCount
        while let length: UInt32 = file.getInteger(at: start) {
            let body: Int = start + Frame.headerBytes
            let end: Int = body + Int(length)
            guard end <= file.writerIndex else { return }
            file.setInteger(checksum(of: body..<end, seed: checksum(of: start + 4..<start + 8)), at: start + 8)
            start = end
        }
    }

    mutating func entryRun() {
        guard file.writerIndex >= EntryRun.headerBytes else { return }
        file.setInteger(checksum(of: EntryRun.headerBytes..<file.writerIndex), at: EntryRun.headerBytes - 8)
        header(size: EntryRun.headerBytes)
    }

    private func checksum(of range: Range<Int>, seed: UInt32 = 0) -> UInt32 {
        file.withUnsafeReadableBytes { Checksum.crc32(UnsafeRawBufferPointer(rebasing: $0[range]), seed: seed) }
    }
}
