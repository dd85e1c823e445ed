import Glibc
import Testing
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikStorage
import VikTestSupport
import VikWire

/// How a node behaves when its disk is full or fails.
@Suite struct DiskFailureTests {
    private static let segmentBytes = 4_096

    /// A standalone node that checks its disk every 20 ticks.
    private static func watchfulNode(
        _ fileSystem: MemoryFileSystem, logOptions: LogOptions = LogOptions(), _ change: (inout NodeOptions) -> Void
    ) throws -> ShellHarness {
        var options = ShellHarness.impatient
        options.housekeepingInterval = 20
        change(&options)
        return try ShellHarness(options: options, logOptions: logOptions, fileSystem: fileSystem)
    }

    // MARK: A failing disk

    @Test func eachLossOfHistoryTablesForLackOfSpaceIsLoggedOnce() throws {
        let fileSystem = MemoryFileSystem()
        var options = EngineOptions()
        options.history = HistoryOptions()
        let node = try ShellHarness(engineOptions: options, fileSystem: fileSystem)
        for (isRejected, warnings) in [(false, 0), (true, 1), (true, 1), (false, 1), (true, 2)] {
            for value in 1...2 as ClosedRange<UInt8> { _ = node.put([value]) }
            node.tick(5)
            if isRejected { fileSystem.failNext("write", code: EFBIG) }
            node.engine.requestFlush()
            node.tick(300, running: Lane.allCases)
            #expect((node.engine.statistics.historyTables == 0) == isRejected)
            #expect(node.lines.count { $0.contains("all history was dropped") } == warnings)
        }
    }

    /// An acknowledged write is on disk. A write whose sync failed is not, and retrying the sync does not change that.
    @Test func aFailedSyncStopsTheNode() throws {
        let fileSystem = MemoryFileSystem()
        let node = try ShellHarness(fileSystem: fileSystem)
        let write = node.put([1])
        // One call writes the group, the next one syncs it.
        fileSystem.failCall(after: 1, code: EIO)
        node.run(.log, .apply)
        guard case .io(operation: "sync", path: _, code: EIO)? = node.failure else {
            Issue.record("the node did not stop: \(String(describing: node.failure))")
            return
        }
        guard case .unknown(.stopping)? = node.outcome(of: write) else {
            Issue.record("the write ended as \(String(describing: node.outcome(of: write)))")
            return
        }
        #expect(node.status.failure?.contains("sync") == true)
        // Nothing is written, synced or read again, whatever happens.
        let calls = fileSystem.callCount
        let later = node.put([2])
        let read = node.get()
        node.tick(300, running: Lane.allCases)
        node.handle(.stop)
        node.tick(10, running: Lane.allCases)
        #expect(fileSystem.callCount == calls)
        guard case .failed? = node.rejection(of: later), case .notServed(.failed)? = node.outcome(of: read) else {
            Issue.record(
                "\(String(describing: node.outcome(of: later))), \(String(describing: node.outcome(of: read)))")
            return
        }
    }

    @Test func aFollowerWhoseSyncFailsAcknowledgesNothing() throws {
        let fileSystem = MemoryFileSystem()
        let node = try ShellHarness(members: 3, fileSystem: fileSystem)
        node.step(node.firstAppend, from: 2)
        node.run(.log)
        #expect(node.peers.take(to: 2).contains(.matched(1, term: 1)))
        node.step(.append(term: 1, after: (1, 1), [1], commit: 1), from: 2)
        fileSystem.failCall(after: 1, code: EIO)
        node.run(.log)
        #expect(node.failure != nil)
        node.step(.append(term: 1, after: (2, 1), [1], commit: 1), from: 2)
        node.step(.voteRequest(9, last: (9, 9)), from: 3)
        node.tick(300)
        #expect(node.peers.take(to: 2).isEmpty && node.peers.take(to: 3).isEmpty)
    }

    @Test func voteThatCannotBePersistedIsNotGranted() throws {
        let fileSystem = MemoryFileSystem()
        let node = try ShellHarness(members: 3, fileSystem: fileSystem)
        node.step(.voteRequest(1, last: (0, 0)), from: 2)
        fileSystem.failCall(after: 0, code: EIO)
        node.run(.log)
        #expect(node.failure != nil)
        node.tick(10)
        #expect(node.peers.take(to: 2).isEmpty)
    }

    // MARK: A full log

    /// A standalone node whose disk has no room for the next segment.
    private static func fullNode(_ fileSystem: MemoryFileSystem) throws -> (node: ShellHarness, waiting: UInt64) {
        var options = ShellHarness.impatient
        options.minFreeBytes = UInt64(2 * segmentBytes)
        options.requestWait = 1_000
        let node = try ShellHarness(
            options: options, logOptions: LogOptions(segmentBytes: segmentBytes), fileSystem: fileSystem)
        fileSystem.capacity = fileSystem.usedBytes
        while true {
            let write = node.put([UInt8](repeating: 7, count: 1_000))
            node.run(.log, .apply)
            if node.core.isLogFull { return (node, write) }
            try #require(node.isWritten(write) && node.core.lastIndex < 10)
        }
    }

    @Test func writesAreRejectedWhileTheLogIsFull() throws {
        let fileSystem = MemoryFileSystem()
        let (node, waiting) = try Self.fullNode(fileSystem)
        #expect(node.outcome(of: waiting) == nil && node.failure == nil)
        let put = node.put([1])
        let delete = node.delete("key")
        let read = node.get()
        node.tick(5)
        #expect(node.rejection(of: put) == .diskFull)
        #expect(node.rejection(of: delete) == .diskFull, "there is no place for it in the log")
        guard case .served? = node.outcome(of: read) else {
            Issue.record("a read at a full node ended as \(String(describing: node.outcome(of: read)))")
            return
        }
        #expect(node.status.isDiskFull && node.core.isLeader)
        // No member has more space, so leadership cannot be transferred. Nothing is acknowledged in the meantime.
        node.tick(200)
        #expect(node.outcome(of: waiting) == nil && node.core.isLogFull)
    }

    @Test func writesResumeOnceSpaceIsAvailable() throws {
        let fileSystem = MemoryFileSystem()
        let (node, waiting) = try Self.fullNode(fileSystem)
        fileSystem.capacity = fileSystem.usedBytes + Self.segmentBytes - 1
        node.tick(100)
        #expect(node.core.isLogFull && node.outcome(of: waiting) == nil)
        fileSystem.capacity += Self.segmentBytes + 1
        node.tick(100)
        #expect(!node.core.isLogFull && node.isWritten(waiting))
        fileSystem.capacity = .max
        node.tick(100)
        let next = node.put([2])
        node.tick(2)
        #expect(node.isWritten(next) && !node.status.isDiskFull)
        // All of it is on the disk.
        var random = SplitMix64(seed: 1)
        let last = node.core.lastIndex
        fileSystem.crash(keep: .none, using: &random)
        let recovered = try OpenedNode.open(
            logDirectory: "/wal", tableDirectory: "/tables", fileSystem: fileSystem,
            logOptions: LogOptions(segmentBytes: Self.segmentBytes), engineOptions: EngineOptions())
        #expect(recovered.state.lastIndex == last)
    }

    // MARK: A disk that is almost full

    /// Accepted writes must still fit, so writes are rejected before the disk is completely full. Deletes, which free
    /// space, are accepted down to their floor.
    @Test func onlyDeletesMayUseTheReservedSpace() throws {
        var options = ShellHarness.impatient
        options.minFreeBytes = 4_000_000
        let node = try ShellHarness(options: options)
        func isTaken(_ write: UInt64) -> Bool {
            node.run(.log, .apply)
            if node.rejection(of: write) == .diskFull { return false }
            #expect(node.isWritten(write))
            return true
        }
        for (free, takesPuts, takesDeletes) in [
            (4_000_000, true, true), (3_999_999, false, true), (125_000, false, true), (124_999, false, false),
            (0, false, false), (4_000_000, true, true),
        ] as [(UInt64, Bool, Bool)] {
            node.handle(.job(.freeSpace(bytes: UInt64(free))))
            node.tick()
            #expect(isTaken(node.put([1])) == takesPuts, "\(free) bytes")
            #expect(isTaken(node.delete("key")) == takesDeletes, "\(free) bytes")
            #expect(isTaken(node.delete("key", "other")) == takesDeletes, "a batch, \(free) bytes")
            #expect(node.status.isDiskFull == !takesPuts)
        }
    }

    // MARK: A disk that cannot create more files

    /// A disk that is out of inodes or quota has free bytes, but a flush still fails. The node reports a full disk,
    /// names the file, and recovers automatically.
    @Test(.needsReleaseBuild, arguments: [true, false]) func failureToCreateATableCountsAsAFullDisk(isSeenComing: Bool)
        throws
    {
        let fileSystem = MemoryFileSystem()
        let node = try Self.watchfulNode(fileSystem) {
            // A quota does not show in any statistic.
            if !isSeenComing { $0.minFreeFiles = 0 }
        }
        let first = node.put([1])
        node.tick(2)
        #expect(node.isWritten(first) && !node.status.isDiskFull)
        fileSystem.fileCapacity = fileSystem.fileCount
        node.engine.requestFlush()
        node.tick(45, running: Lane.allCases)
        #expect(node.status.isDiskFull && node.failure == nil)
        #expect(
            node.status.rejectedFile?.hasPrefix("/tables/") == true, "\(String(describing: node.status.rejectedFile))")
        let put = node.put([2])
        let delete = node.delete("key")
        let read = node.get()
        node.tick(2, running: Lane.allCases)
        #expect(node.rejection(of: put) == .diskFull)
        #expect(node.isWritten(delete), "it may make room")
        guard case .served? = node.outcome(of: read) else {
            Issue.record("a read ended as \(String(describing: node.outcome(of: read)))")
            return
        }
        // The state persists across retries, which leave no files behind.
        let files = fileSystem.fileCount
        node.tick(200, running: Lane.allCases)
        #expect(node.status.isDiskFull && node.status.rejectedFile != nil && fileSystem.fileCount <= files)
        fileSystem.fileCapacity = .max
        node.tick(45, running: Lane.allCases)
        #expect(!node.status.isDiskFull && node.status.rejectedFile == nil)
        let next = node.put([3])
        node.tick(2)
        #expect(node.isWritten(next))
        // And once more.
        fileSystem.fileCapacity = fileSystem.fileCount
        node.engine.requestFlush()
        node.tick(45, running: Lane.allCases)
        #expect(node.status.isDiskFull)
    }

    /// The state also clears if the work that ran out of room is no longer due.
    @Test func fullDiskStateClearsWithoutAnotherFlush() throws {
        let fileSystem = MemoryFileSystem()
        let node = try Self.watchfulNode(fileSystem) { $0.minFreeFiles = 0 }
        node.handle(.job(.backgroundDone(.rejected(path: "/tables/000009.sst"))))
        node.tick()
        #expect(node.status.isDiskFull && node.status.rejectedFile == "/tables/000009.sst")
        fileSystem.fileCapacity = fileSystem.fileCount
        node.tick(100, running: Lane.allCases)
        #expect(node.status.isDiskFull)
        fileSystem.fileCapacity = .max
        node.tick(45, running: Lane.allCases)
        #expect(!node.status.isDiskFull && node.status.rejectedFile == nil)
        let tables = try fileSystem.list("/tables").filter { $0.hasSuffix(".sst") }
        #expect(tables.count == node.engine.statistics.tableCount, "\(tables)")
    }

    /// If the file system reports how many more files it can create, nothing has to fail first.
    @Test func tooFewFreeInodesCountAsAFullDisk() throws {
        let fileSystem = MemoryFileSystem()
        let node = try Self.watchfulNode(fileSystem) { $0.minFreeFiles = 16 }
        for (free, isFull) in [(15, true), (16, false), (0, true), (100, false)] {
            fileSystem.fileCapacity = fileSystem.fileCount + free
            node.tick(25)
            #expect(node.status.isDiskFull == isFull && node.status.rejectedFile == nil, "\(free) files")
        }
    }

    /// The next log segment cannot be created although there is space. The state does not flap in the meantime.
    @Test func failureToCreateALogSegmentCountsAsAFullDisk() throws {
        let fileSystem = MemoryFileSystem()
        let node = try Self.watchfulNode(fileSystem, logOptions: LogOptions(segmentBytes: Self.segmentBytes)) {
            $0.requestWait = 1_000
        }
        fileSystem.fileCapacity = fileSystem.fileCount
        var waiting: UInt64 = 0
        while !node.core.isLogFull {
            waiting = node.put([UInt8](repeating: 7, count: 1_000))
            node.run(.log, .apply)
            try #require(node.failure == nil && node.core.lastIndex < 20)
        }
        for _ in 0..<100 {
            node.tick()
            #expect(node.core.isLogFull && node.status.isDiskFull)
        }
        #expect(node.status.rejectedFile?.hasPrefix("/wal/") == true, "\(String(describing: node.status.rejectedFile))")
        let put = node.put([1])
        node.tick(2)
        #expect(node.rejection(of: put) == .diskFull && node.outcome(of: waiting) == nil)
        fileSystem.fileCapacity = .max
        node.tick(45)
        #expect(node.isWritten(waiting) && !node.status.isDiskFull && node.status.rejectedFile == nil)
    }

    private static func nodeWhoseFlushFails(_ code: Int32) throws -> ShellHarness {
        let fileSystem = MemoryFileSystem()
        let node = try ShellHarness(fileSystem: fileSystem)
        _ = node.put([1])
        node.tick(2)
        node.engine.requestFlush()
        fileSystem.failCall(after: 0, code: code)
        node.run(.background)
        return node
    }

    /// Either the file system is full, or the node's user is over quota.
    @Test(.needsReleaseBuild, arguments: [ENOSPC, EDQUOT]) func flushThatRunsOutOfSpaceOrQuotaDoesNotStopTheNode(
        code: Int32
    ) throws {
        let node = try Self.nodeWhoseFlushFails(code)
        node.tick()
        #expect(node.failure == nil)
        #expect(node.status.isDiskFull && node.status.rejectedFile?.hasPrefix("/tables/") == true)
    }

    /// Any other error stops the node, as usual.
    @Test(.needsReleaseBuild, arguments: [ENOENT, EACCES, EROFS]) func otherFlushErrorsStopTheNode(code: Int32) throws {
        let node = try Self.nodeWhoseFlushFails(code)
        guard case .io(_, _, code)? = node.failure else {
            Issue.record("the node goes on: \(String(describing: node.failure))")
            return
        }
    }

    /// An operator can ask any node, leader or not, and gets a response before the work is done.
    @Test(.needsReleaseBuild, arguments: [1, 3]) func tablesAreMergedOnRequest(members: Int) throws {
        let node = try ShellHarness(members: members)
        let requestID = node.administer(.mergeTables)
        node.tick()
        guard case .changed? = node.outcome(of: requestID) else {
            Issue.record("it ended as \(String(describing: node.outcome(of: requestID)))")
            return
        }
        #expect(node.metrics.isSweeping)
        node.tick(10, running: Lane.allCases)
        #expect(!node.metrics.isSweeping && node.engine.statistics.sealedMemtables == 0)
    }

    /// End to end: a small disk fills until writes are rejected, everything is deleted, and writes are accepted again.
    @Test(.needsReleaseBuild) func deletingEverythingRecoversFromAFullDisk() throws {
        let fileSystem = MemoryFileSystem()
        var options = ShellHarness.impatient
        options.housekeepingInterval = 10
        options.logTailEntries = 10
        // The history kept for watchers must be discarded too.
        options.watchHistory = NodeOptions().watchHistory
        options.minFreeBytes = 120_000
        options.reclaimInterval = 50
        var engineOptions = EngineOptions()
        engineOptions.memtableMaxBytes = EngineOptions.minMemtableBytes
        engineOptions.maxTableBytes = 64 << 10
        engineOptions.minReclaimedBytes = 16 << 10
        engineOptions.space = SpaceBudget(reserve: options.minFreeBytes)
        let node = try ShellHarness(
            options: options, logOptions: LogOptions(segmentBytes: 16 << 10), engineOptions: engineOptions,
            fileSystem: fileSystem)
        fileSystem.capacity = 800_000
        var random = SplitMix64(seed: 1)
        var keys = 0
        for _ in 0..<4_000 where !node.status.isDiskFull {
            let value = (0..<1_000).map { _ in UInt8.random(in: 0...255, using: &random) }
            let put = node.put(value, key: "key-\(keys)")
            node.tick(2, running: Lane.allCases)
            if node.isWritten(put) { keys += 1 }
        }
        try #require(node.status.isDiskFull && keys > 200 && keys < 2_000)
        let full = node.engine.statistics.tableBytes
        for key in 0..<keys {
            let delete = node.delete("key-\(key)")
            node.tick(1, running: Lane.allCases)
            #expect(node.isWritten(delete), "\(key): \(String(describing: node.outcome(of: delete)))")
        }
        node.tick(100, running: Lane.allCases)
        #expect(!node.status.isDiskFull)
        #expect(node.engine.statistics.tableBytes <= full / 10, "\(node.engine.statistics.levels)")
        let put = node.put([1])
        node.tick(2, running: Lane.allCases)
        #expect(node.isWritten(put))
    }

    /// The node checks on its own, in time.
    @Test func freeSpaceIsMeasuredPeriodically() throws {
        let fileSystem = MemoryFileSystem()
        let node = try Self.watchfulNode(fileSystem) { $0.minFreeBytes = 4_000 }
        for (free, isFull) in [(3_999, true), (4_000, false), (0, true), (10_000, false)] {
            fileSystem.capacity = fileSystem.usedBytes + free
            node.tick(25)
            #expect(node.status.isDiskFull == isFull, "\(free) bytes")
        }
    }
}

extension ShellHarness {
    /// A leader's first entry: the cluster configuration.
    var firstAppend: Message {
        .append(
            AppendRequest(
                term: 1, previousIndex: 0, previousTerm: 0, commit: 1,
                entries: [Entry(index: 1, term: 1, kind: .configuration, payload: configuration.encoded())]))
    }
}
