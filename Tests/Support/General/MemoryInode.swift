import Glibc

/// One file: its bytes on the medium, its bytes in the cache, and the changes between them in order.
struct Inode {
    private(set) var current = Content()
    private(set) var durable = Content()
    private var pending: [Change] = []
    /// The sectors of failed syncs. Nothing that is written to one reaches the medium until it has left the cache.
    private var stuckSectors: Set<Int> = []
    var openCount = 0

    private static let sectorBytes = 512
    /// Linux caches files in folios of up to this size, and drops only whole ones.
    private static let folioBytes = 2 << 20

    enum Change {
        case write(offset: Int, bytes: [UInt8])
        case resize(Int)
    }

    mutating func apply(_ change: Change) {
        current.apply(change)
        guard case .write(let offset, let bytes) = change, !stuckSectors.isEmpty else { return pending.append(change) }
        for (sector, range) in sectors(offset..<offset + bytes.count) where !stuckSectors.contains(sector) {
            pending.append(Self.piece(range, of: bytes, at: offset))
        }
    }

    mutating func sync() {
        for change in pending { durable.apply(change) }
        pending = []
    }

    /// The cache holds the bytes and is marked clean, but they never reach the medium.
    mutating func failSync(_ cache: MemoryFileSystem.PageCache) {
        for case .write(let offset, let bytes) in pending where cache == .losesRewrites {
            stuckSectors.formUnion(sectors(offset..<offset + bytes.count).map(\.sector))
        }
        pending = []
    }

    /// Replaces the cached bytes of the clean folios within `range` with those of the medium.
    mutating func dropFromCache(_ range: Range<Int>) {
        guard pending.isEmpty else { return }
        // All other sectors are the same in the cache and on the medium.
        for sector in stuckSectors {
            let start = sector * Self.sectorBytes
            let folioStart = start - start % Self.folioBytes
            let folioEnd = min(folioStart + Self.folioBytes, current.size)
            guard range.lowerBound <= folioStart, folioEnd <= range.upperBound else { continue }
            stuckSectors.remove(sector)
            guard start < current.size else { continue }
            var bytes = [UInt8](repeating: 0, count: min(Self.sectorBytes, current.size - start))
            _ = bytes.withUnsafeMutableBytes { durable.read(at: start, into: $0) }
            current.apply(.write(offset: start, bytes: bytes))
        }
    }

    mutating func flip(at offset: Int, xor mask: UInt8) {
        current.flip(at: offset, xor: mask)
        if offset < durable.size { durable.flip(at: offset, xor: mask) }
    }

    mutating func crash(keep: MemoryFileSystem.Keep, using generator: inout some RandomNumberGenerator) {
        switch keep {
        case .none: break
        case .all: sync()
        case .random: keepRandomSectors(using: &generator)
        }
        pending = []
        stuckSectors = []
        current = durable
    }

    /// Each sector keeps a random prefix of the writes that touched it, and the file gets one of the sizes it has had.
    private mutating func keepRandomSectors(using generator: inout some RandomNumberGenerator) {
        var writesOfSector: [Int: Int] = [:]
        var sizes = [durable.size]
        for change in pending {
            switch change {
            case .write(let offset, let bytes):
                sizes.append(max(sizes.last!, offset + bytes.count))
                for piece in sectors(offset..<offset + bytes.count) { writesOfSector[piece.sector, default: 0] += 1 }
            case .resize(let size):
                sizes.append(size)
            }
        }
        var writesToKeep: [Int: Int] = [:]
        for sector in writesOfSector.keys.sorted() {
            writesToKeep[sector] = Int.random(in: 0...writesOfSector[sector]!, using: &generator)
        }
        for case .write(let offset, let bytes) in pending {
            for (sector, range) in sectors(offset..<offset + bytes.count) where writesToKeep[sector]! > 0 {
                writesToKeep[sector]! -= 1
                durable.apply(Self.piece(range, of: bytes, at: offset))
            }
        }
        durable.apply(.resize(sizes.randomElement(using: &generator)!))
    }

    /// The part of a write that falls into `range` of the file.
    private static func piece(_ range: Range<Int>, of bytes: [UInt8], at offset: Int) -> Change {
        .write(offset: range.lowerBound, bytes: Array(bytes[(range.lowerBound - offset)..<(range.upperBound - offset)]))
    }

    private func sectors(_ range: Range<Int>) -> [(sector: Int, range: Range<Int>)] {
        guard !range.isEmpty else { return [] }
        let size = Self.sectorBytes
        return (range.lowerBound / size...(range.upperBound - 1) / size).map { sector in
            (sector, range.clamped(to: sector * size..<(sector + 1) * size))
        }
    }
}

/// The bytes of a file. Those past `bytes` are zeros, so that reserved space costs no memory.
struct Content {
    private var bytes: [UInt8] = []
    private(set) var size = 0

    var allBytes: [UInt8] { bytes + Array(repeating: 0, count: size - bytes.count) }

    func read(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) -> Int {
        let count = max(0, min(buffer.count, size - offset))
        let stored = max(0, min(count, bytes.count - offset))
        bytes.withUnsafeBytes { source in
            if stored > 0 { buffer.copyMemory(from: .init(rebasing: source[offset..<offset + stored])) }
        }
        if stored < count { memset(buffer.baseAddress! + stored, 0, count - stored) }
        return count
    }

    mutating func apply(_ change: Inode.Change) {
        switch change {
        case .write(let offset, let written):
            let end = offset + written.count
            grow(to: min(end, max(offset, bytes.count)))
            let overlap = min(end, bytes.count) - offset
            bytes.replaceSubrange(offset..<offset + overlap, with: written)
            size = max(size, end)
        case .resize(let newSize):
            if newSize < bytes.count { bytes.removeSubrange(newSize...) }
            size = newSize
        }
    }

    mutating func flip(at offset: Int, xor mask: UInt8) {
        precondition(offset < size, "corrupts a byte of the file")
        grow(to: offset + 1)
        bytes[offset] ^= mask
    }

    private mutating func grow(to count: Int) {
        if count > bytes.count { bytes.append(contentsOf: repeatElement(0, count: count - bytes.count)) }
    }
}
