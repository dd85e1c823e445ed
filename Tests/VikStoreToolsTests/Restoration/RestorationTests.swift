import NIOCore
import Testing
import VikNode
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikStoreTools
import VikTestSupport
import VikWire

/// New clusters from a backup, and from the last member of an old one.
@Suite struct RestorationTests {
    private static let time: UInt64 = 1_800_000_000

    private func restore(
        _ backup: [UInt8], into fileSystem: MemoryFileSystem, _ places: [BackupRestoration.Place] = [place()],
        at time: UInt64 = time, seed: UInt64 = 5
    ) throws(BackupError) -> BackupRestoration.Outcome {
        var random = SplitMix64(seed: seed)
        let restoration = BackupRestoration(
            places, fileSystem: fileSystem, logOptions: LastMember.logOptions, engineOptions: LastMember.engineOptions
        ) { _, _ in }
        return try restoration.run(at: UnixTime(seconds: time), using: &random) { () throws(BackupError) in
            try LastMember.reader(backup)
        }
    }

    private static func place(_ number: Int = 1, address: String = "") -> BackupRestoration.Place {
        .init(logDirectory: "/new\(number)/wal", tableDirectory: "/new\(number)/tables", address: address)
    }

    private func read(_ fileSystem: MemoryFileSystem, _ number: Int = 1) throws(StorageError) -> LastMember.Contents {
        try LastMember.read(fileSystem, log: "/new\(number)/wal", tables: "/new\(number)/tables")
    }

    @Test func aNodeAlone() throws {
        let source = try LastMember()
        let fileSystem = MemoryFileSystem()
        let outcome = try restore(source.backup, into: fileSystem)
        let new = try read(fileSystem)
        try new.engine.expectUserData(of: try source.backedUp)
        #expect(outcome.keys == UInt64(try source.backedUp.values.count))
        let configuration = try #require(new.state.configurations.last?.configuration)
        #expect(configuration.clusterID == outcome.clusterID && outcome.clusterID != LastMember.clusterID)
        #expect(configuration.members.map(\.store) == [new.identity] && new.identity != source.store)
        #expect(new.state.lastIndex == outcome.index && new.state.baseIndex == outcome.index)
        #expect(outcome.index > LogIndex(1 << 32) && outcome.index < LogIndex(1 << 48))
        // The next entry follows.
        let entry = Entry(index: outcome.index + 1, term: 99, kind: .command, payload: Command.put(key: [1], value: []))
        _ = try new.engine.apply([entry])
        #expect(try new.engine.get("\u{1}") == "")
    }

    @Test func severalNodes() throws {
        let source = try LastMember()
        let fileSystem = MemoryFileSystem()
        let places = (1...3).map { Self.place($0, address: "host\($0):7000") }
        let outcome = try restore(source.backup, into: fileSystem, places)
        var configurations: Set<[StoreID]> = []
        for number in 1...3 {
            let new = try read(fileSystem, number)
            try new.engine.expectUserData(of: try source.backedUp)
            let configuration = try #require(new.state.configurations.last?.configuration)
            #expect(configuration.clusterID == outcome.clusterID)
            #expect(configuration.members.first { $0.store == new.identity }?.address == "host\(number):7000")
            configurations.insert(configuration.members.map(\.store))
        }
        #expect(configurations.count == 1)
    }

    /// Two clusters restored from one backup share nothing, even if the first ran at the highest possible write rate.
    @Test func laterClustersBeginLater() throws {
        let backup = try LastMember().backup
        let first = try restore(backup, into: MemoryFileSystem(), seed: 1)
        let second = try restore(backup, into: MemoryFileSystem(), at: Self.time + 60, seed: 2)
        #expect(second.clusterID != first.clusterID)
        #expect(second.index >= first.index + 60 * 100_000)
        // The index jumps ahead even if the clock is wrong, without affecting later restores.
        for time in [0, .max] as [UInt64] {
            let leap = try restore(backup, into: MemoryFileSystem(), at: time)
            #expect(leap.index > LogIndex(1 << 32) && leap.index < LogIndex(1 << 34))
            let other = try restore(backup, into: MemoryFileSystem(), at: time, seed: 6)
            #expect(other.index != leap.index)
        }
        #expect(Self.succession(after: LogIndex(MemberID.indexLimit - 1)) == nil)
    }

    // MARK: Where a new cluster's log begins

    private static let second = 1 << 17

    private static func succession(
        after last: LogIndex, above floor: LogIndex = 0, at time: UInt64 = time, seed: UInt64 = 1
    ) -> LogIndex? {
        var random = SplitMix64(seed: seed)
        return Succession.index(after: last, above: floor, at: UnixTime(seconds: time), using: &random)
    }

    /// Holds for any state of the former cluster and any clock reading.
    @Test(arguments: [0, 1_000, LogIndex(1 << 42), LogIndex(1 << 47)] as [LogIndex], [0, time, .max] as [UInt64])
    func clustersOfOneMomentShareNoVersion(last: LogIndex, time: UInt64) throws {
        let indexes = try (1...20).map { try #require(Self.succession(after: last, at: time, seed: $0)) }.sorted()
        for (one, next) in zip(indexes, indexes.dropFirst()) { #expect(next - one > 100, "\(indexes)") }
        #expect(indexes[0] > last && indexes[19].rawValue < MemberID.indexLimit)
    }

    /// Several restores and recoveries in one day: each gets higher versions than the last, although no backup knows of
    /// the clusters created after it.
    @Test func laterClustersOfOneDayBeginLater() throws {
        let hour: UInt64 = 3_600
        let first = try #require(Self.succession(after: 1_000, seed: 2))
        let recovered = try #require(Self.succession(after: first + 50_000, at: Self.time + hour, seed: 3))
        let again = try #require(Self.succession(after: 1_000, at: Self.time + 2 * hour, seed: 4))
        let last = try #require(Self.succession(after: first, at: Self.time + 3 * hour, seed: 5))
        #expect([first, recovered, again, last] == [first, recovered, again, last].sorted())
        #expect(last - first < 4 * Int(hour) * Self.second, "no hours are lost")
        // In a row, within one second.
        var newest = last
        for seed in 1...3 as ClosedRange<UInt64> {
            let next = try #require(Self.succession(after: newest, at: Self.time + 3 * hour, seed: seed))
            #expect(next > newest + Self.second)
            newest = next
        }
    }

    /// The machine's clock is behind, and the operator knows which versions clients have seen.
    @Test func versionsBeginAboveWhatTheOperatorNames() throws {
        let seen = LogIndex(5 << 40)
        #expect(try #require(Self.succession(after: 1_000)) < seen)
        for floor in [seen, Succession.maxFloor] {
            let index = try #require(Self.succession(after: 1_000, above: floor))
            #expect(index > floor && index < floor + 10 * Self.second)
        }
        #expect(try #require(Self.succession(after: 1_000, above: 7)) > LogIndex(1 << 40), "a low one changes nothing")
        let source = try LastMember()
        var random = SplitMix64(seed: 1)
        #expect(
            try survivor(source.fileSystem).forceNewCluster(
                at: UnixTime(seconds: Self.time), above: seen, using: &random) > seen)
    }

    @Test func directoriesWithAnythingInThemAreRejected() throws {
        let source = try LastMember()
        for name in ["/new1/wal/notes.txt", "/new1/tables/000001.sst", "/new1/wal/store-id"] {
            let fileSystem = MemoryFileSystem()
            try fileSystem.createDirectory(String(name[..<name.lastIndex(of: "/")!]))
            try fileSystem.open(name, .create).write(ByteBuffer(repeating: 1, count: 32), at: 0)
            let before = fileSystem.contents(of: name)
            #expect(throws: BackupError.self, "\(name)") { try restore(source.backup, into: fileSystem) }
            #expect(fileSystem.contents(of: name) == before)
        }
        let used = MemoryFileSystem()
        _ = try restore(source.backup, into: used)
        #expect(throws: BackupError.self) { try restore(source.backup, into: used) }
        _ = try read(used)
    }

    /// Nothing is written before the whole backup is known to be good.
    @Test func aDamagedBackupTouchesNothing() throws {
        var backup = try LastMember().backup
        backup[backup.count - 1] ^= 1
        let fileSystem = MemoryFileSystem()
        #expect(throws: BackupError.self) { try restore(backup, into: fileSystem) }
        #expect(fileSystem.callCount == 0)
    }

    /// After a crash at any call, no node starts on a partial store, and the restore can be run again.
    @Test(.needsReleaseBuild, arguments: MemoryFileSystem.Keep.allCases)
    func restoreCrashesAtEveryCall(keep: MemoryFileSystem.Keep) throws {
        let source = try LastMember()
        let expected = try source.backedUp
        var random = SplitMix64(seed: 1)
        var rejected = 0
        var complete = 0
        for calls in 0... {
            let fileSystem = MemoryFileSystem()
            fileSystem.crashAfter(calls: calls)
            let isDone = (try? restore(source.backup, into: fileSystem)) != nil
            let wasReached = fileSystem.hasReachedCrashPoint
            fileSystem.crash(keep: keep, using: &random)
            let copy = fileSystem.copy()
            do {
                let new = try read(copy)
                // Either nothing or everything was written.
                if new.state.lastIndex > 0 {
                    try new.engine.expectUserData(of: expected, "crash after \(calls) calls, keep \(keep)")
                    complete += 1
                } else {
                    try #require(!isDone, "crash after \(calls) calls, keep \(keep)")
                }
            } catch let error as StorageError {
                guard case .incompatible(_, let reason) = error, reason.contains("interrupted") else { throw error }
                try #require(!isDone)
                rejected += 1
            }
            if (try? restore(source.backup, into: fileSystem, seed: 6)) == nil {
                // The restore had already completed.
                try #require(try read(fileSystem).state.lastIndex > 0, "crash after \(calls) calls, keep \(keep)")
            }
            try read(fileSystem).engine.expectUserData(of: expected, "crash after \(calls) calls, keep \(keep)")
            if !wasReached { break }
        }
        print("restore crash test, \(keep): \(rejected) refused, \(complete) complete")
        #expect(rejected > 20 && complete > 0)
    }

    /// A cluster's stores are finished one at a time, and a run that is interrupted between them can be retried.
    @Test(.needsReleaseBuild) func restoreOfAClusterCrashesAtEveryCall() throws {
        let source = try LastMember()
        let expected = try source.backedUp
        let places = (1...3).map { Self.place($0, address: "host\($0):7000") }
        var random = SplitMix64(seed: 1)
        for calls in 0... {
            let fileSystem = MemoryFileSystem()
            fileSystem.crashAfter(calls: calls)
            let isDone = (try? restore(source.backup, into: fileSystem, places)) != nil
            let wasReached = fileSystem.hasReachedCrashPoint
            fileSystem.crash(keep: .random, using: &random)
            // If the retry is rejected, the restore had already completed.
            if !isDone { _ = try? restore(source.backup, into: fileSystem, places, seed: 6) }
            var stores: Set<[StoreID]> = []
            for number in 1...3 {
                let new = try read(fileSystem, number)
                try new.engine.expectUserData(of: expected, "crash after \(calls) calls")
                stores.insert(new.state.configurations.last!.configuration.members.map(\.store))
            }
            try #require(stores.count == 1, "crash after \(calls) calls")
            if !wasReached { break }
        }
    }

    // MARK: The last member

    private func survivor(_ fileSystem: MemoryFileSystem) throws(StorageError) -> StoreRecovery {
        try StoreRecovery.open(
            logDirectory: LastMember.log, tableDirectory: LastMember.tables, fileSystem: fileSystem,
            logOptions: LastMember.logOptions, engineOptions: LastMember.engineOptions)
    }

    private func recover(_ fileSystem: MemoryFileSystem, seed: UInt64 = 5) throws(StorageError) -> LogIndex {
        var random = SplitMix64(seed: seed)
        return try survivor(fileSystem).forceNewCluster(at: UnixTime(seconds: Self.time), using: &random)
    }

    @Test(arguments: [nil, LastMember.committed + 1]) func theLastMemberKeepsItsWholeLog(removal: Int?) throws {
        let source = try LastMember(removedAt: removal)
        do {
            let survivor = try survivor(source.fileSystem)
            #expect(
                survivor.last.index == LogIndex(LastMember.last) && survivor.committed == LogIndex(LastMember.committed)
            )
            #expect(survivor.member.nodeName == "node1" && survivor.configuration.members.count == 3)
        }
        let index = try recover(source.fileSystem)
        let new = try LastMember.read(source.fileSystem)
        try new.engine.expectUserData(of: source.model)
        let configuration = try #require(new.state.configurations.last?.configuration)
        #expect(configuration.clusterID != LastMember.clusterID)
        #expect(configuration.members.map(\.nodeName) == ["node1"] && configuration.members[0].store == source.store)
        #expect(new.identity == source.store && new.state.lastIndex == index && new.state.configurations.count == 1)
    }

    @Test func memberWhoseRemovalIsCommittedIsNoSurvivor() throws {
        let source = try LastMember(removedAt: LastMember.committed)
        let error = #expect(throws: StorageError.self) { try survivor(source.fileSystem) }
        #expect(error?.description.contains("does not belong to a current member") == true)
    }

    @Test func runningNodesAndEmptyDirectoriesAreNoSurvivors() throws {
        let source = try LastMember()
        var random = SplitMix64(seed: 1)
        let running = try LockedStore.open(
            walDirectory: LastMember.log, tableDirectory: LastMember.tables, fileSystem: source.fileSystem,
            using: &random)
        #expect(throws: StorageError.self) { try survivor(source.fileSystem) }
        withExtendedLifetime(running) {}
        let empty = MemoryFileSystem()
        #expect(throws: StorageError.self) { try survivor(empty) }
        #expect(try !empty.exists(LastMember.log))
    }

    /// A crash leaves the old member as it was, or a store on which no node starts before the recovery is finished.
    @Test(.needsReleaseBuild, arguments: MemoryFileSystem.Keep.allCases, [nil, LastMember.committed + 1])
    func recoveryCrashesAtEveryCall(keep: MemoryFileSystem.Keep, removal: Int?) throws {
        let source = try LastMember(removedAt: removal)
        var random = SplitMix64(seed: 1)
        var former = 0
        var rejected = 0
        var new = 0
        for calls in 0... {
            let fileSystem = source.fileSystem.copy()
            fileSystem.crashAfter(calls: calls)
            let isDone = (try? recover(fileSystem)) != nil
            let wasReached = fileSystem.hasReachedCrashPoint
            fileSystem.crash(keep: keep, using: &random)
            let comment: Comment = "crash after \(calls) calls, keep \(keep)"
            do {
                let contents = try LastMember.read(fileSystem.copy())
                if contents.state.configurations.last?.configuration.clusterID == LastMember.clusterID {
                    try #require(!isDone, comment)
                    // Uncommitted entries are still uncommitted.
                    try #require(contents.state.hardState.commit == LogIndex(LastMember.committed), comment)
                    try #require(contents.entries.count == LastMember.last, comment)
                    former += 1
                } else {
                    try contents.engine.expectUserData(of: source.model, comment)
                    new += 1
                }
            } catch let error as StorageError {
                guard case .incompatible(_, let reason) = error, reason.contains("interrupted") else { throw error }
                try #require(!isDone, comment)
                rejected += 1
                let newest = try survivor(fileSystem.copy()).facts.configuration
                if newest.clusterID == LastMember.clusterID {
                    try #require(newest.members.count == (removal == nil ? 3 : 2), "the removal is still seen")
                }
            }
            if !isDone || calls % 7 == 0 { _ = try recover(fileSystem, seed: 6) }
            try LastMember.read(fileSystem).engine.expectUserData(of: source.model, comment)
            if !wasReached { break }
        }
        print("recovery crash test, \(keep): \(former) former, \(rejected) refused, \(new) new")
        #expect(former > 10 && rejected > 10 && new > 0)
    }
}
