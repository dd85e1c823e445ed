import Foundation
import NIOCore
import Testing
import VikPlatform
import VikStorageTestSupport
import VikStoreTools
import VikTestSupport
import VikWire

/// What an archiver writes and deletes, and what a reader makes of an archive that is not whole.
@Suite struct ArchiveTests {
    private func rejection(_ harness: ArchiveHarness, _ point: HistoryPoint?) -> String {
        #expect(throws: ArchiveError.self) { try harness.restore(point) }?.description ?? ""
    }

    @Test(.needsReleaseBuild) func anIdleClusterAddsNoFilesInADay() throws {
        try withArchive { harness in
            harness.options = ArchiveOptions()
            harness.start()
            try harness.run(seconds: 15)
            let paths = try harness.paths
            let reported = harness.reported
            for hour in 0..<25 {
                try harness.cluster.append(Proposal(.noOp, ByteBuffer()))
                try harness.cluster.append(Proposal(ClockEntry(served: .milliseconds(UInt64(hour)))))
                if hour == 12 { harness.start() }
                try harness.run(seconds: 3_600)
            }
            #expect(try harness.paths == paths && paths.count == 1 && harness.reported == reported)
            try harness.cluster.write(at: harness.time)
            try harness.cluster.append(Proposal(.command, Command.put(key: [1], value: [])))
            try harness.checkRecovery()
            #expect(try harness.catalog.periods.count == 1)
        }
    }

    @Test func entriesAreNotReportedBeforeAFullBackupPrecedesThem() throws {
        try withArchive { harness in
            harness.rejectsBackups = true
            harness.start()
            try harness.run(seconds: 10, writes: 2)
            #expect(try !harness.paths.isEmpty && harness.reported == 0)
            harness.rejectsBackups = false
            try harness.checkRecovery()
        }
    }

    @Test func anOutageLongerThanTheLogLeavesAGap() throws {
        try withFilledArchive { harness in
            let end = try harness.catalog.lastIndex
            harness.start(archivers: 0)
            try harness.run(seconds: 5, writes: 3)
            harness.cluster.base = harness.cluster.last
            harness.start()
            try harness.checkRecovery()
            #expect(try harness.catalog.periods.count == 2 && harness.events.contains(.gap(after: end)))
            #expect(rejection(harness, .index(end + 1)).contains("-at \(end),"))
        }
    }

    @Test(arguments: [false, true]) func restoreFailsIfANeededFileIsMissingOrDamaged(isMissing: Bool) throws {
        try withFilledArchive { harness in
            let file = try harness.catalog.periods[0].runs.dropLast().last!
            if isMissing {
                try harness.directory.remove([file.path])
            } else {
                harness.disk.corrupt("/archive/" + file.path, at: 70, xor: 1)
            }
            #expect(rejection(harness, nil).contains("-at \(file.previous),"))
            #expect(try harness.restore(.index(file.previous)) == file.previous)
            #expect(try harness.reader().verify().problems.count == 1)
        }
    }

    @Test func restoreFallsBackToAnEarlierBackupIfTheNewestIsDamaged() throws {
        try withFilledArchive { harness in
            #expect(try harness.reader().verify().matchedBackups == 2)
            let catalog = try harness.catalog
            harness.disk.corrupt("/archive/" + catalog.periods[0].backups[2].path, at: 150, xor: 1)
            #expect(try harness.restore(nil) == catalog.lastIndex)
            #expect(try harness.reader().verify().problems.count == 1)
        }
    }

    @Test func restoreFallsBackToAnEarlierBackupAfterAReadError() throws {
        try withFilledArchive { harness in
            var reader = try harness.reader()
            harness.disk.failNext("open", code: EIO)
            #expect(try reader.state(at: nil).stateHash() == harness.cluster.hashes[Int(try harness.catalog.lastIndex)])
        }
    }

    @Test func verificationNoticesEntriesThatLeadToAnotherState() throws {
        try withFilledArchive { harness in
            let period = try harness.catalog.periods[0]
            let file = period.runs.first { $0.previous >= period.first }!
            let entries = harness.cluster.log.entries[Int(file.previous)..<Int(file.last.index)]
            var run = harness.cluster.page(after: file.previous, limit: 0)!
            for entry in entries {
                let put = Entry(
                    index: entry.index, term: entry.term, kind: .command, payload: Command.put(key: [1], value: []))
                run.append(entry.needsBackup ? put : entry)
            }
            var bytes = ByteBuffer()
            run.write(into: &bytes, compresses: true)
            try harness.directory.remove([file.path])
            try harness.directory.create(file.path) { exchange(&bytes, with: ByteBuffer()) }
            #expect(try harness.reader().verify().problems.map { $0.contains("differs from the replay") } == [true])
        }
    }

    @Test func backupUnderAClockThatIsBehindDoesNotMakeEarlierTimesRestorable() throws {
        try withFilledArchive { harness in
            let firstTime = try harness.catalog.periods[0].firstTime
            harness.clockJump = -30 * 86_400
            try harness.run(seconds: 20, writes: 1)
            harness.clockJump = 0
            try harness.cluster.append(Proposal(HistoryCommand.runLabel(harness.time, limit: 20, .clockStep)))
            try harness.run(seconds: 5, writes: 1)
            #expect(try harness.catalog.periods[0].firstTime == firstTime)
            #expect(!rejection(harness, .time(UnixTime(seconds: firstTime.seconds - 86_400))).isEmpty)
        }
    }

    @Test func emptyDownloadOfAnIntactFileIsRepeated() throws {
        try withFilledArchive { harness in
            harness.start(archivers: 0)
            harness.faults = 5
            for _ in 0..<10 {
                let problems = try harness.reader(of: harness).verify().problems
                #expect(problems == [])
            }
        }
    }

    @Test func restoreByTimeLeavesOutTheClockEntriesAfterThatTime() throws {
        try withArchive { harness in
            harness.options.backupInterval = .seconds(1_000)
            harness.start()
            try harness.run(seconds: 3, writes: 2)
            try harness.cluster.append(Proposal(.command, Command.put(key: [1], value: [])))
            var ticks: [(time: UnixTime, index: LogIndex)] = []
            for second in 1...20 {
                try harness.run(seconds: 1)
                try harness.cluster.append(Proposal(ClockEntry(served: .seconds(1_000_000 + UInt64(second)))))
                ticks.append((harness.time, harness.cluster.last))
            }
            try harness.cluster.write(at: harness.time)
            try harness.cluster.append(Proposal(.command, Command.put(key: [2], value: [])))
            try harness.run(seconds: 3)
            // The model changes its leader twice meanwhile, and the second between two leaders does not count.
            #expect(try ticks[2].index..<ticks[5].index ~= harness.restore(.time(ticks[5].time)))
            #expect(try harness.restore(.time(ticks[0].time)) == ticks[0].index - 1)
        }
    }

    @Test func aTimeOutsideTheArchiveIsRejected() throws {
        try withFilledArchive { harness in
            let period = try harness.catalog.periods[0]
            #expect(
                rejection(harness, .time(period.lastTime.adding(.seconds(1)))).contains("-at \(period.last.index),"))
            #expect(rejection(harness, .time(UnixTime(seconds: 5))).contains("oldest state is -at \(period.first),"))
        }
    }

    @Test func expiredFilesAreDeletedButNotOtherClusters() throws {
        try withArchive { harness in
            harness.start()
            try harness.run(seconds: 10, writes: 1)
            try harness.run(seconds: 3)
            let others = try harness.paths
            harness.cluster = try ModelCluster(seed: 2)
            try harness.run(seconds: 100, writes: 1)
            let period = try #require(try harness.catalog.periods.first)
            #expect(Set(try harness.paths).isSuperset(of: others))
            #expect(30...62 ~= harness.time.seconds - period.firstTime.seconds)
            #expect(try harness.catalog.files.allSatisfy { $0.last.index >= period.first })
        }
    }

    @Test func anArchiverWhoseClockIsAheadDeletesNothingEarly() throws {
        try withFilledArchive { harness in
            let paths = try harness.paths
            harness.clockError = 400 * 86_400
            try harness.run(seconds: 40, writes: 1)
            harness.start()
            try harness.run(seconds: 5, writes: 1)
            #expect(Set(try harness.paths).isStrictSuperset(of: paths))
        }
    }

    @Test func restoreByTimeWorksDespiteAFutureDatedBackup() throws {
        try withArchive { harness in
            harness.clockError = 400 * 86_400
            harness.options.retention = .seconds(1_000)
            harness.start()
            try harness.run(seconds: 5, writes: 1)
            harness.clockError = 0
            try harness.run(seconds: 25, writes: 2)
            let label = harness.cluster.labels.dropLast(4).last!
            #expect(try harness.restore(.time(label.time)) == label.index - 1)
        }
    }

    @Test func aShorterRetentionFreesSpaceWithoutANewBackup() throws {
        try withFilledArchive { harness in
            harness.options.retention = .seconds(1)
            harness.options.backupInterval = .seconds(1_000)
            harness.start()
            try harness.run(seconds: 1)
            #expect(try harness.catalog.periods.map(\.backups.count) == [2])
        }
    }

    @Test(arguments: [false, true]) func damagedBackupNeverReplacesItsPredecessor(isEmpty: Bool) throws {
        try withFilledArchive { harness in
            let backups = try harness.catalog.periods[0].backups
            for backup in backups.dropFirst() {
                let file = try harness.disk.open("/archive/" + backup.path, .readWrite)
                try file.truncate(to: isEmpty ? 0 : file.size() - 1)
            }
            harness.options.retention = .seconds(1)
            harness.options.backupInterval = .seconds(1_000)
            harness.start()
            try harness.run(seconds: 5)
            #expect(try harness.restore(nil) >= harness.cluster.lastWrite)
            #expect(try harness.paths.contains(backups[0].path))
        }
    }

    @Test func clocksThatJumpAheadTogetherDeleteNothingEarly() throws {
        try withFilledArchive { harness in
            let paths = try harness.paths
            harness.clockJump = 30 * 86_400
            try harness.run(seconds: 40, writes: 1)
            #expect(Set(try harness.paths).isStrictSuperset(of: paths))
        }
    }

    @Test func readThatFailsHalfwayIsResumed() throws {
        try withFilledArchive { harness in
            var reader = try harness.reader(of: FailingStorage(harness.directory, failsAfter: 100))
            #expect(try reader.state(at: nil).stateHash() == harness.cluster.hashes[Int(try harness.catalog.lastIndex)])
        }
    }

    @Test func fileThatCannotBeReadIsNotCalledDamaged() throws {
        try withFilledArchive { harness in
            var reader = try harness.reader(of: FailingStorage(harness.directory, failsAfter: 0))
            let message = #expect(throws: ArchiveError.self) { try reader.state(at: nil) }?.description ?? ""
            #expect(message.contains("try again") && !message.contains("damaged") && !message.contains("intact"))
        }
    }

    @Test func verificationReportsAFileThatIsLostWhileItRuns() throws {
        try withFilledArchive { harness in
            let reader = try harness.reader()
            let period = try harness.catalog.periods[0]
            try harness.directory.remove([period.runs.first { $0.previous > period.first }!.path])
            #expect(try reader.verify().problems.map { $0.contains("is missing") } == [true])
        }
    }

    @Test func verificationIgnoresFilesThatExpireWhileItRuns() throws {
        try withFilledArchive { harness in
            let reader = try harness.reader()
            harness.options.retention = .seconds(1)
            harness.options.backupInterval = .seconds(1_000)
            harness.start()
            try harness.run(seconds: 1)
            try #require(harness.events.contains { if case .deleted = $0 { true } else { false } })
            #expect(try reader.verify().problems == [])
        }
    }

    @Test func anArchiveThatLosesItsFilesGetsANewBackup() throws {
        try withFilledArchive { harness in
            try harness.run(seconds: 20)
            try harness.directory.remove(try harness.paths)
            try harness.checkRecovery()
            #expect(harness.events.contains(.filesMissing))
        }
    }

    /// The copy has the same id and terms, and may have passed the archive's end with other entries.
    @Test(arguments: [false, true], [0, 500])
    func aClusterThatWasRolledBackIsNotArchived(isRestarted: Bool, laterWrites: Int) throws {
        try withFilledArchive { harness in
            let paths = try harness.paths
            harness.cluster = try ModelCluster(seed: 1)
            for _ in 0..<laterWrites {
                try harness.cluster.append(Proposal(.command, Command.put(key: [1], value: [])))
            }
            if isRestarted { harness.start() }
            let error = #expect(throws: ArchiveError.self) { try harness.run(seconds: 5, writes: 1) }
            #expect(error?.description.contains("old copy") == true)
            #expect(try harness.paths == paths)
        }
    }

    @Test func restartedArchiverReplacesEmptyNewestFiles() throws {
        try withFilledArchive { harness in
            let period = try harness.catalog.periods[0]
            for file in period.backups + period.runs.suffix(1) {
                try harness.disk.open("/archive/" + file.path, .readWrite).truncate(to: 0)
            }
            harness.start()
            try harness.run(seconds: 5)
            #expect(try harness.restore(nil) >= harness.cluster.lastWrite)
        }
    }

    @Test func aStopStoresTheLastWritesAtOnce() throws {
        try withArchive { harness in
            harness.options.interval = .seconds(3_600)
            harness.options.maxRunBytes = 1 << 20
            harness.options.backupInterval = .seconds(3_600)
            harness.start()
            try harness.run(seconds: 5, writes: 3)
            try #require(harness.reported < harness.cluster.lastWrite)
            harness.archivers[0].stop()
            while !harness.archivers[0].hasStopped { try #require(try harness.takeSteps()) }
            #expect(try harness.restore(nil) == harness.reported && harness.reported >= harness.cluster.lastWrite)
            #expect(harness.archivers[0].isComplete)
        }
    }

    @Test func stopStoresFetchedWritesWhileAFetchHangs() throws {
        try withArchive { harness in
            harness.options.interval = .seconds(3_600)
            harness.options.maxRunBytes = 1 << 20
            harness.options.backupInterval = .seconds(3_600)
            harness.start()
            try harness.run(seconds: 5, writes: 3)
            try harness.run(seconds: 2)
            try #require(try harness.restore(nil) < harness.cluster.lastWrite)
            harness.archivers[0].stop()
            while try harness.archivers[0].takeStep(of: .storing) {}
            #expect(try harness.restore(nil) >= harness.cluster.lastWrite)
        }
    }

    @Test(arguments: [false, true]) func anyDamageToARunIsDetected(compresses: Bool) throws {
        try withFilledArchive { harness in
            let run = try #require(harness.cluster.page(after: 1, limit: 12))
            var bytes = ByteBuffer()
            run.write(into: &bytes, compresses: compresses)
            #expect(try EntryRun(from: bytes) == run)
            #expect((bytes.readableBytes < run.byteCount) == compresses)
            for offset in 0..<bytes.readableBytes {
                var flipped = bytes
                flipped.setInteger(bytes.getInteger(at: offset, as: UInt8.self)! ^ 4, at: offset)
                #expect(throws: WireError.self) { try EntryRun(from: flipped) }
                #expect(throws: WireError.self) { try EntryRun(from: bytes.getSlice(at: 0, length: offset)!) }
            }
        }
    }

    // MARK: Fixtures

    /// Each fixture has the hash of every state that it can restore.
    private func checkFixture(_ folder: URL) throws {
        let hashes = try JSONDecoder().decode(
            [String: String].self, from: Data(contentsOf: folder.appending(path: "expected.json")))
        let storage = DirectoryStorage(folder.path, fileSystem: PosixFileSystem(), isReadOnly: true)
        let catalog = try storage.catalog(of: #require(storage.clusters().first))
        var reader = ArchiveReader(catalog, in: storage, scratch: { MemoryFileSystem() }, report: { _ in })
        #expect(try reader.verify().problems == [] && hashes.count > 10)
        for (index, hash) in hashes {
            #expect(try String(reader.state(at: .index(LogIndex(index)!)).stateHash(), radix: 16) == hash)
        }
    }

    @Test func archivesOfEarlierBuildsAreRestored() throws {
        let folders = Fixtures.folders(prefix: "archive-")
        #expect(!folders.isEmpty)
        for name in folders { try checkFixture(Fixtures.folder(name)) }
    }

    /// `scripts/test/new-fixture.sh` keeps this archive.
    @Test func anArchiveInTheCurrentFormatIsRestored() throws {
        try withFilledArchive { harness in
            try withTemporaryDirectory { temporary in
                let folder = Fixtures.newFolder ?? URL(filePath: temporary)
                try PosixFileSystem().createDirectory(folder.path)
                let copy = DirectoryStorage(folder.path, fileSystem: PosixFileSystem())
                for path in try harness.paths { try copy.create(path, from: try harness.open(path)) }
                let period = try harness.catalog.periods[0]
                let hashes = stride(from: Int(period.last.index), through: Int(period.first), by: -15).map {
                    ("\($0)", String(harness.cluster.hashes[$0], radix: 16))
                }
                let encoder = JSONEncoder()
                encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
                try encoder.encode(Dictionary(uniqueKeysWithValues: hashes)).write(
                    to: folder.appending(path: "expected.json"))
                try checkFixture(folder)
            }
        }
    }
}

/// A directory whose every read breaks off after some bytes.
private struct FailingStorage: ArchiveStorage {
    let directory: DirectoryStorage
    let maxBytes: Int

    init(_ directory: DirectoryStorage, failsAfter maxBytes: Int) {
        self.directory = directory
        self.maxBytes = maxBytes
    }

    func clusters() throws(ArchiveError) -> [ClusterID] { try directory.clusters() }
    func list(_ id: ClusterID, visit: (String, Int?) -> Void) throws(ArchiveError) {
        try directory.list(id, visit: visit)
    }
    func sizes(of paths: [String]) throws(ArchiveError) -> [String: Int] { try directory.sizes(of: paths) }
    func create(_ path: String, from next: Bytes) throws(ArchiveError) { try directory.create(path, from: next) }
    func remove(_ paths: [String]) throws(ArchiveError) { try directory.remove(paths) }
    func open(_ path: String) throws(ArchiveError) -> Bytes { try open(path, from: 0) }

    func open(_ path: String, from offset: Int) throws(ArchiveError) -> Bytes {
        let next = try directory.open(path, from: offset)
        var isBroken = maxBytes == 0
        return { [maxBytes] () throws(ArchiveError) in
            guard !exchange(&isBroken, with: true) else { throw .storage("status 503") }
            var piece = try next()
            return piece.readSlice(length: min(piece.readableBytes, maxBytes))!
        }
    }
}
