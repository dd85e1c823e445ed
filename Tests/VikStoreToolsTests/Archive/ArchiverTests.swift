import NIOCore
import Testing
import VikPlatform
import VikStorageTestSupport
import VikStoreTools
import VikTestSupport
import VikWire

/// What an archiver reports and repairs when its storage misbehaves.
@Suite struct ArchiverTests {
    @Test func vanishedDirectoryIsNotCreatedAgainAndIsContinuedWhenItReturns() throws {
        try withFilledArchive { harness in
            harness.root = "/unmounted"
            try harness.run(seconds: 8, writes: 2)
            #expect(harness.reported == 0)
            #expect(try !harness.disk.exists("/unmounted"))
            harness.root = "/archive"
            try harness.checkRecovery()
            #expect(try harness.catalog.periods.count == 1)
        }
    }

    @Test func emptyMountPointGetsNoNewArchive() throws {
        try withTemporaryDirectory { root in
            let storage = DirectoryStorage(root, fileSystem: PosixFileSystem())
            let cluster = ClusterID(high: 1, low: 2)
            try storage.create("\(cluster)/first") { ByteBuffer() }
            try PosixFileSystem().rename("\(root)/\(cluster)", to: "\(root)/hidden")
            #expect(throws: ArchiveError.self) { try storage.create("\(cluster)/second") { ByteBuffer() } }
            #expect(throws: ArchiveError.self) { try storage.paths(of: cluster) }
            try PosixFileSystem().rename("\(root)/hidden", to: "\(root)/\(cluster)")
            #expect(try storage.paths(of: cluster) == ["\(cluster)/first"])
        }
    }

    @Test func reportThatAnotherArchiverWithdrawsIsRepeated() throws {
        try withFilledArchive { harness in
            try harness.run(seconds: 20)
            let reported = harness.reported
            try harness.withdrawReports(of: harness.cluster.id)
            try harness.run(seconds: 6)
            #expect(harness.reported == reported)
        }
    }

    @Test func archiveThatWasLostWhileNoArchiverRanIsWithdrawnAfterAMoment() throws {
        try withFilledArchive { harness in
            try harness.directory.remove(try harness.paths)
            harness.rejectsBackups = true
            harness.start()
            try harness.run(seconds: 2)
            #expect(harness.reported > 0)
            try harness.run(seconds: 4)
            #expect(harness.reported == 0)
        }
    }

    @Test func emptyRunFarBehindTheNewestIsFetchedAgain() throws {
        try withArchive { harness in
            harness.options.backupInterval = .seconds(1_000)
            harness.start()
            try harness.run(seconds: 40, writes: 2)
            try harness.truncate(try harness.catalog.periods[0].runs[2])
            harness.start()
            try harness.run(seconds: 5)
            #expect(try harness.restore(nil) >= harness.cluster.lastWrite)
        }
    }

    @Test func backupFromTheFutureDoesNotPutOffTheNext() throws {
        try withArchive { harness in
            harness.clockError = 30 * 86_400
            harness.start()
            try harness.run(seconds: 5, writes: 1)
            harness.clockError = 0
            harness.start()
            try harness.run(seconds: 5, writes: 1)
            #expect(harness.backupCount == 2)
        }
    }

    @Test func backupUnderAClockThatIsBehindReplacesNoRecentOne() throws {
        try withArchive { harness in
            harness.options.retention = .seconds(60)
            harness.options.backupInterval = .seconds(6)
            // Together they reach the minimum number of backups in half of the time.
            harness.start(archivers: 2)
            try harness.run(seconds: 5, writes: 2)
            let first = try harness.catalog.periods[0].first
            harness.clockJump = -30 * 86_400
            try harness.run(seconds: 8, writes: 2)
            harness.clockJump = 0
            try harness.run(seconds: 40, writes: 2)
            #expect(try harness.catalog.periods[0].first == first)
        }
    }

    @Test(arguments: [0, 2]) func lostFilesWithdrawTheReportUntilANewBackupIsStored(writes: Int) throws {
        try withFilledArchive { harness in
            harness.options.reviewInterval = .seconds(3_600)
            harness.checksReports = true
            harness.rejectsBackups = true
            harness.start()
            try harness.run(seconds: 1)
            try harness.directory.remove(try harness.paths)
            try harness.run(seconds: 7, writes: writes)
            #expect(harness.reported == 0)
            harness.rejectsBackups = false
            try harness.checkRecovery()
        }
    }

    @Test func runThatLosesItsBytesIsFetchedAgain() throws {
        try withFilledArchive { harness in
            harness.rejectsBackups = true
            try harness.truncate(try harness.catalog.periods[0].runs.last!, to: 70)
            try harness.run(seconds: 8, writes: 2)
            try harness.run(seconds: 3)
            #expect(try harness.restore(nil) >= harness.cluster.lastWrite)
        }
    }

    @Test func restartedArchiverNoticesDamageBeyondTheHeaderOfTheOnlyBackup() throws {
        try withArchive { harness in
            harness.options.backupInterval = .seconds(1_000)
            harness.start(archivers: 0)
            try harness.run(seconds: 10, writes: 3)
            harness.start()
            try harness.run(seconds: 3)
            let backup = try harness.catalog.periods[0].backups[0]
            try harness.truncate(backup, to: try harness.disk.open("/archive/" + backup.path, .read).size() - 1)
            harness.start()
            try harness.run(seconds: 5)
            #expect(try harness.restore(nil) >= harness.cluster.lastWrite)
        }
    }

    @Test func storageThatLosesEverythingGetsFewBackups() throws {
        try withArchive { harness in
            harness.start()
            for _ in 0..<120 {
                try harness.run(seconds: 1, writes: 1)
                try harness.directory.remove(try harness.paths)
            }
            #expect(harness.backupCount <= 10)
        }
    }

    @Test(.needsReleaseBuild) func storageThatRejectsDeletionsCostsOneReadOfABackupPerBackup() throws {
        try withArchive { harness in
            harness.options.reviewInterval = .seconds(1)
            harness.rejectsDeletions = true
            harness.start()
            try harness.run(seconds: 120, writes: 1)
            #expect(harness.events.contains(.cannotDelete(.storage("access denied"))))
            #expect(harness.backupCount <= 9 && harness.opened.count <= harness.backupCount)
            try harness.checkRecovery()
        }
    }

    @Test func nextBackupIsReportedAsDueOnlyOnceAWriteFollowsTheNewest() throws {
        try withArchive { harness in
            harness.start()
            try harness.run(seconds: 40)
            let first = try #require(harness.reportedBackup)
            #expect(first.nextDue == nil)
            harness.rejectsBackups = true
            try harness.run(seconds: 20, writes: 2)
            #expect(harness.reportedBackup?.time == first.time)
            #expect(harness.reportedBackup?.nextDue == first.time.adding(.seconds(15)))
        }
    }

    @Test func logIsFetchedWhileARunIsUploaded() throws {
        try withArchive { harness in
            harness.options.maxRunBytes = 1 << 20
            harness.options.backupInterval = .seconds(1_000)
            harness.start()
            try harness.run(seconds: 3)
            harness.duringUpload = {
                harness.duringUpload = {}
                try harness.run(seconds: 5, writes: 2)
                try harness.run(seconds: 1)
                harness.cluster.base = harness.cluster.last
            }
            try harness.run(seconds: 3, writes: 2)
            try harness.checkRecovery()
            #expect(try harness.catalog.periods.count == 1 && harness.cluster.base > 0)
        }
    }

    @Test func runsAreStoredInDailyFolders() throws {
        try withArchive { harness in
            harness.start()
            try harness.run(seconds: 10, writes: 2)
            #expect(
                try harness.catalog.files.first { $0.previous > 0 && $0.previous < $0.last.index }?.day == "2027-01-15")
            try harness.checkRecovery()
        }
    }

    @Test func foreignFilesAndFoldersAreIgnored() throws {
        try withTemporaryDirectory { root in
            let disk = PosixFileSystem()
            let cluster = ClusterID(high: 1, low: 2)
            let lookalike = ArchiveFile(backupOf: cluster, at: LogPlace(term: 1, index: 5), time: .latest, nonce: 1)
            for folder in [lookalike.path, "\(cluster)/.snapshot/2026-01-01", "lost+found"] {
                try disk.createDirectory("\(root)/\(folder)")
            }
            for file in ["\(cluster)/2026-01-01", "\(cluster)/notes.txt", "\(ClusterID(high: 3, low: 4))"] {
                _ = try disk.open("\(root)/\(file)", .create)
            }
            let storage = DirectoryStorage(root, fileSystem: disk)
            #expect(try storage.clusters().map { try storage.catalog(of: $0).files } == [[], []])
        }
    }
}
