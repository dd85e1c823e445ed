import Testing
import VikStorage
import VikStorageTestSupport
import VikWire

struct ArenaPoolTests {
    private static let capacity = 1 << 16
    private let pool = ArenaPool(arenaBytes: Self.capacity, maxArenas: 3)

    @discardableResult
    private func memtable(holding bytes: Int, capacity: Int = Self.capacity) -> Memtable {
        let memtable = Memtable(capacity: capacity, pool: pool)
        [UInt8](repeating: 0xff, count: bytes).withUnsafeBytes {
            memtable.insert(.user, UnsafeRawBufferPointer(rebasing: $0.prefix(1)), $0, index: 1, ordinal: 0)
        }
        return memtable
    }

    private var nextArenaIsReused: Bool { memtable(holding: 1).residentBytes == Self.capacity }

    @Test func arenaIsReusedOnlyIfItWasMostlyFull() {
        memtable(holding: 60_000)
        #expect(nextArenaIsReused)
        memtable(holding: 30_000)
        #expect(!nextArenaIsReused)
    }

    @Test(arguments: 1...3) func spareIsKeptOnlyWithinTheBudget(inUse: Int) {
        let others = (0..<inUse).map { _ in memtable(holding: 60_000) }
        defer { extendLifetime(others) }
        memtable(holding: 60_000)
        #expect(nextArenaIsReused == (inUse < 3))
    }

    @Test func oversizedMemtableNeitherTakesNorLeavesASpare() {
        memtable(holding: 60_000)
        #expect(memtable(holding: 100_000, capacity: 1 << 20).residentBytes / 1_000 == 100)
        #expect(!nextArenaIsReused)
    }

    @Test func viewKeepsItsValuesWhileArenasAreReused() throws {
        let engine = try Engine.open { $0.memtableMaxBytes = Self.capacity }
        var views: [EngineView] = []
        for number in UInt8(1)...9 {
            let put = Command.put(key: [1], value: [UInt8](repeating: number, count: 60_000))
            _ = try engine.apply([Entry(index: engine.appliedIndex + 1, term: 1, kind: .command, payload: put)])
            if number == 4 { views.append(engine.view()) }
            try engine.flush()
        }
        let expected = StoredValue(bytes: [UInt8](repeating: 4, count: 60_000), version: 4)
        #expect(try views[0].execute(.get(key: [1])) == .value(expected))
    }
}
