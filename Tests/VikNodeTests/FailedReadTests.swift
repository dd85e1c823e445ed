import Glibc
import Testing
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikStorage
import VikTestSupport
import VikWire

/// What meeting damage costs: the work that needs those bytes, and never the node (invariants 33 and 55).
@Suite struct FailedReadTests {
    /// A standalone node with one table and one segment, each of which holds all keys.
    private struct Node {
        let disk = MemoryFileSystem()
        let shell: ShellHarness

        init(valueBytes: Int = 10_000, lifetime: Lifetime = .unlimited) throws {
            var engineOptions = EngineOptions()
            engineOptions.blockCacheBytes = 0
            shell = try ShellHarness(
                logOptions: LogOptions(segmentBytes: 20 * valueBytes), engineOptions: engineOptions, fileSystem: disk)
            for number in UInt8(0)..<8 {
                let value = [UInt8](repeating: 100 + number, count: valueBytes)
                let put = Transaction.Operation.put(key: Array("key\(number)".utf8), value: value, lifetime)
                _ = shell.propose(Proposal(Transaction(then: [put])))
                shell.run(.log, .apply)
            }
            shell.engine.requestFlush()
            shell.tick(45, running: Lane.allCases)
        }

        var findings: [String] { shell.status.checks.damage.map(\.file) }

        /// Flips a bit in the value of key6. A second call repairs it.
        ///
        /// - Returns: the file, as a finding names it.
        @discardableResult
        func flipBit(inFileEndingIn suffix: String) throws -> String {
            let directory = suffix == ".log" ? "/wal" : "/tables"
            let name = try #require(try disk.list(directory).first { $0.hasSuffix(suffix) })
            let path = directory + "/" + name
            let value = try #require(disk.contents(of: path)?.firstRange(of: [UInt8](repeating: 106, count: 50)))
            disk.corrupt(path, at: value.lowerBound + 100, xor: 1)
            return String(path.dropFirst())
        }

        func outcome(of request: UInt64) -> AnyOutcome? {
            shell.tick(running: Lane.allCases)
            return shell.outcome(of: request)
        }

        func isServed(_ query: Query) -> Bool {
            if case .served? = outcome(of: shell.read(query)) { true } else { false }
        }

        func isUnreadable(_ query: Query) -> Bool {
            if case .notServed(.unreadable)? = outcome(of: shell.read(query)) { true } else { false }
        }

        /// - Returns: how many parts were sent, and whether the last one was among them.
        func backUp() -> (parts: Int, isComplete: Bool) {
            var step = BackupStep.begin(.linearizable)
            var parts = 0
            while case .part(let part, _)? = outcome(of: shell.backUp(step)) {
                parts += 1
                if part.isLast { return (parts, true) }
                step = .next(part.id)
            }
            return (parts, false)
        }
    }

    private static let damagedKey = Query.get(key: Array("key6".utf8))
    private static let intactKey = Query.get(key: Array("key2".utf8))
    /// The entry before the put of key6.
    private static let lastIntactIndex: LogIndex = 7
    private static let queries: [(Query, String)] = [
        (damagedKey, ".sst"), (.stateHash, ".sst"), (.changes(after: lastIntactIndex, maxBytes: 1 << 20), ".log"),
        (.log(after: lastIntactIndex), ".log"),
    ]

    @Test(arguments: queries) func damageFailsOnlyTheReadsThatNeedIt(query: Query, suffix: String) throws {
        let node = try Node()
        let file = try node.flipBit(inFileEndingIn: suffix)

        for _ in 0..<2 { #expect(node.isUnreadable(query)) }

        #expect(node.shell.failure == nil)
        #expect(node.findings == [file])
        #expect(node.shell.lines.count { $0.contains("a file is damaged") } == 1)
        #expect(node.isServed(Self.intactKey))
        try node.flipBit(inFileEndingIn: suffix)
        #expect(node.isServed(query))
    }

    @Test(arguments: queries.map(\.0).dropFirst()) func errorThatDoesNotRecurIsNoFinding(query: Query) throws {
        let node = try Node()
        node.disk.failNext("read", code: EIO)

        #expect(node.isUnreadable(query))

        #expect(node.isServed(query))
        #expect(node.findings.isEmpty)
    }

    @Test func readsThatKeepFailingAreLoggedOnceInAWhile() throws {
        let node = try Node()
        func warnings() -> Int { node.shell.lines.count { $0.contains("a read has failed") } }
        for _ in 0..<20 {
            node.disk.failNext("read", code: EIO)
            #expect(node.isUnreadable(.stateHash))
        }
        #expect(warnings() == 1)
        node.shell.tick(1_100, running: Lane.allCases)
        #expect(warnings() == 2)
    }

    @Test func archiversReportDoesNotStopANodeWithADamagedLog() throws {
        let node = try Node()
        let file = try node.flipBit(inFileEndingIn: ".log")
        node.shell.tick(200, running: Lane.allCases)

        let report = node.shell.propose(Proposal(ArchiveCommand.archived(through: Self.lastIntactIndex)))
        node.shell.tick(300, running: Lane.allCases)

        #expect(node.shell.isWritten(report))
        #expect(node.shell.failure == nil)
        #expect(node.findings == [file])
    }

    @Test func searchForStaleRecordsDoesNotStopANodeWithADamagedTable() throws {
        let node = try Node(lifetime: .limited(.seconds(900)))
        let file = try node.flipBit(inFileEndingIn: ".sst")

        // Writes make the next search due.
        for number in 0..<8 { _ = node.shell.put([1], key: "other\(number)") }
        node.shell.tick(300, running: Lane.allCases)

        #expect(node.shell.failure == nil)
        #expect(node.findings == [file])
    }

    private static func increments(of numbers: Range<Int>) -> [Transaction.Operation] {
        numbers.map { .increment(key: Array("key\($0)".utf8), by: 1) }
    }

    @Test func writeWhoseKeysCannotBeReadIsNotProposed() throws {
        let node = try Node()
        let file = try node.flipBit(inFileEndingIn: ".sst")
        let last = node.shell.core.lastIndex

        let write = node.shell.propose(Proposal(Transaction(then: Self.increments(of: 6..<46))))
        node.shell.tick(20, running: Lane.allCases)

        #expect(node.shell.rejection(of: write) != nil && node.shell.core.lastIndex == last)
        #expect(node.findings == [file] && node.isServed(Self.intactKey))
    }

    @Test func writeThatMeetsDamagePausesApplyingAndIsNeverSkipped() throws {
        let node = try Node()
        let file = try node.flipBit(inFileEndingIn: ".sst")

        let write = node.shell.propose(Proposal(Transaction(then: Self.increments(of: 6..<7))))
        node.shell.tick(300, running: Lane.allCases)

        #expect(node.shell.failure == nil && node.findings == [file] && node.shell.status.isHalted)
        #expect(node.shell.outcome(of: write) != nil && !node.shell.isWritten(write))
        let notices = node.shell.lines.filter { $0.contains("cannot apply its log") }
        #expect(notices.count == 1 && node.shell.status.appliedIndex < node.shell.core.commit, "\(node.shell.lines)")
        let later = node.shell.put([1])
        node.shell.tick()
        #expect(node.shell.rejection(of: later) != nil)
        #expect(!node.isServed(Self.intactKey) && node.backUp() == (0, false))
        let stale = node.outcome(of: node.shell.read(Self.intactKey, ReadOptions(.stale)))
        if case .served? = stale {} else { Issue.record("\(String(describing: stale))") }
    }

    private static let unreadableTables = MemoryFileSystem.ReadFault(suffix: ".sst")

    @Test func writesResumeWithinSecondsOfAnErrorThatLastsOne() throws {
        let node = try Node()
        node.disk.readFault = Self.unreadableTables
        let condition = Transaction.Operation.put(key: Array("key6".utf8), value: [1], .limited(.seconds(900)))
        _ = node.shell.propose(Proposal(Transaction(then: [condition])))
        node.shell.tick(100, running: Lane.allCases)
        try #require(node.shell.status.isHalted && !node.shell.status.endsWatches)

        node.disk.readFault = nil
        node.shell.tick(100, running: Lane.allCases)

        let write = node.shell.put([1])
        node.shell.tick(5, running: Lane.allCases)
        #expect(node.shell.isWritten(write) && node.shell.status.complaint == nil)
        let changed = RangeQuery(start: Array("key6".utf8), end: [], limit: 1, maxBytes: .max)
        #expect(try node.shell.engine.view().page(changed).items.map(\.value) == [[1]])
        node.shell.tick(1_000, running: Lane.allCases)
        #expect(node.findings.isEmpty && node.shell.lines.contains { $0.contains("applies its log again") })
    }

    @Test func wrongChecksumStaysReportedUntilACheckHasPassed() throws {
        let node = try Node()
        let file = try node.flipBit(inFileEndingIn: ".sst")
        _ = node.shell.propose(Proposal(Transaction(then: Self.increments(of: 6..<7))))
        node.shell.tick(5, running: [.log, .apply])

        try node.flipBit(inFileEndingIn: ".sst")
        node.shell.tick(3_000, running: Lane.allCases)

        #expect(!node.shell.status.isHalted && node.findings == [file])
        _ = node.shell.administer(.check)
        node.shell.tick(200, running: Lane.allCases)
        #expect(node.findings.isEmpty)
    }

    @Test func lastingDamageIsLoggedOnceAndEndsWatches() throws {
        let node = try Node()
        try node.flipBit(inFileEndingIn: ".sst")
        _ = node.shell.propose(Proposal(Transaction(then: Self.increments(of: 6..<7))))
        node.shell.tick(300, running: Lane.allCases)
        let lines = node.shell.lines

        node.shell.tick(6_000, running: Lane.allCases)

        #expect(node.shell.lines == lines && node.shell.status.endsWatches)
    }

    @Test func haltedNodeAnswersACheckAtOnce() throws {
        let node = try Node()
        try node.flipBit(inFileEndingIn: ".sst")
        _ = node.shell.propose(Proposal(Transaction(then: Self.increments(of: 6..<7))))
        node.shell.tick(5, running: Lane.allCases)

        _ = node.shell.administer(.check)
        node.shell.tick(110, running: Lane.allCases)

        let summary = node.shell.status.checks.summary
        #expect(summary.index == node.shell.core.commit && summary.result == .failed, "\(summary)")
    }

    @Test(arguments: [false, true]) func flushesAndMergesResumeAfterAnErrorHasPassed(isFlush: Bool) throws {
        let node = try Node()
        _ = node.shell.put([1], key: "key3")
        node.shell.tick(5, running: Lane.allCases)
        if !isFlush { node.shell.engine.requestFlush() }
        node.shell.tick(5, running: Lane.allCases)
        node.disk.readFault = Self.unreadableTables
        if isFlush { node.shell.engine.requestFlush() } else { node.shell.engine.requestMerge() }
        node.shell.tick(100, running: Lane.allCases)
        try #require(node.shell.core.health.isUnhealthy && node.shell.failure == nil)

        node.disk.readFault = nil
        node.shell.tick(100, running: Lane.allCases)

        #expect(!node.shell.core.health.isUnhealthy && node.shell.engine.backlog.flush == nil)
        node.shell.engine.requestMerge()
        node.shell.tick(100, running: Lane.allCases)
        let statistics = node.shell.engine.statistics
        #expect(statistics.levels[0].tables == 0 && !statistics.isSweeping, "\(statistics.levels)")
    }

    @Test func expiryThatMeetsDamageStopsNoNode() throws {
        let node = try Node(lifetime: .limited(.seconds(5)))
        let file = try node.flipBit(inFileEndingIn: ".sst")

        node.shell.tick(1_000, running: Lane.allCases)

        #expect(node.shell.failure == nil && node.findings == [file])
    }

    @Test func mergeThatMeetsDamageKeepsItsNodeFromLeadingButNotFromServing() throws {
        let node = try Node()
        _ = node.shell.put([1], key: "key3")
        node.shell.tick(5, running: Lane.allCases)
        let file = try node.flipBit(inFileEndingIn: ".sst")

        node.shell.engine.requestMerge()
        node.shell.tick(300, running: Lane.allCases)

        #expect(node.shell.failure == nil && node.findings == [file])
        #expect(node.shell.core.health.isUnhealthy)
        #expect(node.isServed(Self.intactKey))
        let write = node.shell.put([2], key: "key2")
        node.shell.tick(5, running: Lane.allCases)
        #expect(node.shell.isWritten(write))
    }

    @Test func writesThatWaitForAnAbandonedMergeNameTheDamage() throws {
        let node = try Node()
        try node.flipBit(inFileEndingIn: ".sst")

        var rejection: Rejection?
        for _ in 0..<100 where rejection == nil {
            let write = node.shell.put([UInt8](repeating: 1, count: 40_000), key: "key3")
            node.shell.tick(60, running: Lane.allCases)
            rejection = node.shell.rejection(of: write)
            node.shell.engine.requestFlush()
            node.shell.tick(5, running: Lane.allCases)
        }

        #expect("\(String(describing: rejection))".contains("cannot merge its tables"))
        #expect(node.shell.core.health.pace == nil)
    }

    @Test func backupAfterAFailedOneIsRejectedAtOnceUntilTheFileCanBeRead() throws {
        let node = try Node(valueBytes: 300_000)
        let file = try node.flipBit(inFileEndingIn: ".sst")

        #expect(node.backUp() == (1, false))
        #expect(node.backUp() == (0, false))

        #expect(node.shell.failure == nil)
        try node.flipBit(inFileEndingIn: ".sst")
        #expect(node.backUp().isComplete)
        #expect(node.findings == [file])
    }
}
