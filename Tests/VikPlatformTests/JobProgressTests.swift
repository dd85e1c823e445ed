import Testing
import VikPlatform
import VikTestSupport

@Suite struct JobProgressTests {
    @Test func eachFileOperationOfAJobIsAStep() throws {
        try withTemporaryDirectory { directory in
            let progress = JobProgress()
            let fileSystem = PosixFileSystem()
            let file = try fileSystem.open(directory + "/file", .create)
            let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 0, alignment: 1)
            defer { buffer.deallocate() }
            try progress.track { () throws(StorageError) in
                try file.write(UnsafeRawBufferPointer(buffer), at: 0)
                try file.sync()
                _ = try file.read(at: 0, into: buffer)
                try fileSystem.remove(directory + "/file")
            }
            try file.sync()
            #expect(progress.steps == 4)
        }
    }
}
