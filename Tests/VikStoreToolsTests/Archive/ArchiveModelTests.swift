import Testing
import VikStoreTools
import VikTestSupport
import VikWire

/// Archivers under faults, against a model that knows every state.
@Suite(.needsReleaseBuild) struct ArchiveModelTests {
    private static let seeds = Seeds.list(Seeds.isExhaustive ? 24 : 6)

    @Test(arguments: seeds) func everyListedStateIsRestoredExactly(seed: UInt64) throws {
        try withArchive(seed: seed) { harness in
            harness.faults = harness.draw(0...25)
            harness.start()
            var offered: [ClosedRange<LogIndex>] = []
            for _ in 0..<16 {
                try harness.run(seconds: harness.draw(1...6), writes: harness.draw(0...3))
                switch harness.draw(0...7) {
                case 0: harness.start(archivers: harness.draw(0...2))
                case 1:
                    harness.cluster.base = max(
                        harness.cluster.base, harness.cluster.last.rewound(by: harness.draw(0...40)))
                case 2:
                    harness.disk.crash(keep: .allCases.randomElement(using: &harness.random)!, using: &harness.random)
                    harness.start()
                default: break
                }
                try harness.checkOffers()
                // What was offered stays so for as long as it is retained.
                let periods = try harness.catalog.periods.map { $0.first...$0.last.index }
                let cutoff = UnixTime(seconds: harness.time.seconds - 30)
                for label in harness.cluster.labels where label.time >= cutoff {
                    let index = label.index - 1
                    try #require(
                        !offered.contains { $0 ~= index } || periods.contains { $0 ~= index }, "\(index) is gone")
                }
                offered = periods
            }
            harness.start()
            try harness.checkRecovery()
        }
    }

    @Test(arguments: seeds) func everyReportCanBeRestoredWhileTheStorageLosesFiles(seed: UInt64) throws {
        try withArchive(seed: seed) { harness in
            harness.faults = harness.draw(0...15)
            harness.checksReports = true
            harness.start()
            for _ in 0..<16 {
                try harness.run(seconds: harness.draw(3...6), writes: harness.draw(0...3))
                // Listing a disk that is not mounted fails.
                harness.root = "/archive"
                let catalog = try harness.catalog
                let newestBackup = catalog.periods.last?.backups.last
                switch harness.draw(0...9) {
                case 0: harness.root = "/unmounted"
                case 1: try harness.directory.remove(try harness.paths)
                case 2: try harness.directory.remove(catalog.files.suffix(harness.draw(1...3)).map(\.path))
                case 3: try newestBackup.map { try harness.truncate($0) }
                case 4: try catalog.periods.last?.runs.last.map { try harness.truncate($0) }
                case 5: harness.rejectsDeletions.toggle()
                case 6: harness.cluster.base = harness.cluster.last
                case 7: harness.start()
                default: break
                }
            }
            harness.root = "/archive"
            harness.faults = 0
            try harness.run(seconds: 190)
            try #require(try harness.restore(nil) >= harness.cluster.lastWrite)
            try #require(harness.reported >= harness.cluster.lastWrite)
        }
    }

    @Test(arguments: Seeds.list(12)) func noClockDeletesTheNewestBackupsOrTheirEntries(seed: UInt64) throws {
        try withArchive(seed: seed) { harness in
            harness.faults = harness.draw(0...10)
            harness.start()
            for _ in 0..<12 {
                harness.clockJump = 30 * 86_400 * harness.draw(-1...1)
                if harness.draw(0...3) == 0 { harness.start() }
                try harness.run(seconds: harness.draw(1...12), writes: 1)
                let backups = harness.events.compactMap { if case .backedUp(let file, _, _) = $0 { file } else { nil } }
                // A failed upload may have left a backup that no event names.
                let known = Set(backups + (try harness.catalog.periods.flatMap(\.backups))).map(\.last.index).sorted()
                guard let oldestKept = known.suffix(3).first else { continue }
                try #require(try harness.restore(.index(oldestKept)) == oldestKept)
            }
            harness.faults = 0
            try harness.run(seconds: 40)
            try #require(try harness.catalog.periods.count == 1 && harness.restore(nil) >= harness.cluster.lastWrite)
        }
    }

    @Test(arguments: MemoryFileSystem.Keep.sampled)
    func powerLossAtAnyCallKeepsWhatWasReported(keep: MemoryFileSystem.Keep) throws {
        var calls = 0
        var hasCrashed = true
        var hasDeleted = false
        while hasCrashed {
            try withArchive { harness in
                harness.options.backupInterval = .seconds(3)
                harness.options.retention = .seconds(2)
                harness.disk.crashAfter(calls: calls)
                harness.start()
                try harness.run(seconds: 8, writes: 1)
                hasCrashed = harness.disk.hasReachedCrashPoint
                hasDeleted = harness.events.contains { if case .deleted = $0 { true } else { false } }
                harness.disk.crash(keep: keep, using: &harness.random)
                try harness.checkOffers()
                harness.start()
                try harness.checkRecovery()
            }
            calls += 1
        }
        #expect(calls > 50 && hasDeleted)
    }
}
