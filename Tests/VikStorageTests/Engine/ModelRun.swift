import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Runs a ``ModelPlan`` on an engine with its own options, as a node would: the log outlives the engine, and after a
/// crash it is applied again from the flushed position.
struct ModelRun {
    /// What the engine is doing when a file system call fails.
    private enum Phase {
        case start, read, flush, merge, install
    }

    private static let directory = "/db"
    private static let never = 1 << 40

    private let plan: ModelPlan
    private let options: EngineOptions
    private(set) var covered = ModelCoverage()
    private var random: SplitMix64
    private var fileSystem = MemoryFileSystem()
    private var engine: Engine?
    private var views = [EngineView?](repeating: nil, count: ModelPlan.viewSlots)
    /// The last index applied.
    private var written: LogIndex = 0
    /// The last flushed index seen. It must not decrease after a crash.
    private var acknowledged: LogIndex = 0
    private var phase = Phase.start
    private var keep = MemoryFileSystem.Keep.none

    init(_ plan: ModelPlan, _ options: EngineOptions, seed: UInt64) throws {
        self.plan = plan
        self.options = options
        random = SplitMix64(seed: seed)
        try open()
    }

    /// - Returns: the operation's result; nil if it has none, or if its view was lost in a crash or restart.
    mutating func execute(_ operation: ModelOperation) throws -> ModelAnswer? {
        do {
            return try attempt(operation)
        } catch let error as StorageError where fileSystem.hasReachedCrashPoint {
            return try recover(from: error, in: operation)
        } catch SnapshotError.storage(let error) where fileSystem.hasReachedCrashPoint {
            return try recover(from: error, in: operation)
        }
    }

    private mutating func attempt(_ operation: ModelOperation) throws -> ModelAnswer? {
        let engine = engine!
        phase = .read
        switch operation {
        case .write(let index): try write(upTo: index, engine)
        case .get(let key):
            try checkEarlierState(of: key, engine)
            return .value(try Self.get(key, engine.view()))
        case .range(let start, let end, let limit, let maxBytes, let isReversed):
            let query = RangeQuery(start: start, end: end, limit: limit, maxBytes: maxBytes, isDescending: isReversed)
            let page = try engine.page(query, in: engine.view())
            if page.next != nil { covered[isReversed ? .reversePages : .pages] += 1 }
            return .page(page)
        case .walk(let start, let steps): return .walk(try walk(engine.view(), start, steps))
        case .stateHash: return .hash(try engine.view().stateHash())
        case .openView(let slot): views[slot] = engine.view()
        case .readView(let slot, let key, let isReversed):
            guard let view = views[slot] else { return nil }
            if view.index < engine.appliedIndex { covered[.viewsRead] += 1 }
            return .view(
                items: isReversed ? try view.reversedItems(limit: 7) : try view.items(limit: 7),
                value: try Self.get(key, view))
        case .releaseView(let slot):
            if views[slot] != nil { covered[.viewsReleased] += 1 }
            views[slot] = nil
        case .flush: engine.requestFlush()
        case .work(let jobs): for _ in 0..<jobs where try runJob(engine) {}
        case .mergeAll: try mergeAll(engine)
        case .sweep(let isRequested, let jobs):
            if isRequested { engine.requestMerge() } else { engine.requestSpace() }
            for _ in 0..<jobs where try runJob(engine) {}
            if engine.statistics.isSweeping { covered[.sweepsCutShort] += 1 }
        case .fullDisk(let room): try fillDisk(room, engine)
        case .snapshot(let chunkBytes, let crashAfter, let keep):
            try takeSnapshot(of: engine, chunkBytes: chunkBytes, crashAfter: crashAfter, keep)
        case .reopen:
            covered[.reopened] += 1
            try open()
        case .crash(let calls, let keep):
            self.keep = keep
            fileSystem.crashAfter(calls: calls)
            engine.requestFlush()
            while try runJob(engine) {}
        }
        return nil
    }

    /// Lets the last crash happen or cancels it, and then compares the engine with the whole log.
    mutating func finish() throws {
        fileSystem.crashAfter(calls: Self.never)
        try expectEqual(engine!, plan.log.model)
        try open()
        try expectEqual(engine!, plan.log.model)
        try clear(engine!)
    }

    /// If everything is deleted, the tables disappear by themselves, however the keys were written.
    private mutating func clear(_ engine: Engine) throws {
        views = Array(repeating: nil, count: views.count)
        if plan.isClearedAfterMerges { try mergeAll(engine) }
        var log = plan.log
        try log.deleteEverything()
        try log.bringUp(engine)
        engine.forgetEffects(through: engine.appliedIndex)
        while try runJob(engine) {}
        try expectEqual(engine, log.model)
        // Leases remain, and may still list keys.
        let known = try ClusterModel(of: engine).records
        let left = engine.statistics.tableBytes
        if left > 0 { covered[.leftAfterClearing] += 1 }
        try #require(
            plan.hasLargeValues || left <= Self.leftBytes + UInt64(known * plan.longestKeyBytes),
            "\(left) bytes in tables without a key: \(engine.statistics.levels.map(\.bytes))")
        // A requested sweep removes the rest: no tombstone is left.
        engine.requestMerge()
        while try runJob(engine) {}
        try expectEqual(engine, log.model)
        let rest = engine.statistics.levels
        try #require(rest.allSatisfy { $0.tombstones == 0 }, "\(rest)")
        // Only the cluster's records remain, plus the last transaction's effects, which the next merge drops.
        try #require(rest.reduce(0) { $0 + $1.entries } <= UInt64(known + 1), "\(rest)")
        if engine.statistics.counters.mergesByCause[.tombstones] ?? 0 > 0 { covered[.reclaimed] += 1 }
    }

    /// How many bytes a few tombstones may leave behind if no sweep is requested. Some keys have 4,000.
    private static let leftBytes: UInt64 = 18_000

    // MARK: Writes

    /// Like a node, applies nothing while the engine is stalled.
    private mutating func write(upTo index: LogIndex, _ engine: Engine) throws {
        written = index
        if engine.isStalled {
            let isLevel0 = engine.statistics.levels[0].tables >= options.level0StallTables
            covered[isLevel0 ? .level0Stalls : .memtableStalls] += 1
        }
        while engine.isStalled { try #require(try runJob(engine), "stalled, but nothing to do") }
        try apply(upTo: index, engine)
    }

    private mutating func apply(upTo index: LogIndex, _ engine: Engine) throws {
        while engine.appliedIndex < index {
            let first = Int(engine.appliedIndex)
            let results = try engine.apply(Array(plan.log.entries[first..<Int(index)]))
            try #require(engine.appliedIndex == LogIndex(first + results.count))
            for (position, result) in zip(first..., results) {
                guard let expected = plan.log.results[position] else { continue }
                try #require(result == expected, "entry \(position + 1)")
                guard case .decided(let decision, _) = expected else { continue }
                switch decision.outcome {
                case .then: covered[.conditionsMet] += 1
                case .otherwise: covered[.conditionsFailed] += 1
                default: break
                }
            }
        }
    }

    // MARK: Reads

    private mutating func checkEarlierState(of key: [UInt8], _ engine: Engine) throws {
        let oldest = engine.oldestIndex(in: engine.view())
        for index in [oldest, .random(in: 0...written, using: &random), .random(in: oldest...written, using: &random)] {
            let isServed = try engine.expectState(plan.states[Int(index)], at: index, keys: [key])
            if isServed, index < engine.flushed.index { covered[.pastStates] += 1 }
        }
    }

    private static func get(_ key: [UInt8], _ view: EngineView) throws -> StoredValue? {
        guard case .value(let value) = try view.execute(.get(key: key)) else {
            preconditionFailure("a get is answered by a value")
        }
        return value
    }

    private mutating func walk(_ view: EngineView, _ start: [UInt8], _ steps: [Bool]) throws -> [RangePage.Item?] {
        let cursor = VisibleWalk(view)
        try cursor.seek(start)
        func item() -> RangePage.Item? { cursor.entry.map { RangePage.Item(key: $0.key, value: $0.value, version: 0) } }
        var found = [item()]
        var isBack = false
        for step in steps where found.last! != nil {
            if step { try cursor.previous() } else { try cursor.next() }
            found.append(item())
            if step != isBack { covered[.turns] += 1 }
            isBack = step
        }
        return found
    }

    // MARK: Background work

    /// - Returns: whether there was a job.
    private mutating func runJob(_ engine: Engine) throws -> Bool {
        let before = engine.statistics
        let manifest = manifestNumber
        guard let job = engine.takeBackgroundJob() else { return false }
        phase = before.sealedMemtables > 0 ? .flush : .merge
        let isDone = try job.runIfThereIsRoom()
        phase = .read
        guard isDone else {
            covered[.postponed] += 1
            throw StorageError.full(path: Self.directory)
        }
        let after = engine.statistics
        acknowledged = engine.flushed.index
        if manifestNumber != manifest { covered[.manifestsRenewed] += 1 }
        if after.levels[2...].contains(where: { $0.tables > 0 }) { covered[.deepLevels] += 1 }
        if after.counters.parallelMerges > before.counters.parallelMerges { covered[.parallelMerges] += 1 }
        if after.flushed != before.flushed {
            covered[.flushes] += 1
        } else if after.levels != before.levels {
            // Only a move changes no file: it leaves the number and the size of all tables as they were.
            let isMove = after.tableCount == before.tableCount && after.tableBytes == before.tableBytes
            covered[isMove ? .moves : .merges] += 1
        }
        return true
    }

    /// Reads CURRENT without counting towards the next crash point.
    private var manifestNumber: [UInt8] {
        Array(fileSystem.contents(of: Self.directory + "/CURRENT")![12..<20])
    }

    private mutating func mergeAll(_ engine: Engine) throws {
        engine.requestFlush()
        while try runJob(engine) {}
        // Each key deleted since the last snapshot was installed had a tombstone when it was flushed.
        var deleted: Set<[UInt8]> = []
        for entry in plan.log.entries[Int(engine.installedIndex)..<Int(engine.flushed.index)]
        where entry.kind == .command {
            _ = try Command.forEachOperation(in: entry.payload) { _, key, value in
                if value == nil { deleted.insert(Array(key)) } else { deleted.remove(Array(key)) }
            }
        }
        for run in engine.view().runs().dropFirst() {
            let first = SearchKey.first()
            try run.seek(first.bytes)
            while let entry = run.entry {
                if entry.key.last == 2 { deleted.remove(Array(entry.key.dropFirst().dropLast(13))) }
                try run.next()
            }
        }
        covered[.tombstonesDropped] += deleted.count
    }

    private mutating func fillDisk(_ room: Int, _ engine: Engine) throws {
        engine.requestFlush()
        fileSystem.capacity = fileSystem.usedBytes + room
        defer { fileSystem.capacity = .max }
        do {
            while try runJob(engine) {}
        } catch StorageError.full {
            covered[.fullDisks] += 1
        }
        fileSystem.capacity = .max
        while try runJob(engine) {}
    }

    private mutating func takeSnapshot(
        of engine: Engine, chunkBytes: Int, crashAfter: Int?, _ keep: MemoryFileSystem.Keep
    ) throws {
        let reader = engine.snapshotReader()
        let last = plan.log.entries[Int(reader.index) - 1]
        let chunks = try reader.chunks(targetBytes: chunkBytes)
        // Views of the old engine still read from its disk.
        fileSystem.crashAfter(calls: Self.never)
        fileSystem = MemoryFileSystem()
        acknowledged = 0
        let fresh = try Engine.open(directory: Self.directory, fileSystem: fileSystem, options: options)
        self.engine = fresh
        phase = .install
        self.keep = keep
        fileSystem.crashAfter(calls: crashAfter ?? Self.never)
        let writer = fresh.snapshotWriter(for: last.index)
        for chunk in chunks { try writer.append(chunk) }
        try fresh.install(writer, at: FlushedPosition(index: last.index, term: last.term))
        acknowledged = last.index
        covered[.snapshots] += 1
        try expectEqual(fresh, try plan.model(at: last.index))
    }

    // MARK: Starts and crashes

    /// Opens what is on the disk, which must be the state at its flushed index, and applies the rest of the log.
    private mutating func open() throws {
        if let engine { acknowledged = engine.flushed.index }
        engine = nil
        // Views read files of the old engine, and the new one removes those that no manifest names.
        views = Array(repeating: nil, count: views.count)
        phase = .start
        let opened = try Engine.open(directory: Self.directory, fileSystem: fileSystem, options: options)
        engine = opened
        phase = .read
        let flushed = opened.flushed.index
        try #require(flushed >= acknowledged && flushed <= written, "\(acknowledged) ... \(written): \(flushed)")
        try expectEqual(opened, try plan.model(at: flushed))
        covered[.replayed] += Int(written - flushed)
        try apply(upTo: written, opened)
    }

    /// The power fails, sometimes again during the next start. Then the operation is retried.
    private mutating func recover(from error: StorageError, in operation: ModelOperation) throws -> ModelAnswer? {
        count(error)
        if let engine { acknowledged = max(acknowledged, engine.flushed.index) }
        engine = nil
        crash()
        if Int.random(in: 0..<3, using: &random) == 0 {
            fileSystem.crashAfter(calls: Int.random(in: 0...60, using: &random))
            phase = .start
            do {
                _ = try Engine.open(directory: Self.directory, fileSystem: fileSystem, options: options)
                // The start succeeded, so only what it left unsynced may be lost.
            } catch  where fileSystem.hasReachedCrashPoint {
                count(error)
            }
            crash()
        }
        try open()
        switch operation {
        case .crash, .snapshot: return nil
        default: return try attempt(operation)
        }
    }

    private mutating func crash() {
        fileSystem.crash(keep: keep, using: &random)
        switch keep {
        case .none: covered[.keptNone] += 1
        case .random: covered[.keptSome] += 1
        case .all: covered[.keptAll] += 1
        }
    }

    /// Counts a crash by what the engine was doing.
    private mutating func count(_ error: any Error) {
        if case StorageError.io(let operation, let path, _) = error {
            let isWritten = ["write", "sync", "rename"].contains(operation)
            // Between two starts a manifest is only appended to, so one that is opened is new.
            let isNew = phase == .start ? isWritten : operation == "open"
            if path.contains("CURRENT") && isWritten || path.contains("MANIFEST") && isNew {
                covered[.crashesInRenewal] += 1
            }
        }
        switch phase {
        case .start: covered[.crashesInStart] += 1
        case .read: covered[.crashesInRead] += 1
        case .flush: covered[.crashesInFlush] += 1
        case .merge: covered[.crashesInMerge] += 1
        case .install: covered[.crashesInInstall] += 1
        }
    }
}
