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

    @Test func recoveryDropsEmptyPagesInStepsAndKeepsRecordsUntilTheyAreRewritten() throws {
        let recorder = DropRecorder()
        let (store, _) = try openLog(recorder.disk, segmentBytes: 3 * LogScan.windowBytes)
        try store.append([logEntry(1, bytes: 10_000)])
        _ = try openLog(recorder)
        let dropped = recorder.state.withLock { $0.dropped }
        #expect(dropped.count == 3)
        #expect(dropped.allSatisfy { $0.lowerBound > store.writtenBytes })
    }
}
