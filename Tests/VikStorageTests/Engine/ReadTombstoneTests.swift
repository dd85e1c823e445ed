import NIOCore
import Testing
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Reads of a range that begins with very many deleted keys, as a queue does.
@Suite struct ReadTombstoneTests {
    private static func key(_ number: Int) -> [UInt8] {
        [UInt8(number >> 16), UInt8(number >> 8 & 0xff), UInt8(number & 0xff)]
    }

    /// Puts and deletes these keys.
    private static func consume(_ keys: Range<Int>, _ log: inout TestLog) throws {
        for first in stride(from: keys.lowerBound, to: keys.upperBound, by: 500) {
            var command = ByteBuffer()
            let part = first..<min(first + 500, keys.upperBound)
            Command.writeHeader(operationCount: 2 * part.count, into: &command)
            for number in part {
                Command.writePut(key: key(number), value: [], into: &command)
                Command.writeDelete(key: key(number), into: &command)
            }
            try log.append(command)
        }
    }

    @Test(.needsReleaseBuild, arguments: [false, true])
    func repeatedReadFindsTheFirstLiveKey(isDescending: Bool) throws {
        var log = TestLog()
        try Self.consume(1..<120_000, &log)
        let live = Self.key(isDescending ? 0 : 120_000)
        try log.append(Command.put(key: live, value: []))
        let engine = try Engine.open { $0.memtableMaxBytes = 64 << 20 }
        try log.bringUp(engine)
        let query = RangeQuery(start: [], end: [], limit: 1, maxBytes: .max, isDescending: isDescending)
        let pages = try (0..<4).map { _ in try engine.page(query, in: engine.view()).items.map(\.key) }
        // Going forwards, one step passes both a tombstone and the put that it hides.
        #expect(pages == [[], isDescending ? [] : [live], [live], [live]])
    }

    /// The reader's view is older than some puts, so the run that it reports is no longer empty.
    @Test(arguments: Seeds.list(5)) func keysWrittenBeforeOrAfterAGapIsLearnedAreFound(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        var log = TestLog()
        try Self.consume(0..<2_000, &log)
        let engine = try Engine.open {
            $0.memtableMaxBytes = 16 << 20
            $0.minGapSteps = 2
        }
        try log.bringUp(engine)
        var live = Set<Int>()
        for _ in 0..<40 {
            let earlier = engine.view()
            let number = Int.random(in: 0..<2_000, using: &random)
            try log.append(Command.put(key: Self.key(number), value: []))
            live.insert(number)
            if Bool.random(using: &random), let consumed = live.sorted().randomElement(using: &random) {
                try log.append(Command.delete(key: Self.key(consumed)))
                live.remove(consumed)
            }
            try log.bringUp(engine)
            let isDescending = Bool.random(using: &random)
            let query = RangeQuery(start: [], end: [], limit: 99, maxBytes: .max, isDescending: isDescending)
            _ = try engine.page(query, in: earlier)
            let expected = live.sorted(by: isDescending ? (>) : (<)).map(Self.key)
            try #require(try engine.page(query, in: engine.view()).items.map(\.key) == expected)
        }
    }
}
