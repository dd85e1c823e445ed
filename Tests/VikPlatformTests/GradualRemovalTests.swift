import Glibc
import Testing
import VikPlatform
import VikTestSupport

@Suite struct GradualRemovalTests {
    @Test func removedFileShrinksUnlessItHasAnotherNameOrReader() throws {
        let directory = TemporaryDirectory()
        defer { extendLifetime(directory) }
        let fileSystem = PosixFileSystem()
        let paths = ["/linked", "/read", "/alone"].map { directory.path + $0 }
        for path in paths { try fileSystem.open(path, .create).allocate(3 << 20) }
        try #require(link(paths[0], directory.path + "/copy") == 0)
        // A descriptor with O_PATH does not count as a reader.
        let descriptors = zip(paths, [__O_PATH, O_RDONLY, __O_PATH]).map { open($0, $1 | O_CLOEXEC) }
        defer { for descriptor in descriptors { close(descriptor) } }
        for path in paths { try fileSystem.removeGradually(path) }
        #expect(try fileSystem.list(directory.path) == ["copy"])
        // Files are freed in order, so the others have had their turn by then.
        try poll(for: "the file to shrink") { () throws -> Void? in size(descriptors[2]) < 1 << 20 ? () : nil }
        #expect(descriptors.prefix(2).allSatisfy { size($0) >= 3 << 20 })
    }

    private func size(_ descriptor: Int32) -> Int {
        var status = stat()
        fstat(descriptor, &status)
        return status.st_blocks * 512
    }
}
