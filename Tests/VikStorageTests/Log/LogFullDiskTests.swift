import Glibc
import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Writes run out of space even though it was reserved, as on copy-on-write file systems.
@Suite struct LogFullDiskTests {
    private static let segment = logDirectory + "/00000001.log"
    /// Each record holds one entry, and each write holds several records.
    private static let entryBytes = 600 << 10

    private static func open(_ fileSystem: MemoryFileSystem) throws(StorageError) -> (LogStore, OpenedLog) {
        try openLog(fileSystem, segmentBytes: 16 << 20)
    }

    private static func entry(_ index: LogIndex, term: Term) -> Entry { logEntry(index, term: term, bytes: entryBytes) }

    /// Three entries are durable. A write of four more runs out of space after two.
    private static func rejectedLog(_ fileSystem: MemoryFileSystem) throws -> LogStore {
        let (log, _) = try open(fileSystem)
        try log.append((1...3).map { entry($0, term: 1) })
        try log.sync()
        fileSystem.failNext("write", code: ENOSPC)
        #expect(throws: StorageError.full(path: segment)) { try log.append((4...7).map { entry($0, term: 1) }) }
        return log
    }

    @Test func aRejectedWriteCanBeRepeated() throws {
        let fileSystem = MemoryFileSystem()
        let log = try Self.rejectedLog(fileSystem)
        for _ in 0..<2 {
            fileSystem.failNext("write", code: EDQUOT)
            #expect(try !log.hasRoomForSegment())
        }
        fileSystem.failNext("write", code: ENOSPC)
        #expect(throws: StorageError.full(path: Self.segment)) { try log.append([Self.entry(4, term: 1)]) }
        #expect(try log.hasRoomForSegment())
        try log.append((4...7).map { Self.entry($0, term: 1) })
        try log.sync()
        #expect(
            try fileSystem.list(logDirectory).filter { $0.hasSuffix(".log") }.count == 1, "the segment is still good")
        var random = SplitMix64(seed: 1)
        fileSystem.crash(keep: .none, using: &random)
        let (again, recovered) = try Self.open(fileSystem)
        #expect(try everything(in: again, recovered) == (1...7).map { Self.entry($0, term: 1) })
    }

    /// Another leader's entry replaces the rejected ones. Its record ends exactly where one of theirs begins. That
    /// stale record must never be read as its successor, despite any error or crash in between.
    @Test(.needsReleaseBuild, arguments: MemoryFileSystem.Keep.allCases)
    func whatWasRejectedNeverFollowsOtherEntries(keep: MemoryFileSystem.Keep) throws {
        var random = SplitMix64(seed: 3)
        var lengths: Set<LogIndex> = []
        for calls in 0... {
            let fileSystem = MemoryFileSystem()
            let log = try Self.rejectedLog(fileSystem)
            fileSystem.crashAfter(calls: calls)
            var isDone = false
            do throws(StorageError) {
                try log.append([Self.entry(4, term: 2)])
                try log.sync()
                isDone = true
            } catch {
                try #require(fileSystem.hasReachedCrashPoint, "after \(calls) calls: \(error)")
            }
            fileSystem.crash(keep: keep, using: &random)
            let (_, recovered) = try Self.open(fileSystem)
            lengths.insert(recovered.lastIndex)
            #expect(recovered.lastIndex >= 3, "crash after \(calls) calls")
            if recovered.termRuns.last?.term == 2 {
                #expect(recovered.lastIndex == 4, "crash after \(calls) calls")
            } else {
                #expect(!isDone, "crash after \(calls) calls")
            }
            if isDone { break }
        }
        #expect(lengths.contains(3) || keep == .all)
    }

    /// A term must be saved before it is announced, so a required save waits for space. An optional save does not.
    @Test func theHardStateWaitsForRoom() throws {
        let fileSystem = MemoryFileSystem()
        let (log, _) = try Self.open(fileSystem)
        try log.save(HardState(term: 2, vote: MemberID(rawValue: 7), commit: 0))
        fileSystem.failNext("write", code: ENOSPC)
        #expect(try !log.saveIfThereIsRoom(HardState(term: 2, vote: MemberID(rawValue: 7), commit: 9)))
        for _ in 0..<2 {
            let copy = fileSystem.copy()
            let state = try Self.open(copy).1.hardState
            #expect(state.term == 2 && state.vote == MemberID(rawValue: 7))
        }
        fileSystem.failNext("write", code: ENOSPC)
        try log.save(HardState(term: 3, vote: MemberID(rawValue: 8), commit: 0))
        #expect(try Self.open(fileSystem.durableCopy()).1.hardState == HardState(term: 3, vote: MemberID(rawValue: 8)))
    }

    /// What fdatasync has not made durable may be lost, whatever the reason (invariant 23).
    @Test func aSyncWithoutRoomIsFinal() throws {
        let fileSystem = MemoryFileSystem()
        let (log, _) = try Self.open(fileSystem)
        fileSystem.failNext("sync", code: ENOSPC)
        let final = StorageError.io(operation: "write", path: logDirectory + "/hard-state", code: ENOSPC)
        #expect(throws: final) { try log.save(HardState(term: 1)) }
        #expect(throws: final) { try log.saveIfThereIsRoom(HardState(term: 1)) }
        #expect(throws: final) { try log.append([logEntry(1)]) }

        let other = MemoryFileSystem()
        let rejected = try Self.rejectedLog(other)
        other.failNext("sync", code: ENOSPC)
        let lost = StorageError.io(operation: "write", path: Self.segment, code: ENOSPC)
        #expect(throws: lost) { try rejected.hasRoomForSegment() }
        #expect(throws: lost) { try rejected.append([Self.entry(4, term: 1)]) }
    }

    /// On NFS the error may belong to the previous write, and no sync would report it again.
    @Test func aRejectionBehindUnsyncedEntriesIsFinal() throws {
        let fileSystem = MemoryFileSystem()
        let (log, _) = try Self.open(fileSystem)
        try log.append([Self.entry(1, term: 1)])
        fileSystem.failNext("write", code: ENOSPC)
        let lost = StorageError.io(operation: "write", path: Self.segment, code: ENOSPC)
        #expect(throws: lost) { try log.append([Self.entry(2, term: 1)]) }
        #expect(throws: lost) { try log.sync() }
    }

    @Test func aFullDiskLetsTheLogClose() throws {
        let fileSystem = MemoryFileSystem()
        let log = try Self.rejectedLog(fileSystem)
        fileSystem.failNext("write", code: ENOSPC)
        try log.close()
        #expect(throws: StorageError.self) { try log.append([Self.entry(4, term: 1)]) }
        var random = SplitMix64(seed: 1)
        fileSystem.crash(keep: .none, using: &random)
        #expect(try Self.open(fileSystem).1.lastIndex == 3)
    }
}
