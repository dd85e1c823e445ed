import Foundation
import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikWire

struct ArenaPoolTests {
    private static let capacity = 1 << 16
    private let pool = ArenaPool(arenaBytes: Self.capacity, maxArenas: 3)

    @discardableResult
    private func memtable(holding bytes: Int, capacity: Int = Self.capacity) -> Memtable {
        let memtable = Memtable(capacity: capacity, pool: pool)
        fill(memtable, bytes: bytes)
        return memtable
    }

    private func fill(_ memtable: Memtable, bytes: Int) {
        [UInt8](repeating: 0xff, count: bytes).withUnsafeBytes {
            memtable.insert(.user, UnsafeRawBufferPointer(rebasing: $0.prefix(1)), $0, index: 1, ordinal: 0)
        }
    }

    @Test func arenaIsReusedOnlyIfItWasMostlyFull() {
        memtable(holding: 60_000)
        #expect(pool.hasSpare)
        memtable(holding: 30_000)
        #expect(!pool.hasSpare)
    }

    @Test(arguments: 1...3) func spareIsKeptOnlyWithinTheBudget(inUse: Int) {
        let others = (0..<inUse).map { _ in memtable(holding: 60_000) }
        defer { extendLifetime(others) }
        memtable(holding: 60_000)
        #expect(pool.hasSpare == (inUse < 3))
    }

    @Test func oversizedMemtableNeitherTakesNorLeavesASpare() {
        memtable(holding: 60_000)
        memtable(holding: 1_000_000, capacity: 1 << 20)
        #expect(!pool.hasSpare)
    }

    @Test func kernelMayNotDiscardThePagesOfASpare() throws {
        let capacity = 8 << 20
        let pool = ArenaPool(arenaBytes: capacity, maxArenas: 3)
        fill(Memtable(capacity: capacity, pool: pool), bytes: capacity - 1_000)
        let file = try #require(FileHandle(forReadingAtPath: "/proc/self/smaps"))
        var contents = Data()
        while let piece = try file.read(upToCount: 4_096), !piece.isEmpty { contents += piece }
        let mappings = String(decoding: contents, as: UTF8.self).split(separator: "\n")
        try #require(pool.hasSpare)
        try #require(mappings.contains { $0.hasSuffix("[stack]") }, "the whole list was read")
        let discardable = mappings.filter { $0.hasPrefix("LazyFree:") && !$0.hasSuffix(" 0 kB") }
        #expect(discardable == [])
    }

    @Test(arguments: [10, 80]) func sealedMemtableKeepsNoPagesOfItsPredecessor(percentFull: Int) throws {
        let capacity = 8 << 20
        let pool = ArenaPool(arenaBytes: capacity, maxArenas: 3)
        fill(Memtable(capacity: capacity, pool: pool), bytes: capacity - 1_000)
        let memtable = Memtable(capacity: capacity, pool: pool)
        defer { extendLifetime(memtable) }
        fill(memtable, bytes: capacity / 100 * percentFull)
        let cursor = MemtableCursor(memtable)
        try cursor.seekToLast()
        // The free space ends where the values begin. A page that was released reads as zeros.
        let unused = try #require(cursor.value.baseAddress) - capacity / 10
        try #require(unused.load(as: UInt8.self) == 0xff)
        memtable.releaseUnusedPages()
        #expect(unused.load(as: UInt8.self) == 0)
    }

    @Test func viewsOfReusedArenasKeepTheirValuesAndCountOnlyThose() throws {
        let engine = try Engine.open { $0.memtableMaxBytes = Self.capacity }
        var views: [EngineView] = []
        for number in UInt8(1)...15 {
            let isPinned = number.isMultiple(of: 3)
            let put = Command.put(key: [1], value: [UInt8](repeating: number, count: isPinned ? 5_000 : 60_000))
            _ = try engine.apply([Entry(index: engine.appliedIndex + 1, term: 1, kind: .command, payload: put)])
            if isPinned { views.append(engine.view()) }
            try engine.flush()
        }
        #expect(!engine.isShortOfMemory(because: views))
        for view in views {
            let bytes = [UInt8](repeating: UInt8(view.index.rawValue), count: 5_000)
            #expect(try view.execute(.get(key: [1])) == .value(StoredValue(bytes: bytes, version: view.index)))
        }
    }
}
