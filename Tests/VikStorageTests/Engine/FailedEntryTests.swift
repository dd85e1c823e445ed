import Glibc
import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// An entry whose read has failed leaves the engine as it was, and can be tried again (invariant 33).
@Suite struct FailedEntryTests {
    private let disk = MemoryFileSystem()
    private let engine: Engine

    init() throws {
        engine = try Engine.open(disk) {
            $0.blockCacheBytes = 0
            $0.minGapSteps = 2
        }
    }

    private static let unreadableTables = MemoryFileSystem.ReadFault(suffix: ".sst")

    private func entries(_ proposals: Proposal...) -> [Entry] {
        proposals.enumerated().map {
            Entry(index: engine.appliedIndex + 1 + $0, term: 1, kind: $1.kind, payload: $1.payload)
        }
    }

    private func apply(_ operations: Transaction.Operation...) throws {
        _ = try engine.apply(entries(Proposal(Transaction(then: operations))))
    }

    private static func put(_ key: String, _ lifetime: Lifetime = .unlimited) -> Transaction.Operation {
        .put(key: Array(key.utf8), value: Array("1".utf8), lifetime)
    }

    private static let increment = Transaction.Operation.increment(key: Array("counter".utf8), by: 1)

    @Test func keyThatIsPutIntoAGapAfterAFailedTransactionIsScanned() throws {
        try apply(Self.put("counter"))
        try engine.flush()
        for job in 100..<200 { try apply(Self.put("job\(job)"), .delete(key: Array("job\(job)".utf8))) }
        let queue = KeyRange(prefix: Array("job".utf8))
        try apply(.deleteRange(start: queue.start, end: queue.end, limit: nil))

        disk.readFault = Self.unreadableTables
        #expect(throws: StorageError.self) { try apply(Self.increment) }
        disk.readFault = nil
        try apply(Self.increment)
        try apply(Self.put("job150"))

        let query = RangeQuery(start: queue.start, end: queue.end, limit: 10, maxBytes: .max)
        #expect(try engine.page(query, in: engine.view()).items.map(\.key) == [Array("job150".utf8)])
    }

    @Test func runThatFailsHalfwayContinuesWithTheFailedEntry() throws {
        try apply(Self.put("counter"))
        try engine.flush()
        let plain = Proposal(.command, Command.put(key: Array("plain".utf8), value: []))
        let increment = Proposal(Transaction(then: [Self.increment]))
        let run = entries(plain, increment, increment)

        disk.readFault = Self.unreadableTables
        #expect(try engine.apply(run).count == 1)
        for _ in 0..<3 { #expect(throws: StorageError.self) { try engine.apply(Array(run[1...])) } }
        disk.readFault = nil

        #expect(try engine.apply(Array(run[1...])).count == 2)
        #expect(try engine.get("counter") == "3")
    }

    @Test func flushThatCannotOpenItsNewTableWaitsForARetry() throws {
        var fatalOpens = 0
        for call in 0..<30 {
            let disk = MemoryFileSystem()
            let engine = try Engine.open(disk)
            _ = try engine.apply(entries(Proposal(Transaction(then: [Self.put("a")]))))
            disk.failCall(after: call, code: EIO)
            guard case .failure(let error) = Result(catching: engine.flush) else { continue }
            if engine.mergeFailure != nil {
                engine.retryMerges()
                try engine.runJobs()
                #expect(try engine.mergeFailure == nil && engine.get("a") == "1")
            } else if case .io("open", let path, _)? = error as? StorageError, path.hasSuffix(".sst") {
                fatalOpens += 1
            }
        }
        #expect(fatalOpens == 1, "only the creation of the table")
    }

    @Test func mergeThatFailedOftenNeedsNoMoreSpaceThanBefore() throws {
        for _ in 0..<engine.options.level0MergeTables - 1 {
            try apply(Self.put("a"), Self.put("z"))
            try engine.flush()
        }
        try apply(Self.put("a"), Self.put("z"))
        engine.requestFlush()
        try engine.takeBackgroundJob()?.run()
        disk.readFault = Self.unreadableTables
        for _ in 0..<20 {
            engine.retryMerges()
            while let job = engine.takeBackgroundJob() { try? job.run() }
            #expect(engine.mergeFailure != nil)
        }

        disk.readFault = nil
        disk.capacity = disk.usedBytes + Int(engine.options.space.mergeFloor) + 100_000
        engine.retryMerges()
        try engine.runJobs()

        #expect(engine.mergeFailure == nil && engine.backlog.merge == nil)
    }
}
