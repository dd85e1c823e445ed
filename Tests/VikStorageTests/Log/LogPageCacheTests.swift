import Glibc
import Synchronization
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

struct LogPageCacheTests {
    /// Records the ranges that are dropped from the page cache before the first write.
    private final class DropRecorder: ForwardingFileSystem {
        let disk = MemoryFileSystem()
        let state = Mutex<(hasWritten: Bool, dropped: [Range<UInt64>])>((false, []))

        func open(_ path: String, _ mode: OpenMode) throws(StorageError) -> any File {
            let file = try disk.open(path, mode)
            return path.hasSuffix(".log") ? RecordedFile(file: file, recorder: self) : file
        }
    }

    private final class RecordedFile: ForwardingFile {
        let file: any File
        private let recorder: DropRecorder

        init(file: any File, recorder: DropRecorder) {
            self.file = file
            self.recorder = recorder
        }

        func write(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(StorageError) {
            recorder.state.withLock { $0.hasWritten = true }
            try file.write(bytes, at: offset)
        }

        func forgetCopies(in range: Range<UInt64>) {
            recorder.state.withLock { if !$0.hasWritten { $0.dropped.append(range) } }
        }
    }

    /// Opens the log without a power loss, appends an entry, and checks that a power loss then changes nothing.
    private func restart(on disk: MemoryFileSystem) throws -> OpenedLog {
        disk.killProcess()
        let (log, recovered) = try openLog(disk)
        let entries = try everything(in: log, recovered)
        let next = logEntry(recovered.lastIndex + 1)
        try log.append([next])
        try log.sync()
        let (again, found) = try openLog(disk.durableCopy())
        #expect(try everything(in: again, found) == entries + [next])
        #expect(found.hardState == recovered.hardState)
        return recovered
    }

    /// The failed group begins in the first folio, in the middle of a later one, and in a new segment.
    @Test(arguments: MemoryFileSystem.PageCache.allCases, [100, 2_200_000, 3_140_000])
    func restartAfterAFailedSyncKeepsOnlyWhatIsDurable(cache: MemoryFileSystem.PageCache, syncedBytes: Int) throws {
        let disk = MemoryFileSystem()
        disk.pageCache = cache
        let (log, _) = try openLog(disk, segmentBytes: 3 << 20)
        try log.append([logEntry(1, bytes: syncedBytes)])
        try log.sync()
        try log.save(HardState(term: 1))
        try log.append([logEntry(2, bytes: 10_000)])
        disk.failNext("sync", code: EIO)
        #expect(throws: StorageError.self) { try log.sync() }

        #expect(try restart(on: disk).lastIndex == (cache == .losesRewrites ? 1 : 2))
    }

    @Test(arguments: MemoryFileSystem.PageCache.allCases)
    func restartAfterAFailedSaveKeepsOnlyADurableHardState(cache: MemoryFileSystem.PageCache) throws {
        let disk = MemoryFileSystem()
        disk.pageCache = cache
        let (log, _) = try openLog(disk)
        try log.save(HardState(term: 1))
        disk.failNext("sync", code: EIO)
        #expect(throws: StorageError.self) { try log.save(HardState(term: 2)) }

        #expect(try restart(on: disk).hardState.term == (cache == .losesRewrites ? 1 : 2))
    }

    /// Dropping a whole segment at once can stall a virtual machine's disk.
    @Test func recoveryReadsOldRecordsFromTheCacheAndDropsEmptyPagesInSteps() throws {
        let recorder = DropRecorder()
        let (store, _) = try openLog(recorder.disk, segmentBytes: 5 * LogScan.windowBytes)
        try store.append([logEntry(1, bytes: 2_200_000)])
        try store.sync()
        try store.save(HardState(term: 1))

        _ = try openLog(recorder)

        let dropped = recorder.state.withLock { $0.dropped }
        #expect(dropped.first?.lowerBound == 2 << 20)
        #expect(dropped.count { $0.lowerBound > 2_200_000 } == 3)
    }
}
