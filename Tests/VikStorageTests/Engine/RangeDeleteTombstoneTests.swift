import NIOCore
import Testing
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Range deletes over many already deleted keys. Their cost shows in the number of entries that one call applies.
@Suite struct RangeDeleteTombstoneTests {
    private static let deletedKeys = 20_000

    private static func key(_ number: Int) -> [UInt8] {
        [UInt8(number >> 16), UInt8(number >> 8 & 0xff), UInt8(number & 0xff)]
    }

    private static func command(_ keys: Range<Int>, _ write: ([UInt8], inout ByteBuffer) -> Void) -> ByteBuffer {
        var command = ByteBuffer()
        Command.writeHeader(operationCount: keys.count, into: &command)
        for number in keys { write(key(number), &command) }
        return command
    }

    /// An engine in which all keys except the first and the last have been deleted.
    private static func desert() throws -> (TestLog, Engine) {
        var log = TestLog()
        for first in stride(from: 0, to: deletedKeys, by: 1_000) {
            let keys = first..<first + 1_000
            try log.append(command(keys) { Command.writePut(key: $0, value: [], into: &$1) })
            try log.append(command(keys) { Command.writeDelete(key: $0, into: &$1) })
        }
        for number in [0, deletedKeys] { try log.append(Command.put(key: key(number), value: [1])) }
        let engine = try Engine.open { $0.memtableMaxBytes = 16 << 20 }
        try log.bringUp(engine)
        return (log, engine)
    }

    private static func deletion(_ range: Range<Int>, times: Int) -> ByteBuffer {
        let deletion = Transaction.Operation.deleteRange(
            start: key(range.lowerBound), end: key(range.upperBound), limit: nil)
        return Transaction(then: Array(repeating: deletion, count: times)).encoded()
    }

    /// Applies the entries that `engine` lacks, and returns the number applied by each call.
    private static func runs(_ log: TestLog, _ engine: Engine) throws -> [Int] {
        var runs: [Int] = []
        while Int(engine.appliedIndex) < log.entries.count {
            let first = Int(engine.appliedIndex)
            let results = try engine.apply(Array(log.entries[first...]))
            for (position, result) in zip(first..., results) {
                if let expected = log.results[position] { #expect(result == expected) }
            }
            runs.append(results.count)
        }
        return runs
    }

    /// The first range delete steps over the deleted keys, and results are returned before the next one begins.
    @Test func repeatedRangeDeletesScanTombstonesOnlyOnce() throws {
        var (log, engine) = try Self.desert()
        for _ in 0..<50 { try log.append(Self.deletion(1..<Self.deletedKeys, times: 16), kind: .transaction) }
        // Ranges within the gap, and ranges that extend beyond it.
        for number in 1...20 { try log.append(Self.deletion(number..<10_000 + number, times: 1), kind: .transaction) }
        #expect(try Self.runs(log, engine) == [1, 69])
    }

    /// The scan stops at the end of the range, however many deleted keys follow.
    @Test func rangeDeleteDoesNotScanTombstonesPastItsEnd() throws {
        var (log, engine) = try Self.desert()
        for number in 1...50 { try log.append(Self.deletion(number..<number + 10, times: 1), kind: .transaction) }
        #expect(try Self.runs(log, engine) == [50])
    }

    /// Keys written into a gap are found, whichever kind of entry wrote them.
    @Test func rangeDeleteFindsKeysWrittenIntoAKnownGap() throws {
        var (log, engine) = try Self.desert()
        let all = Self.deletion(1..<Self.deletedKeys, times: 1)
        try log.append(all, kind: .transaction)
        var random = SplitMix64(seed: 1)
        for round in 0..<60 {
            for _ in 0..<Int.random(in: 1...40, using: &random) {
                let key = Self.key(.random(in: 1..<Self.deletedKeys, using: &random))
                let put = Transaction(then: [.put(key: key, value: [2])])
                let isPlain = Bool.random(using: &random)
                try log.append(
                    isPlain ? Command.put(key: key, value: [2]) : put.encoded(), kind: isPlain ? .command : .transaction
                )
            }
            try log.append(all, kind: .transaction)
            _ = try Self.runs(log, engine)
            if round % 20 == 10 { try engine.flush() }
        }
        try expectEqual(engine, log.model)
    }
}
