import NIOCore
import Testing
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Applying entries on a thread that must not block.
@Suite struct BriefRunTests {
    private static let increment = Proposal(Transaction(then: [.increment(key: [1], by: 1)]))
    private let engine: Engine

    init() throws {
        engine = try Engine.open()
        let large = Command.put(key: [2], value: [UInt8](repeating: 0, count: 9_000))
        _ = try engine.apply(entries(Proposal(command: large), Self.increment))
    }

    private func entries(_ proposals: Proposal...) -> [Entry] {
        Entry.batch(from: engine.appliedIndex + 1, term: 1, proposals)
    }

    @Test func smallTransactionsLeasesAndClockEntriesAreAppliedWithTheirReads() throws {
        let run = entries(
            Proposal(ClockEntry(served: .seconds(1))), Proposal(LeaseCommand.grant(ttl: .seconds(5))), Self.increment)
        let reads = TransactionReads(then: [.init(key: [1], place: 1)], maxBytes: 100)
        let results = engine.applyAtOnce(run, reading: [run[2].index: reads])
        try #require(results.count == 3)
        guard case .decided(let decision, let read)? = results[2], case .value(let value)? = read.first else {
            throw WireError.invalid("no result of a read")
        }
        #expect(decision.numbers == [2] && value?.bytes == Array("2".utf8))
    }

    @Test(arguments: [
        Proposal(Transaction(then: [.deleteRange(start: [2], end: [], limit: nil)])),
        Proposal(Transaction(then: [.touch(key: [2], ttl: .seconds(5), version: nil)])),
        Proposal(Transaction(then: (10..<27).map { .delete(key: [$0]) })),
        Proposal(Transaction(conditions: (10..<27).map { .init(key: [$0], .number(.version, .equal, [0])) }, then: [])),
        Proposal(ClockEntry(served: .seconds(9), due: [Deadline(1, .key([2]))])),
        Proposal(TokenCommand.setMode(.observe)),
    ])
    func anEntryThatMayTakeLongIsLeftToTheLane(long: Proposal) throws {
        let run = entries(Self.increment, long, Self.increment)
        #expect(engine.applyAtOnce(run).count == 1)
        #expect(engine.applyAtOnce(Array(run[1...])).isEmpty)
        #expect(try engine.apply(Array(run[1...])).count == 2)
        #expect(try engine.view().get(.user, [1])?.bytes == Array("3".utf8))
    }

    /// Half of the blocks of a `MemoryFileSystem` count as cached.
    @Test func aLookupThatWouldWaitForTheDiskIsLeftToTheLane() throws {
        let keys = (0..<40).map { [UInt8(3), $0] }
        let value = [UInt8](repeating: 7, count: 5_000)
        for key in keys { _ = try engine.apply(entries(Proposal(command: Command.put(key: key, value: value)))) }
        try engine.flush()
        var declined = 0
        for key in keys {
            let run = entries(Proposal(Transaction(then: [.increment(key: [1], by: 1), .put(key: key, value: [])])))
            guard engine.applyAtOnce(run).isEmpty else { continue }
            declined += 1
            #expect(try engine.apply(run).count == 1)
        }
        #expect(declined > 0 && declined < keys.count)
        #expect(try engine.view().get(.user, [1])?.bytes == Array("41".utf8))
    }
}
