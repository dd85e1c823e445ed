import Glibc
import Testing
import VikNetwork
import VikTestSupport

@Suite struct PrivateFileTests {
    private static let root: UInt32 = 0
    private static let vikdb: UInt32 = 999
    private static let alice: UInt32 = 1_000

    private static func file(_ mode: UInt32, _ owner: UInt32) -> PrivateFile.Facts {
        PrivateFile.Facts(mode: S_IFREG | mode, owner: owner)
    }

    private static func objection(
        to file: PrivateFile.Facts, inFolders modes: [UInt32], as user: UInt32 = vikdb
    ) -> String? {
        let folders = modes.map { PrivateFile.Facts(mode: S_IFDIR | $0, owner: root) }
        return PrivateFile.objection(to: file, in: folders, as: user)
    }

    @Test func commonSafePermissionsAreAccepted() {
        #expect(Self.objection(to: Self.file(0o600, Self.vikdb), inFolders: [0o700]) == nil)
        #expect(Self.objection(to: Self.file(0o600, Self.vikdb), inFolders: [0o775]) == nil)
        #expect(Self.objection(to: Self.file(0o400, Self.vikdb), inFolders: [0o1777]) == nil, "in /tmp")
        #expect(Self.objection(to: Self.file(0o640, Self.root), inFolders: [0o755]) == nil, "Debian")
        #expect(Self.objection(to: Self.file(0o440, Self.root), inFolders: [0o3777, 0o3777]) == nil, "Kubernetes")
    }

    @Test func fileThatOthersCanReadOrReplaceIsRejected() throws {
        for (mode, owner, user, cure) in [
            (0o644, Self.root, Self.vikdb, "chmod o= it"), (0o602, Self.vikdb, Self.vikdb, "chmod o= it"),
            (0o660, Self.root, Self.vikdb, "chmod g-w it"), (0o600, Self.alice, Self.vikdb, "chown it"),
            (0o600, Self.alice, Self.root, "chown it"),
        ] as [(UInt32, UInt32, UInt32, String)] {
            let objection = try #require(Self.objection(to: Self.file(mode, owner), inFolders: [0o755], as: user))
            #expect(objection.contains(cure))
        }
        for folders in [[0o777], [0o755, 0o777]] as [[UInt32]] {
            let objection = try #require(Self.objection(to: Self.file(0o600, Self.vikdb), inFolders: folders))
            #expect(objection.contains("chmod o-w its folder"))
        }
    }

    /// A certificate is public, but anyone who can modify the file can add their own CA.
    @Test func publicFileThatOthersCanWriteIsRejected() {
        func objection(_ mode: UInt32) -> String? {
            PrivateFile.objection(to: Self.file(mode, Self.root), in: [], as: Self.vikdb, isPublic: true)
        }
        #expect(objection(0o644) == nil)
        #expect(objection(0o666)?.contains("chmod o-w it") == true)
        #expect(objection(0o664)?.contains("chmod g-w it") == true)
    }

    // MARK: Reading

    private static func failure(_ path: String) -> String? {
        do throws(PrivateFile.Failure) {
            _ = try PrivateFile.read(path, maxBytes: 6)
            return nil
        } catch {
            return error.description
        }
    }

    private static func write(_ text: String, to path: String) {
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0o600)
        #expect(Glibc.write(descriptor, text, text.utf8.count) == text.utf8.count)
        close(descriptor)
    }

    @Test func filesAreReadWholeUpToTheSizeLimit() throws {
        try withTemporaryDirectory { directory in
            let path = directory + "/file"
            for text in ["", "secret"] {
                Self.write(text, to: path)
                let bytes = try PrivateFile.read(path, maxBytes: 6)
                #expect(bytes == Array(text.utf8))
            }
            Self.write("secrets", to: path)
            #expect(Self.failure(path) == "it is longer than 6 bytes")
            #expect(Self.failure(directory + "/none") == "No such file or directory")
        }
    }

    @Test func publicFileMayBeWorldReadable() throws {
        try withTemporaryDirectory { directory in
            let path = directory + "/file"
            Self.write("known", to: path)
            #expect(chmod(path, 0o644) == 0)
            let bytes = try PrivateFile.read(path, maxBytes: 6, isPublic: true)
            #expect(bytes == Array("known".utf8))
            #expect(throws: PrivateFile.Failure.self) {
                try PrivateFile.read(directory, maxBytes: 6, isPublic: true)
            }
        }
    }

    /// Both the link's directory and its target's directory are checked.
    @Test func directoriesOfASymlinkAndItsTargetAreBothChecked() throws {
        try withTemporaryDirectory { directory in
            for folder in ["links", "files"] { #expect(mkdir("\(directory)/\(folder)", 0o700) == 0) }
            Self.write("secret", to: directory + "/files/file")
            #expect(symlink("../files", directory + "/links/data") == 0)
            let path = directory + "/links/link"
            #expect(symlink("data/file", path) == 0)
            let bytes = try PrivateFile.read(path, maxBytes: 6)
            #expect(bytes == Array("secret".utf8))
            for folder in ["links", "files"] {
                #expect(chmod("\(directory)/\(folder)", 0o777) == 0)
                #expect(Self.failure(path)?.contains("chmod o-w its folder") == true, "\(folder)")
                #expect(chmod("\(directory)/\(folder)", 0o700) == 0)
            }
        }
    }

    @Test(.timeLimit(.minutes(1))) func nonRegularFilesAreRejectedWithoutBlocking() throws {
        try withTemporaryDirectory { directory in
            #expect(mkfifo(directory + "/fifo", 0o600) == 0)
            var pipe: [Int32] = [0, 0]
            #expect(Glibc.pipe(&pipe) == 0)
            defer { for end in pipe { close(end) } }
            for path in [directory, directory + "/fifo", "/dev/fd/\(pipe[0])", "/dev/zero"] {
                #expect(Self.failure(path)?.contains("is not a regular file") == true, "\(path)")
            }
        }
    }
}
