import Glibc
import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// The disk space of deleted and overwritten values is reclaimed: automatically if tombstones reveal it, and otherwise
/// when the disk is nearly full or an operator requests it.
struct ReclaimTests {
    private static let keys = 300

    /// A small engine whose levels are far from full, so that no merge is due by size.
    private static func options() -> EngineOptions {
        var options = EngineOptions()
        options.memtableMaxBytes = EngineOptions.minMemtableBytes
        options.maxTableBytes = 32 << 10
        options.minReclaimedBytes = 4 << 10
        return options
    }

    private static func name(_ number: Int) -> String { "key-\(number + 1_000)" }

    /// Random letters, which do not compress well.
    private static func value(_ random: inout SplitMix64, bytes: Int = 1_000) -> String {
        String(decoding: (0..<bytes).map { _ in UInt8.random(in: 65...90, using: &random) }, as: UTF8.self)
    }

    /// Writes all keys in several flushes, which merges take to level 1.
    private static func fill(_ log: inout TestLog, _ engine: Engine, bytes: Int = 1_000, rounds: Int = 1) throws {
        var random = SplitMix64(seed: 1)
        for _ in 0..<rounds {
            for number in 0..<keys {
                try log.put(name(number * 7 % keys), value(&random, bytes: bytes))
                try log.bringUp(engine)
                try engine.runJobs()
            }
        }
        try engine.flush()
    }

    private static func expectEmptied(_ engine: Engine, _ log: TestLog, from full: UInt64) throws {
        let levels = engine.statistics.levels
        #expect(engine.statistics.tableBytes <= full / 10, "\(levels)")
        try expectEqual(engine, log.model)
    }

    enum Way: CaseIterable {
        case oneByOne, inBatches, backwards, whileWriting
    }

    @Test(.needsReleaseBuild, arguments: Way.allCases, BlockCompression.allCases)
    func whatIsDeletedGivesTheDiskBack(way: Way, compression: BlockCompression) throws {
        let fileSystem = MemoryFileSystem()
        var options = Self.options()
        options.compression = compression
        let engine = try Engine.open(directory: "/db", fileSystem: fileSystem, options: options)
        var log = TestLog()
        try Self.fill(&log, engine)
        let full = engine.statistics.tableBytes
        try #require(full > 150_000 && engine.statistics.levels[1].tables > 0)
        switch way {
        case .oneByOne: for number in 0..<Self.keys { try log.delete(Self.name(number)) }
        case .backwards: for number in (0..<Self.keys).reversed() { try log.delete(Self.name(number)) }
        case .inBatches: try log.deleteEverything()
        case .whileWriting:
            for number in 0..<Self.keys {
                try log.delete(Self.name(number))
                try log.put("other-\(number % 10)", "small")
            }
        }
        try log.bringUp(engine)
        try engine.runJobs()
        try Self.expectEmptied(engine, log, from: full)
        #expect(engine.statistics.counters.mergesByCause[.tombstones] ?? 0 > 0)
        #expect(fileSystem.usedBytes < Int(full) / 5)
    }

    /// Unflushed deletes are counted again when a restart replays them.
    @Test func aRestartBeforeTheFlushForgetsNothing() throws {
        let fileSystem = MemoryFileSystem()
        var options = Self.options()
        options.minReclaimedBytes = .max - 1
        var log = TestLog()
        var full: UInt64 = 0
        do {
            let engine = try Engine.open(directory: "/db", fileSystem: fileSystem, options: options)
            try Self.fill(&log, engine)
            full = engine.statistics.tableBytes
            try log.deleteEverything()
            try log.bringUp(engine)
            try engine.runJobs()
            #expect(engine.statistics.tableBytes == full, "nothing is worth it here")
            // A part of the log was flushed.
            engine.requestFlush()
            try engine.runJobs()
        }
        fileSystem.killProcess()
        let engine = try Engine.open(directory: "/db", fileSystem: fileSystem, options: Self.options())
        #expect(engine.statistics.levels[0].tombstones == UInt64(Self.keys), "the tables tell it")
        try log.bringUp(engine)
        try engine.runJobs()
        try Self.expectEmptied(engine, log, from: full)
    }

    /// However much is deleted, memtables are flushed early only when the caller allows it.
    @Test func theCallerLimitsEarlyFlushes() throws {
        let engine = try Engine.open(directory: "/db", fileSystem: MemoryFileSystem(), options: Self.options())
        var log = TestLog()
        try Self.fill(&log, engine)
        let work = engine.statistics.counters
        try log.deleteEverything()
        try log.bringUp(engine)
        #expect(engine.takeBackgroundJob(reclaims: false) == nil)
        let job = try #require(engine.takeBackgroundJob())
        #expect(job.reclaims && !job.writesFiles)
        try job.run()
        while let job = engine.takeBackgroundJob(reclaims: false) { try job.run() }
        #expect(engine.statistics.counters.flushes == work.flushes + 1)
    }

    /// Deleting an absent key again hides nothing more.
    @Test func oneKeyDeletedOftenIsOneTombstone() throws {
        let engine = try Engine.open(directory: "/db", fileSystem: MemoryFileSystem(), options: Self.options())
        var log = TestLog()
        try Self.fill(&log, engine)
        let work = engine.statistics.counters
        for _ in 0..<Self.keys { try log.delete("absent") }
        try log.bringUp(engine)
        try engine.runJobs()
        #expect(engine.statistics.counters.flushes == work.flushes && engine.statistics.counters.merges == work.merges)
    }

    /// However often a sweep is requested, flushes and merges get their turn, and it covers everything that was applied
    /// before the last request.
    @Test func askedForAgainAndAgain() throws {
        let engine = try Engine.open(directory: "/db", fileSystem: MemoryFileSystem(), options: Self.options())
        var log = TestLog()
        try Self.fill(&log, engine)
        try Self.fill(&log, engine)
        for number in 0..<Self.keys {
            try log.put(Self.name(number), String(number))
            try log.bringUp(engine)
            // At the first request, a sealed memtable waits for its flush.
            if number == 0 { engine.requestFlush() }
            engine.requestMerge()
            try #require(engine.takeBackgroundJob()).run()
        }
        #expect(engine.statistics.counters.merges > 0 && engine.statistics.counters.mergesByCause[.request] ?? 0 > 0)
        try log.put("last", "one")
        try log.put(Self.name(0), "last")
        try log.bringUp(engine)
        engine.requestFlush()
        engine.requestMerge()
        try engine.runJobs()
        let rest = engine.statistics
        #expect(rest.flushed.index == log.entries.last?.index && rest.memtableBytes < 1_000)
        #expect(rest.levels.reduce(0) { $0 + $1.entries } == UInt64(Self.keys) + 1, "\(rest.levels)")
        #expect(!engine.statistics.isSweeping)
    }

    /// The tables of a snapshot are on the last level, below six empty ones.
    @Test func alsoFromUnderEmptyLevels() throws {
        let source = try Engine.open(directory: "/db", fileSystem: MemoryFileSystem(), options: Self.options())
        var log = TestLog()
        try Self.fill(&log, source)
        let reader = source.snapshotReader()
        let engine = try Engine.open(directory: "/db", fileSystem: MemoryFileSystem(), options: Self.options())
        let writer = engine.snapshotWriter(for: reader.index)
        for chunk in try reader.chunks(targetBytes: 10_000) { try writer.append(chunk) }
        try engine.install(writer, at: FlushedPosition(index: reader.index, term: log.entries.last!.term))
        let full = engine.statistics.tableBytes
        try #require(engine.statistics.levels[6].bytes == full && full > 0)
        try log.deleteEverything()
        try log.bringUp(engine)
        try engine.runJobs()
        try Self.expectEmptied(engine, log, from: full)
    }

    /// Keys written in order move down as whole tables, which no merge has read.
    @Test func alsoTablesThatOnlyMoved() throws {
        let engine = try Engine.open(directory: "/db", fileSystem: MemoryFileSystem(), options: Self.options())
        var log = TestLog()
        var random = SplitMix64(seed: 2)
        for number in 0..<Self.keys {
            try log.put(Self.name(number), Self.value(&random))
            if number % 40 == 39 {
                try log.bringUp(engine)
                try engine.flush()
            }
        }
        try log.bringUp(engine)
        try engine.flush()
        try #require(engine.statistics.counters.moves > 0)
        let full = engine.statistics.tableBytes
        try log.deleteEverything()
        try log.bringUp(engine)
        try engine.runJobs()
        try Self.expectEmptied(engine, log, from: full)
    }

    /// Files that a view or a snapshot still reads stay until it is done.
    @Test func viewsHoldWhatTheyRead() throws {
        let fileSystem = MemoryFileSystem()
        let engine = try Engine.open(directory: "/db", fileSystem: fileSystem, options: Self.options())
        var log = TestLog()
        try Self.fill(&log, engine)
        let before = log.model
        let full = Int(engine.statistics.tableBytes)
        var view: EngineView? = engine.view()
        var reader: SnapshotReader? = engine.snapshotReader()
        let first = try reader?.chunks(targetBytes: 1_000).first
        #expect(first != nil)
        try log.deleteEverything()
        try log.bringUp(engine)
        try engine.runJobs()
        #expect(engine.statistics.tableBytes < UInt64(full / 10) && fileSystem.usedBytes > full)
        let items = try view?.items()
        #expect(items == before.items(from: [], to: []))
        view = nil
        reader = nil
        try engine.runJobs()
        #expect(fileSystem.usedBytes < full / 5)
    }

    /// New values hide old ones without a tombstone. A sweep removes them.
    @Test(arguments: [true, false]) func whatIsOverwrittenGivesTheDiskBack(isRequested: Bool) throws {
        let engine = try Engine.open(directory: "/db", fileSystem: MemoryFileSystem(), options: Self.options())
        var log = TestLog()
        try Self.fill(&log, engine)
        engine.requestMerge()
        try engine.runJobs()
        let full = engine.statistics.tableBytes
        try Self.fill(&log, engine, bytes: 10)
        try #require(engine.statistics.tableBytes >= full)
        if isRequested { engine.requestMerge() } else { engine.requestSpace() }
        #expect(engine.statistics.isSweeping)
        try engine.runJobs()
        #expect(engine.statistics.tableBytes < full / 10 && !engine.statistics.isSweeping)
        let merges = engine.statistics.counters.mergesByCause
        #expect(merges[isRequested ? .request : .space] ?? 0 > (isRequested ? 1 : 0))
        try expectEqual(engine, log.model)
        // Another request finds nothing left to do.
        if isRequested { engine.requestMerge() } else { engine.requestSpace() }
        try engine.runJobs()
        #expect(engine.statistics.counters.mergesByCause == merges)
    }

    /// The effects share a table with a key, and nothing else gives a reason to rewrite that table.
    @Test func requestedSweepDropsEffectsThatTheLogNoLongerHas() throws {
        let engine = try Engine.open(directory: "/db", fileSystem: MemoryFileSystem(), options: Self.options())
        var log = TestLog()
        for number in 0..<Self.keys { try log.put(Self.name(number) + String(repeating: "k", count: 100), "") }
        try log.append(Transaction(then: [.deleteRange(start: [], end: [], limit: nil)]).encoded(), kind: .transaction)
        try log.put("kept", "value")
        try log.bringUp(engine)
        engine.requestMerge()
        try engine.runJobs()
        try #require(engine.statistics.tableBytes > 30_000)

        engine.forgetEffects(through: engine.appliedIndex)
        engine.requestMerge()
        try engine.runJobs()
        #expect(engine.statistics.tableBytes < 1_000)
        try expectEqual(engine, log.model)
    }

    @Test(.needsReleaseBuild) func overwritingAgainAndAgainStaysBounded() throws {
        let engine = try Engine.open(directory: "/db", fileSystem: MemoryFileSystem(), options: Self.options())
        var log = TestLog()
        try Self.fill(&log, engine)
        let once = engine.statistics.tableBytes
        try Self.fill(&log, engine, rounds: 10)
        #expect(engine.statistics.tableBytes < 3 * once)
    }

    // MARK: A disk that is nearly full

    /// Everything can be deleted on a disk with almost no room, because the merge writes next to nothing.
    @Test func whereAlmostNoRoomIsLeft() throws {
        let fileSystem = MemoryFileSystem()
        var options = Self.options()
        options.space = SpaceBudget(reserve: 16_000)
        let engine = try Engine.open(directory: "/db", fileSystem: fileSystem, options: options)
        var log = TestLog()
        try Self.fill(&log, engine)
        let full = engine.statistics.tableBytes
        fileSystem.capacity = fileSystem.usedBytes + 24_000
        try log.deleteEverything()
        try log.bringUp(engine)
        try engine.runJobs()
        try Self.expectEmptied(engine, log, from: full)
    }

    @Test func rewritesMayUseTheSpaceThatMergesMustLeave() throws {
        let fileSystem = MemoryFileSystem()
        var options = Self.options()
        options.space = SpaceBudget(reserve: 160_000)
        options.mergeSliceBytes = 1_000
        let engine = try Engine.open(directory: "/db", fileSystem: fileSystem, options: options)
        var log = TestLog()
        try Self.fill(&log, engine)
        let full = engine.statistics.tableBytes
        fileSystem.capacity = fileSystem.usedBytes + 40_000
        try log.deleteEverything()
        try log.bringUp(engine)
        try engine.runJobs()
        try Self.expectEmptied(engine, log, from: full)
    }

    @Test func aFullDiskTrimsTheEffectsOfRangeDeletes() throws {
        let fileSystem = MemoryFileSystem()
        let engine = try Engine.open(directory: "/db", fileSystem: fileSystem, options: Self.options())
        var log = TestLog()
        for number in 0..<Self.keys { try log.put(Self.name(number) + String(repeating: "k", count: 100), "") }
        try log.append(Transaction(then: [.deleteRange(start: [], end: [], limit: nil)]).encoded(), kind: .transaction)
        try log.bringUp(engine)
        engine.requestMerge()
        try engine.runJobs()
        let deletion = try #require(log.entries.last)
        #expect(try engine.stateMachine.changes(of: deletion, engine.view())?.count == Self.keys)
        #expect(engine.statistics.tableBytes > 30_000)
        #expect(try !engine.view().hasTrimmedEffects(of: deletion.index))

        engine.trimEffects(true)
        engine.requestMerge()
        try engine.runJobs()
        #expect(try engine.stateMachine.changes(of: deletion, engine.view()) == nil)
        #expect(try engine.view().hasTrimmedEffects(of: deletion.index))
        #expect(engine.statistics.tableBytes < 1_000)
    }

    @Test func mergeStartsOnlyIfACopyOfItsInputFits() throws {
        let fileSystem = MemoryFileSystem()
        var options = Self.options()
        options.space = SpaceBudget(reserve: 160_000)
        options.level0MergeTables = 2
        options.mergeSliceBytes = 1_000
        let engine = try Engine.open(directory: "/db", fileSystem: fileSystem, options: options)
        var log = TestLog()
        var random = SplitMix64(seed: 3)
        func flushTable(from first: Int) throws {
            for number in stride(from: first, to: 80, by: 2) { try log.put(Self.name(number), Self.value(&random)) }
            try log.bringUp(engine)
            engine.requestFlush()
            try #require(engine.takeBackgroundJob()).run()
        }
        try flushTable(from: 0)
        try flushTable(from: 1)
        // The tables have different keys, so nothing can be dropped.
        let input = Int(engine.statistics.tableBytes)
        for (room, isMerged) in [(input / 2, false), (input + 5_000, false), (input + 45_000, true)] {
            fileSystem.capacity = fileSystem.usedBytes + room
            let used = fileSystem.usedBytes
            var isPostponed = false
            while !isPostponed, let job = engine.takeBackgroundJob() {
                isPostponed = try !job.runIfThereIsRoom()
                #expect(isMerged || fileSystem.usedBytes == used)
            }
            #expect(isPostponed != isMerged, "room for \(room) bytes")
        }
        try expectEqual(engine, log.model)
    }

    /// No merge fits, because the tombstones are spread over all tables.
    @Test func tablesAreRewrittenOneAtATimeIfNoMergeFits() throws {
        let fileSystem = MemoryFileSystem()
        var options = Self.options()
        options.space = SpaceBudget(reserve: 160_000)
        options.mergeSliceBytes = 1_000
        let engine = try Engine.open(directory: "/db", fileSystem: fileSystem, options: options)
        var log = TestLog()
        try Self.fill(&log, engine)
        engine.requestMerge()
        try engine.runJobs()
        let full = engine.statistics.tableBytes
        fileSystem.capacity = fileSystem.usedBytes + 40_000
        for number in stride(from: 0, to: Self.keys, by: 2) { try log.delete(Self.name(number)) }
        try log.bringUp(engine)
        engine.requestSpace()
        var merges = engine.statistics.counters.merges
        while let job = engine.takeBackgroundJob() {
            try job.run()
            #expect(fileSystem.capacity - fileSystem.usedBytes >= 9_000)
            // A restart at this point would find the same keys.
            guard engine.statistics.counters.merges > merges else { continue }
            merges += 1
            let disk = fileSystem.durableCopy()
            disk.capacity = .max
            let copy = try Engine.open(directory: "/db", fileSystem: disk, options: options)
            try log.bringUp(copy)
            try expectEqual(copy, log.model)
        }
        #expect(engine.statistics.tableBytes < full * 6 / 10)
    }

    @Test(.needsReleaseBuild) func smallFlushesAreCombinedIfLevel0CannotBeMergedDown() throws {
        let fileSystem = MemoryFileSystem()
        var options = Self.options()
        options.space = SpaceBudget(reserve: 160_000)
        let engine = try Engine.open(directory: "/db", fileSystem: fileSystem, options: options)
        var log = TestLog()
        try Self.fill(&log, engine)
        engine.requestMerge()
        try engine.runJobs()
        fileSystem.capacity = fileSystem.usedBytes + 40_000
        for round in 0..<100 {
            for number in [round % 9, Self.keys - 1] { try log.put(Self.name(number) + "+", "\(round)") }
            if round % 3 == 0 { try log.delete(Self.name(round % 7) + "+") }
            try log.bringUp(engine)
            engine.requestFlush()
            while let job = engine.takeBackgroundJob(), try job.runIfThereIsRoom() {}
            #expect(engine.statistics.levels[0].tables <= 8)
            try expectEqual(engine, log.model)
        }
    }

    /// If a flush does not fit, a merge makes room for it.
    @Test func aFlushWithoutRoomLetsAMergeMakeSome() throws {
        let fileSystem = MemoryFileSystem()
        var options = Self.options()
        options.minReclaimedBytes = .max - 1
        var log = TestLog()
        do {
            let engine = try Engine.open(directory: "/db", fileSystem: fileSystem, options: options)
            try Self.fill(&log, engine)
            try log.deleteEverything()
            try log.bringUp(engine)
            try engine.flush()
        }
        fileSystem.killProcess()
        let engine = try Engine.open(directory: "/db", fileSystem: fileSystem, options: Self.options())
        var random = SplitMix64(seed: 4)
        for number in 0..<40 { try log.put("new-\(number)", Self.value(&random)) }
        try log.bringUp(engine)
        engine.requestFlush()
        fileSystem.capacity = fileSystem.usedBytes + 20_000
        #expect(throws: StorageError.full(path: "/db")) { try engine.takeBackgroundJob()?.run() }
        try engine.runJobs()
        #expect(engine.flushed.index == log.entries.last?.index)
        try expectEqual(engine, log.model)
    }

    // MARK: The picker

    private let picker = MergePicker(
        level0Tables: 4, level1Bytes: 10_000, levelRatio: 10, tableBytes: 200, minReclaimedBytes: 100)

    private func table(
        _ number: UInt64, _ range: ClosedRange<UInt8>, bytes: UInt64 = 200, entries: UInt64 = 10,
        tombstones: UInt64 = 0
    ) -> TableMetadata {
        func key(_ byte: UInt8) -> [UInt8] { [1, byte] + [UInt8](repeating: 0, count: InternalKey.trailerBytes) }
        return TableMetadata(
            number: number, fileBytes: bytes, entries: entries, tombstones: tombstones,
            tombstoneBytes: bytes * min(tombstones, entries) / entries, smallest: key(range.lowerBound),
            largest: key(range.upperBound))
    }

    private func levels(_ tables: [TableMetadata]...) -> [[TableMetadata]] {
        tables + [[TableMetadata]](repeating: [], count: 7 - tables.count)
    }

    @Test func tombstonesAreDueFromAQuarterOn() {
        let below = [table(10, 0...9), table(11, 10...19), table(12, 20...29), table(13, 30...39)]
        // Each of them hides 20 bytes and takes up 2, of 820 altogether.
        func pick(_ tombstones: UInt64) -> MergePlan? {
            picker.pick(levels([], [table(1, 0...39, bytes: 20, tombstones: tombstones)], below))
        }
        #expect(pick(0) == nil && pick(9) == nil && pick(10) != nil)
        let large = [table(1, 0...39, bytes: 20, entries: 20, tombstones: 11)]
        let plan = MergePlan(level: 1, upper: [1], lower: [10, 11, 12, 13], cause: .tombstones)
        #expect(picker.pick(levels([], large, below)) == plan)
        #expect(picker.pick(levels([], [], large, below)) != nil)
    }

    @Test func whatIsNotWorthItStays() {
        let upper = table(1, 0...9, bytes: 20, tombstones: 4)
        #expect(picker.pick(levels([], [upper], [table(10, 0...9)])) == nil, "80 bytes")
        // Nothing lies below, but there are too few tombstones.
        #expect(picker.pick(levels([], [table(1, 0...9, bytes: 4_000, entries: 100, tombstones: 20)])) == nil)
    }

    @Test func theLastLevelIsWrittenAnew() {
        var levels = levels()
        levels[6] = [table(1, 0...9, bytes: 400, entries: 20, tombstones: 10), table(2, 10...19)]
        #expect(
            picker.pick(levels)
                == MergePlan(level: 6, outputLevel: 6, upper: [1], lower: [], cause: .tombstones))
    }

    @Test func sizeComesFirst() {
        let level0 = (1...4).map { table($0, 0...9) }
        let level1 = [table(10, 20...29, tombstones: 10)]
        let plan = picker.pick(levels(level0, level1, [table(20, 20...29)]))
        #expect(plan?.cause == .size && plan?.level == 0)
        #expect(picker.candidates(levels(level0, level1, [table(20, 20...29)])).map(\.cause) == [.size, .tombstones])
    }
}
