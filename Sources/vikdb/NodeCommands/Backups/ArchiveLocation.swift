import Glibc
import VikClientCommands
import VikPlatform
import VikStoreTools
import VikWire

/// An archive as the command line names it: a directory, or `rclone:REMOTE:PATH`.
struct ArchiveLocation {
    static let rclonePrefix: String = "rclone:"

    /// For copies that may be as large as the database. `/tmp` is often in memory.
    static let scratchDirectory: String = {
        if let directory = TemporaryStorage.configuredDirectory { return directory }
        return access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp"
    }()
    private static let maxListingRetries: Int = 3

    let storage: MonitoredStorage
    /// Nil for rclone.
    let directory: String?

    static func isArchive(_ text: String) -> Bool { text.hasPrefix(rclonePrefix) || isDirectory(text) == true }

    /// Nil if nothing has that name.
    private static func isDirectory(_ path: String) -> Bool? {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        return status.st_mode & S_IFMT == S_IFDIR
    }

    /// - Parameter silence: how long a server behind rclone may be silent.
    init(_ text: String, silence: Duration = .seconds(60), isReadOnly: Bool = true) throws(CommandFailure) {
        func misuse(_ sentence: String) -> CommandFailure { CommandFailure(sentence, status: 2) }
        if text.hasPrefix(Self.rclonePrefix) {
            let remote = String(text.dropFirst(Self.rclonePrefix.count))
            // Without a colon, rclone would take the text for a local path.
            guard Self.namesRemote(remote) else {
                throw misuse("expected rclone:REMOTE:PATH, as in rclone:s3:my-bucket")
            }
            guard (try? Launch.locate(Array(RcloneProcess.program.utf8))) != nil else {
                throw misuse("rclone is not installed, or not on the PATH; on Debian, run apt install rclone")
            }
            let rclone = RcloneStorage(remote, silence: silence)
            storage = MonitoredStorage(rclone, includesRetries: isReadOnly)
            directory = nil
            return
        }
        guard text != "-", Self.isDirectory(text) != false else {
            throw misuse("\(text) is not a directory, expected an archive")
        }
        guard Self.isDirectory(text) == true || !Self.namesRemote(text) else {
            throw misuse("expected a directory or rclone:REMOTE:PATH; write ./ before a directory with a colon")
        }
        let files = DirectoryStorage(text, fileSystem: PosixFileSystem(), isReadOnly: isReadOnly)
        storage = MonitoredStorage(files, includesRetries: isReadOnly)
        directory = text
    }

    /// Creates the archive if need be. A wrong path or password is reported at once, while its author is still looking.
    func prepareForWriting() throws(CommandFailure) {
        do {
            if let directory {
                try PosixFileSystem().createDirectory(directory)
                _ = try storage.clusters()
            }
            if let rclone = storage.base as? RcloneStorage { try storage.wait(to: "respond", rclone.prepareForWriting) }
        } catch {
            throw CommandFailure("\(error)", status: 2)
        }
    }

    /// Whether rclone would read the text as REMOTE:PATH, because it has a colon before any slash.
    private static func namesRemote(_ text: String) -> Bool { text.prefix { $0 != "/" }.contains(":") }

    /// The catalogs of the clusters that have complete files; at least one. It installs signal handlers.
    func catalogs() throws(CommandFailure) -> [ArchiveCatalog] {
        if let directory, Self.isDirectory(directory) == nil {
            throw CommandFailure("\(directory): \(errorText(errno))", status: 2)
        }
        if directory == nil { try RcloneStorage.cleanUpAtSignals() }
        let catalogs: [ArchiveCatalog]
        do throws(ArchiveError) {
            catalogs = try listAllWithRetries().filter { !$0.files.isEmpty }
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

    /// The retries outlast a server that fails for a moment, and still report a wrong password within seconds.
    private func listAllWithRetries() throws(ArchiveError) -> [ArchiveCatalog] {
        for failures in 1...Self.maxListingRetries {
            if let catalogs = try? listAll() { return catalogs }
            storage.pause(afterFailures: failures)
        }
        return try listAll()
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
                    return StandardError.warn(command, "\(error); continuing without it")
                }
                StandardError.writeProgress("vikdb \(command): \(text)")
            })
    }
}
