import Glibc
import VikDB
import VikWire

/// An archive as the command line names it: a directory, or `rclone:REMOTE:PATH`.
struct ArchiveLocation {
    static let rclonePrefix: String = "rclone:"

    /// For copies that may be as large as the database. `/tmp` is often in memory.
    static let scratchDirectory: String =
        getenv("TMPDIR").map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 }
        ?? (access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp")

    let storage: any ArchiveStorage
    /// Nil for rclone.
    let directory: String?

    static func isArchive(_ text: String) -> Bool { text.hasPrefix(rclonePrefix) || isDirectory(text) == true }

    /// Nil if nothing has that name.
    private static func isDirectory(_ path: String) -> Bool? {
        var status = stat()
        return stat(path, &status) == 0 ? status.st_mode & S_IFMT == S_IFDIR : nil
    }

    /// - Parameter silence: how long a server behind rclone may be silent.
    init(_ text: String, silence: Duration = .seconds(60), isReadOnly: Bool = true) throws(CommandFailure) {
        func misuse(_ sentence: String) -> CommandFailure { CommandFailure(sentence, status: 2) }
        if text.hasPrefix(Self.rclonePrefix) {
            let remote = String(text.dropFirst(Self.rclonePrefix.count))
            // rclone would take it for a local path.
            guard Self.namesRemote(remote) else {
                throw misuse("expected rclone:REMOTE:PATH, as in rclone:s3:my-bucket")
            }
            guard (try? Launch.locate(Array(RcloneProcess.program.utf8))) != nil else {
                throw misuse("rclone is not installed, or not on the PATH; on Debian, run apt install rclone")
            }
            (storage, directory) = (RcloneStorage(remote, silence: silence), nil)
            return
        }
        guard text != "-", Self.isDirectory(text) != false else {
            throw misuse("\(text) is not a directory, expected an archive")
        }
        guard Self.isDirectory(text) == true || !Self.namesRemote(text) else {
            throw misuse("expected a directory or rclone:REMOTE:PATH; write ./ before a directory with a colon")
        }
        storage = DirectoryStorage(text, fileSystem: PosixFileSystem(), isReadOnly: isReadOnly)
        directory = text
    }

    /// Creates the archive if need be. A wrong path or password is reported at once, while its author is still looking.
    func prepareForWriting() throws(CommandFailure) {
        do {
            if let directory {
                try PosixFileSystem().createDirectory(directory)
                _ = try storage.clusters()
            }
            try (storage as? RcloneStorage)?.prepareForWriting()
        } catch {
            throw CommandFailure("\(error)", status: 2)
        }
    }

    private static func namesRemote(_ text: String) -> Bool { text.prefix { $0 != "/" }.contains(":") }

    /// Those with complete files; at least one. Call it once.
    func catalogs() throws(CommandFailure) -> [ArchiveCatalog] {
        if let directory, Self.isDirectory(directory) == nil {
            throw CommandFailure("\(directory): \(errorText(errno))", status: 2)
        }
        if directory == nil { try RcloneStorage.cleanUpAtSignals() }
        let catalogs: [ArchiveCatalog]
        do throws(ArchiveError) {
            catalogs = try retrying(listAll).filter { !$0.files.isEmpty }
        } catch {
            throw CommandFailure("\(error)", status: 2)
        }
        guard !catalogs.isEmpty else {
            throw CommandFailure(
                "the archive has no backups; expected the place that -follow was given, "
                    + "with a folder for each cluster id",
                status: 2)
        }
        return catalogs
    }

    private func listAll() throws(ArchiveError) -> [ArchiveCatalog] {
        try storage.clusters().sorted { $0.description < $1.description }.map(storage.catalog)
    }

    /// A wrong password is reported after a few seconds, and a server that fails for a moment is not.
    private func retrying<Value>(_ call: () throws(ArchiveError) -> Value) throws(ArchiveError) -> Value {
        for failures in 1...3 {
            if let value = try? call() { return value }
            storage.pause(afterFailures: failures)
        }
        return try call()
    }

    /// A reader that shows its progress as that of `command`.
    func reader(of catalog: ArchiveCatalog, for command: String) -> ArchiveReader {
        // Each temporary table holds a descriptor.
        _ = DescriptorLimit.raised()
        return ArchiveReader(
            catalog, in: storage, scratch: { ScratchFileSystem(in: Self.scratchDirectory) },
            report: { progress in
                let text: String
                switch progress {
                case .loading(let bytes): text = "reading a full backup, \(bytes >> 20) MiB"
                case .replaying(let done, let total): text = "replayed \(done) of \(total) entries"
                case .checking(let done, let total): text = "checked \(done) of \(total) other files"
                case .skipped(let error):
                    StandardError.writeProgress("")
                    return StandardError.warn(command, "\(error); continuing without it")
                }
                StandardError.writeProgress("vikdb \(command): \(text)")
            })
    }
}
