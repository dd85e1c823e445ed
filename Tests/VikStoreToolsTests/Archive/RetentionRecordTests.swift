import FoundationEssentials
import Testing
import VikPlatform
import VikStoreTools
import VikTestSupport
import VikWire

/// An archiver without `-keep` deletes nothing that the archive was meant to keep (invariant 50).
@Suite struct RetentionRecordTests {
    private static let day = 86_400

    /// Runs an archiver on a later day, on which it takes one backup.
    ///
    /// - Returns: the first version that can then be restored.
    private func follow(_ harness: ArchiveHarness, keep days: Int?, onDay day: Int) throws -> LogIndex {
        harness.options.retention = days.map { .seconds($0 * Self.day) }
        harness.clockJump = day * Self.day
        harness.options.backupInterval = .seconds(5 * Self.day)
        harness.start()
        try harness.run(seconds: 25, writes: 1)
        return try harness.catalog.periods[0].first
    }

    private func records(_ harness: ArchiveHarness) throws -> [Int] {
        var records: [RetentionRecord] = []
        try harness.list(harness.cluster.id) { path, _ in records += [RetentionRecord(path: path)].compactMap(\.self) }
        return records.sorted { $1.supersedes($0) }.map { Int($0.retention.components.seconds) / Self.day }
    }

    @Test func archiverWithoutTheFlagFollowsTheNewestRecord() throws {
        try withArchive { harness in
            let first = try follow(harness, keep: 365, onDay: 0)
            for day in stride(from: 10, through: 80, by: 10) {
                #expect(try follow(harness, keep: nil, onDay: day) == first)
            }
            #expect(try records(harness) == [365])
            let shortened = try follow(harness, keep: 20, onDay: 90)
            #expect(shortened > first)
            #expect(try follow(harness, keep: nil, onDay: 100) > shortened && records(harness) == [365, 20])
        }
    }

    @Test func newFolderHasItsRecordBeforeTheFirstReview() throws {
        try withArchive { harness in
            harness.options.reviewInterval = .seconds(3_600)
            _ = try follow(harness, keep: 365, onDay: 0)
            #expect(try records(harness) == [365])
        }
    }

    @Test func archiveWithoutARecordKeepsWhatItHas() throws {
        try withArchive { harness in
            var first: LogIndex = 0
            for day in stride(from: 0, through: 70, by: 10) { first = try follow(harness, keep: 365, onDay: day) }
            var paths: [String] = []
            try harness.list(harness.cluster.id) { path, _ in paths.append(path) }
            try harness.directory.remove(paths.filter { $0.hasSuffix(".keep") })
            #expect(try follow(harness, keep: nil, onDay: 80) == first && records(harness) == [81])
        }
    }

    @Test func newFolderKeepsAtLeastAsLongAsTheDefaultAndTheOtherFolders() {
        let now = UnixTime(seconds: 1_800_000_000)
        for (other, expected) in [(1, 14), (365, 365)] {
            let chosen = RetentionRecord.safeRetention(oldestBackup: nil, at: now, others: [.seconds(other * Self.day)])
            #expect(chosen == .seconds(expected * Self.day))
        }
    }

    @Test func nameHasEverythingAndTheLongerOfTwoSimultaneousRecordsWins() throws {
        let stored = DirectoryStorage(
            Fixtures.folder("retention-record-1").path, fileSystem: PosixFileSystem(), isReadOnly: true)
        let year = try #require(try stored.forEachFile(of: stored.clusters()[0]) { _, _ in })
        let name = year.path
        let week = try #require(RetentionRecord(path: name.replacing("31536000", with: "604800")))
        #expect(year.sequence == 2 && year.retention == .seconds(365 * Self.day))
        #expect(year.supersedes(week) && !week.supersedes(year) && RetentionRecord(path: name + ".partial") == nil)
    }
}
