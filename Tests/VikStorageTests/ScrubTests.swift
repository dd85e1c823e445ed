import Glibc
import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Reading the files of an open store again.
@Suite struct ScrubTests {
    private struct Store {
        let disk = MemoryFileSystem()
        let identity: LockedStore
        let log: LogStore
        let engine: Engine
        var entries = TestLog()

        init() throws {
            var random = SplitMix64(seed: 1)
            identity = try LockedStore.open(
                walDirectory: logDirectory, tableDirectory: "/db", fileSystem: disk, using: &random)
            log = try openLog(disk).store
            engine = try Engine.open(disk) { $0 = .tiny }
            try write(40)
        }

        mutating func write(_ count: Int) throws {
            for _ in 0..<count {
                try entries.put("key \(entries.entries.count % 25)", String(repeating: "v", count: 60))
                try log.append([try #require(entries.entries.last)])
            }
            try log.sync()
            try entries.bringUp(engine)
            try engine.flush()
        }

        func beginScrub() -> Scrub {
            var scrub = Scrub(of: identity.id, disk)
            scrub.add(log, in: logDirectory)
            scrub.add(engine)
            return scrub
        }

        func scrub() -> ScrubFindings {
            var scrub = beginScrub()
            while !scrub.isFinished { scrub.step(bytes: 500) }
            return scrub.findings
        }

        func paths(containing text: String) throws -> [String] {
            let paths = try [logDirectory, "/db"].flatMap { folder in try disk.list(folder).map { "\(folder)/\($0)" } }
            return paths.filter { $0.contains(text) }
        }
    }

    @Test(arguments: [".sst", ".log", "MANIFEST", "CURRENT", "store-id"])
    func flippedBitAnywhereInTheDurableDataIsFound(kind: String) throws {
        let store = try Store()
        let paths = try store.paths(containing: kind)
        try #require(!paths.isEmpty && store.scrub().damage.isEmpty)
        for path in paths {
            let bytes = try #require(store.disk.contents(of: path))
            var end = bytes.count
            // Zeros follow the log's records, and a mark that is not synced follows the manifest's.
            if kind == ".log" { end = try #require(bytes.lastIndex { $0 != 0 }) + 1 }
            if kind == "MANIFEST" { end -= 16 }
            for offset in stride(from: 0, to: end, by: Seeds.isExhaustive ? 1 : 13) {
                store.disk.corrupt(path, at: offset, xor: 1 << (offset % 8))
                try #require(store.scrub().damage.map(\.file) == [String(path.dropFirst())], "offset \(offset)")
                store.disk.corrupt(path, at: offset, xor: 1 << (offset % 8))
            }
        }
    }

    @Test func hardStateIsDamagedOnceASlotHasNoIntactCopy() throws {
        let store = try Store()
        store.disk.corrupt("/wal/hard-state", at: Int(HardStateFile.offset(copy: 0)) + 20, xor: 1)
        #expect(store.scrub().damage.isEmpty)
        store.disk.corrupt("/wal/hard-state", at: Int(HardStateFile.offset(copy: 1)) + 20, xor: 1)
        #expect(store.scrub().damage.map(\.file) == ["wal/hard-state"])
    }

    @Test(arguments: [".sst", ".log", "MANIFEST", "CURRENT", "hard-state", "store-id"])
    func missingFileIsDamage(kind: String) throws {
        let store = try Store()
        let path = try #require(try store.paths(containing: kind).first)
        try store.disk.remove(path)
        #expect(store.scrub().damage.map(\.file) == [String(path.dropFirst())])
    }

    @Test func idOfAnotherStoreIsDamage() throws {
        let store = try Store()
        try LockedStore.write(StoreID(high: 1, low: 2), logDirectory, store.disk)
        #expect(store.scrub().damage.map(\.file) == ["wal/store-id"])
    }

    @Test func readErrorIsDamageOnlyIfItRecurs() throws {
        let store = try Store()
        for failures in 1...2 {
            var scrub = store.beginScrub()
            for _ in 0..<failures { store.disk.thenFailNext("read", code: EIO) }
            while !scrub.isFinished { scrub.step(bytes: 500) }
            #expect(scrub.findings.damage.count == failures - 1)
            #expect(scrub.findings.obstacle == nil)
        }
    }

    @Test(arguments: [true, false]) func damagedHistoryTableIsReportedAndKept(isUnreadable: Bool) throws {
        let disk = MemoryFileSystem()
        let store = StoreID(high: 1, low: 2)
        var options = EngineOptions.tinyWithHistory()
        options.level0MergeTables = 4
        let engine = try Engine.open(directory: "/db", fileSystem: disk, options: options)
        try LockedStore.write(store, "/db", disk)
        var log = try HistoryLog(seed: 3)
        try log.write(60, to: engine)
        // The overwritten versions outnumber the live ones.
        let tables = try disk.list("/db").filter { $0.hasSuffix(".sst") }.map { "/db/" + $0 }
        let history = try #require(tables.max { disk.contents(of: $0)!.count < disk.contents(of: $1)!.count })
        if isUnreadable { disk.unreadablePaths = [history] } else { disk.corrupt(history, at: 9, xor: 1) }

        var scrub = Scrub(of: store, disk)
        scrub.add(engine)
        while !scrub.isFinished { scrub.step(bytes: 500) }

        #expect(scrub.findings.damage.map(\.file) == [String(history.dropFirst())])
        #expect(scrub.findings.damage.first?.isInHistory == true)
        #expect(scrub.findings.obstacle == nil)
        #expect(engine.oldestIndex == 0)
    }

    @Test func damagedHistoryNeverHidesOtherDamage() {
        var results = CheckResults()
        for number in 0..<20 {
            results.add(FileDamage(path: "db/\(number).sst", offset: 0, reason: "bad", isInHistory: true))
        }

        results.add(FileDamage(path: "wal/1.log", offset: 0, reason: "bad"))

        #expect(results.damage.first?.file == "wal/1.log")
        #expect(results.damage.count == CheckResults.maxDamagedFiles)
    }

    @Test func shortageOfDescriptorsIsNoDamage() throws {
        let store = try Store()
        for _ in 0..<2 { store.disk.thenFailNext("open", code: EMFILE) }
        let findings = store.scrub()
        #expect(findings.damage.isEmpty)
        #expect(findings.obstacle != nil)
    }

    @Test(arguments: 0..<10) func writesMergesAndCompactionDuringAScrubAreNoDamage(steps: Int) throws {
        var store = try Store()
        var scrub = store.beginScrub()
        for _ in 0..<steps { scrub.step(bytes: 500) }
        let before = try store.paths(containing: ".")

        store.log.allowDiscard(through: store.engine.flushed.index)
        for _ in 0..<3 { try store.write(40) }
        try store.log.removeDiscarded()
        while !scrub.isFinished { scrub.step(bytes: 500) }

        let removed = try before.filter { try !store.disk.exists($0) }
        #expect(removed.contains { $0.hasSuffix(".log") } && removed.contains { $0.hasSuffix(".sst") })
        #expect(scrub.findings.damage.isEmpty)
        #expect(scrub.findings.obstacle == nil)
    }

    @Test func stateIsPinnedOnlyAtANewNoOpThatIsNotItsTermsFirst() throws {
        let engine = try Engine.open()
        engine.pinChecks(after: 2)
        let put = Command.put(key: [1], value: [2])
        _ = try engine.apply([(1, 1), (2, 1), (3, 2)].map { Entry(index: $0, term: $1, kind: .noOp) })
        #expect(engine.lastPinnedIndex == 0)
        let hash = try engine.view().stateHash()

        _ = try engine.apply([
            Entry(index: 4, term: 2, kind: .noOp), Entry(index: 5, term: 2, kind: .command, payload: put),
        ])

        #expect(engine.lastPinnedIndex == 4)
        #expect(try engine.takePinnedState(at: 4)?.hash(bytes: .max) == hash)
        #expect(try engine.view().stateHash() != hash)
    }

    @Test func pinNoticesWhatItKeepsFromBeingFreed() throws {
        var store = try Store()
        store.engine.pinChecks(after: 0)
        try store.entries.append(ByteBuffer(), kind: .noOp)
        try store.log.append([try #require(store.entries.entries.last)])
        try store.entries.bringUp(store.engine)
        let pin = try #require(store.engine.takePinnedState(at: store.engine.appliedIndex))
        #expect(!pin.holdsMergedTables(of: store.engine))
        for _ in 0..<3 { try store.write(40) }
        #expect(pin.holdsMergedTables(of: store.engine))
    }
}
