import Glibc
import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikTestSupport
import VikWire

/// The production file system in a real directory.
@Suite struct PosixFileSystemTests {
    private let fileSystem = PosixFileSystem()

    @Test func bytesAreWrittenAndRead() throws {
        try withTemporaryDirectory { root in
            let file = try fileSystem.open(root + "/file", .create)
            try file.allocate(10_000)
            #expect(try file.size() == 10_000)
            try file.write(ByteBuffer(string: "vik"), at: 4095)
            try file.sync()
            #expect(try file.bytes(at: 4094, count: 5) == ByteBuffer(bytes: [0, 0x76, 0x69, 0x6b, 0]))
            #expect(try file.bytes(at: 9_999, count: 100).readableBytes == 1)
            try file.truncate(to: 4097)
            let again = try fileSystem.open(root + "/file", .read)
            #expect(try again.size() == 4097)
            #expect(try again.bytes(at: 4095, count: 10) == ByteBuffer(string: "vi"))
            #expect(throws: StorageError.io(operation: "write", path: root + "/file", code: EBADF)) {
                try again.write(ByteBuffer(string: "x"), at: 0)
            }
            var status = stat()
            #expect(stat(root + "/file", &status) == 0 && status.st_mode & 0o777 == 0o600)
        }
    }

    /// Not every file system can tell what is cached, so a read may fail, but never with the wrong bytes.
    @Test func aCachedReadIsWholeOrFails() throws {
        try withTemporaryDirectory { root in
            let file = try fileSystem.open(root + "/file", .create)
            try file.write(ByteBuffer(string: "vikdb"), at: 0)
            var bytes = [UInt8](repeating: 0, count: 3)
            let isRead = bytes.withUnsafeMutableBytes { file.readIfCached(at: 1, into: $0) }
            // The same file systems as those that note first writes: ext4 and XFS.
            #expect(isRead ? bytes == Array("ikd".utf8) : !fileSystem.notesFirstWrites(root))
            let isPastEndRead = bytes.withUnsafeMutableBytes { file.readIfCached(at: 3, into: $0) }
            #expect(!isPastEndRead)
        }
    }

    @Test func namesAreCreatedRenamedAndRemoved() throws {
        try withTemporaryDirectory { root in
            let directory = root + "/a/b//c/"
            try fileSystem.createDirectory(directory)
            try fileSystem.createDirectory(directory)
            _ = try fileSystem.open(directory + "/2", .create)
            _ = try fileSystem.open(directory + "/1", .create)
            #expect(throws: StorageError.io(operation: "open", path: directory + "/1", code: EEXIST)) {
                _ = try fileSystem.open(directory + "/1", .create)
            }
            #expect(try fileSystem.list(directory) == ["1", "2"])
            try fileSystem.rename(directory + "/1", to: directory + "/2")
            try fileSystem.syncDirectory(directory)
            #expect(try fileSystem.list(directory) == ["2"])
            #expect(try fileSystem.exists(directory + "/2") && !fileSystem.exists(directory + "/1"))
            try fileSystem.remove(directory + "/2")
            #expect(throws: StorageError.io(operation: "open", path: directory + "/2", code: ENOENT)) {
                _ = try fileSystem.open(directory + "/2", .readWrite)
            }
            #expect(throws: StorageError.self) { try fileSystem.list(root + "/none") }
        }
    }

    @Test func symbolicLinksAreNotFollowed() throws {
        try withTemporaryDirectory { root in
            _ = try fileSystem.open(root + "/file", .create)
            #expect(symlink(root + "/file", root + "/link") == 0)
            for mode in [OpenMode.read, .readWrite, .create] {
                #expect(throws: StorageError.self) { _ = try fileSystem.open(root + "/link", mode) }
            }
        }
    }

    /// Operators may use links to directories.
    @Test func linksToDirectoriesAreFollowed() throws {
        try withTemporaryDirectory { root in
            try fileSystem.createDirectory(root + "/real")
            #expect(symlink(root + "/real", root + "/link") == 0)
            for directory in [root + "/link", root + "/link/below/it"] {
                try fileSystem.createDirectory(directory)
                _ = try fileSystem.open(directory + "/file", .create)
                try fileSystem.syncDirectory(directory)
                #expect(try fileSystem.list(directory).contains("file"))
                _ = try fileSystem.lock(directory + "/lock", create: true)
            }
            #expect(try fileSystem.exists(root + "/real/below/it/file"))
            #expect(symlink(root + "/none", root + "/broken") == 0)
            #expect(throws: StorageError.io(operation: "create directory", path: root + "/broken", code: ENOENT)) {
                try fileSystem.createDirectory(root + "/broken")
            }
            #expect(symlink("loop", root + "/loop") == 0)
            #expect(throws: StorageError.self) { try fileSystem.createDirectory(root + "/loop/wal") }
        }
    }

    @Test func onlyAPathThatLeadsNowhereIsAbsent() throws {
        try withTemporaryDirectory { root in
            _ = try fileSystem.open(root + "/file", .create)
            #expect(symlink("loop", root + "/loop") == 0)
            #expect(try !fileSystem.exists(root + "/none"))
            #expect(try !fileSystem.exists(root + "/file/below"))
            #expect(throws: StorageError.io(operation: "stat", path: root + "/loop/below", code: ELOOP)) {
                try fileSystem.exists(root + "/loop/below")
            }
        }
    }

    @Test func aDirectoryHasOneCanonicalPath() throws {
        try withTemporaryDirectory { root in
            try fileSystem.createDirectory(root + "/real")
            #expect(symlink(root + "/real", root + "/link") == 0)
            let root = fileSystem.canonicalPath(root)
            for name in ["real", "real/", "./real", "link", "link/.", "real/../link", "real//"] {
                #expect(fileSystem.canonicalPath(root + "/" + name) == root + "/real", "\(name)")
                #expect(fileSystem.canonicalPath(root + "/" + name + "/new/./er/") == root + "/real/new/er", "\(name)")
            }
            #expect(fileSystem.canonicalPath("/") == "/")
            #expect(fileSystem.canonicalPath("/vikdb-none/x") == "/vikdb-none/x")
            #expect(fileSystem.canonicalPath("vikdb-none") == fileSystem.canonicalPath("./vikdb-none/"))
            #expect(fileSystem.canonicalPath("vikdb-none").hasPrefix("/"))
        }
    }

    /// Whatever paths lead to them, the two directories must differ, but one may contain the other.
    @Test func directoriesOfAStoreByOtherNames() throws {
        try withTemporaryDirectory { root in
            func open(_ log: String, _ tables: String) throws(StorageError) {
                var random = SystemRandomNumberGenerator()
                _ = try LockedStore.open(
                    walDirectory: root + log, tableDirectory: root + tables, fileSystem: fileSystem, using: &random)
            }
            #expect(
                throws: StorageError.incompatible(
                    path: root + "/./x", reason: "the log and tables need separate directories")
            ) { try open("/./x", "/x") }
            #expect(try !fileSystem.exists(root + "/x"), "nothing is created")
            try fileSystem.createDirectory(root + "/real")
            #expect(symlink(root + "/real", root + "/link") == 0)
            #expect(throws: StorageError.self) { try open("/real", "/link/") }
            try open("/link", "/./real/tables")
            try open("/real/.", "/link/tables")
        }
    }

    @Test func aLockIsExclusiveUntilItGoes() throws {
        try withTemporaryDirectory { root in
            var lock: (any FileLock)? = try fileSystem.lock(root + "/lock", create: true)
            #expect(throws: StorageError.locked(path: root + "/lock")) {
                _ = try fileSystem.lock(root + "/lock", create: true)
            }
            #expect(lock != nil)
            lock = nil
            _ = try fileSystem.lock(root + "/lock", create: true)
        }
    }

    /// A read lock conflicts with write locks, but not with other read locks.
    @Test func aLockForReadingNeedsNoWritableFile() throws {
        try withTemporaryDirectory { root in
            let path = root + "/lock"
            var writer: (any FileLock)? = try fileSystem.lock(path, create: true)
            #expect(throws: StorageError.locked(path: path)) { _ = try fileSystem.lock(path, create: false) }
            #expect(writer != nil)
            writer = nil
            #expect(chmod(path, 0o400) == 0)
            let readers = [try fileSystem.lock(path, create: false), try fileSystem.lock(path, create: false)]
            #expect(chmod(path, 0o600) == 0)
            #expect(throws: StorageError.locked(path: path)) { _ = try fileSystem.lock(path, create: true) }
            withExtendedLifetime(readers) {}
            #expect(throws: StorageError.io(operation: "open", path: root + "/none", code: ENOENT)) {
                _ = try fileSystem.lock(root + "/none", create: false)
            }
        }
    }
}
