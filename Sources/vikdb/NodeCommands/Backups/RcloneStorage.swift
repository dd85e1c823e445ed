@preconcurrency import Glibc
import NIOCore
import Synchronization
import VikClient
import VikClientCommands
import VikPlatform
import VikStoreTools
import VikWire

/// An archive wherever rclone can reach.
///
/// rclone is given only complete local files, so it knows their sizes and checksums, can repeat a request, and cannot
/// take a closed pipe for the end of a file. A bucket shows a file only once it is complete. Other backends may show
/// it sooner, so there it is uploaded under a temporary name.
final class RcloneStorage: ArchiveStorage {
    /// rclone's exit statuses for a directory and a file that do not exist.
    private static let notFound: [Int32] = [3, 4]
    /// Starting rclone costs more than reading a small file, so they are downloaded or deleted in batches.
    /// A batch takes half as many connections, and an SSH server drops more than ten that arrive together.
    private var batchFiles: Int { (try? isBucket()) == true ? 64 : 16 }
    /// The directory of the batch that is being downloaded, so that a signal can remove it.
    private static let downloadDirectory: Mutex<String?> = Mutex(nil)
    /// With these pauses, the attempts at one read span about eight seconds.
    private static let backoff = ExponentialBackoff(first: .milliseconds(500), longest: .seconds(4))
    /// How rclone can open its standard input as a file.
    private static let standardInput: String = ":local,copy_links:/proc/self/fd/0"

    private let remote: String
    private let settings: RcloneSettings
    private let knownIsBucket: Mutex<Bool?> = Mutex(nil)
    /// The files that will be opened next, and those of them that are downloaded.
    private let upcoming: Mutex<(paths: ArraySlice<String>, copies: [String: any File])> = Mutex(([], [:]))

    /// - Parameter silence: how long a server may be silent.
    init(_ remote: String, silence: Duration) {
        self.remote = remote.hasSuffix(":") || remote.hasSuffix("/") ? remote : remote + "/"
        settings = RcloneSettings(silence: silence)
    }

    /// Creates the bucket or directory if there is none, and checks that an upload can be prepared.
    func prepareForWriting() throws(ArchiveError) {
        _ = try SpoolFile { ByteBuffer() }
        let listing = try RcloneProcess("lsf", flags: ["--dirs-only"], paths: [remote], settings.forSmallJobs)
        let status = try listing.finish(accepting: Self.notFound)
        guard Self.notFound.contains(status) else { return }
        do throws(ArchiveError) {
            try RcloneProcess("mkdir", paths: [remote], settings.forCreatingBucket).finish()
        } catch {
            throw .storage("the bucket or directory does not exist, and cannot be created; create it first: \(error)")
        }
    }

    /// Whether the remote is an object store, as opposed to a backend with real directories. rclone is asked once.
    private func isBucket() throws(ArchiveError) -> Bool {
        struct Backend: Decodable {
            enum CodingKeys: String, CodingKey { case features = "Features" }
            let features: [String: Bool]
        }
        if let known = knownIsBucket.withLock({ $0 }) { return known }
        var json = ByteBuffer()
        try RcloneProcess("backend", paths: ["features", remote], settings.forSmallJobs).finish { json.writeString($0) }
        guard let backend = json.decoded(as: Backend.self) else {
            throw .storage("rclone did not describe the remote; it must be version 1.57 or later")
        }
        let isBucket = backend.features["BucketBased"] == true
        knownIsBucket.withLock { $0 = isBucket }
        return isBucket
    }

    // MARK: Listing

    func clusters() throws(ArchiveError) -> [ClusterID] {
        var clusters: [ClusterID] = []
        let rclone = try RcloneProcess("lsf", flags: ["--dirs-only"], paths: [remote], settings.forSmallJobs)
        try rclone.finish(accepting: Self.notFound) { folder in
            if let cluster = ClusterID(String(folder.dropLast())) { clusters.append(cluster) }
        }
        return clusters
    }

    func list(_ cluster: ClusterID, visit: (String, Int?) -> Void) throws(ArchiveError) {
        // Without limits, rclone prints a bucket's pages as they arrive. Elsewhere it holds whole folders, one for each
        // checker, and would fail at a folder that is not ours and cannot be read.
        let limits = ["--max-depth", "2", "--checkers", "2", "--include", "/*", "--include", "/????-??-??/*"]
        var flags = Self.sizesAndPaths + ["--fast-list=false"]
        if try !isBucket() { flags += limits }
        let folder = "\(cluster)/"
        let rclone = try RcloneProcess("lsf", flags: flags, paths: [remote + folder], settings.forSmallJobs)
        try rclone.finish(accepting: Self.notFound) { line in
            if let (size, path) = Self.sizeAndPath(in: line) { visit(folder + path, size) }
        }
    }

    func sizes(of paths: [String]) throws(ArchiveError) -> [String: Int] {
        var sizes: [String: Int] = [:]
        try run("lsf", flags: Self.sizesAndPaths, on: paths[...], paths: [remote]) { line in
            // A size is negative if a `crypt` remote has too few bytes for a file.
            if let (size, path) = Self.sizeAndPath(in: line) { sizes[path] = max(size, 0) }
        }
        return sizes
    }

    /// Makes `lsf` print one line for each file: its size, a space, and its path.
    private static let sizesAndPaths: [String] = ["--files-only", "--recursive", "--format", "sp", "--separator", " "]

    private static func sizeAndPath(in line: String) -> (size: Int, path: String)? {
        guard let space = line.firstIndex(of: " "), let size = Int(line[..<space]) else { return nil }
        return (size, String(line[space...].dropFirst()))
    }

    // MARK: Writing

    func create(_ path: String, from next: Bytes) throws(ArchiveError) {
        let name = remote + path
        let showsOnlyCompleteFiles = try isBucket()
        let file = try SpoolFile(from: next)
        if showsOnlyCompleteFiles { return try upload(file, to: name) }
        let partial = name + ArchiveFile.partialSuffix
        do throws(ArchiveError) {
            try upload(file, to: partial)
            try RcloneProcess("moveto", paths: [partial, name], settings.forTransfer(ofBytes: file.size)).finish()
        } catch {
            // If this fails too, a later review deletes it.
            _ = try? RcloneProcess("deletefile", paths: [partial], settings.forCleaningUp).finish()
            throw error
        }
    }

    private func upload(_ file: SpoolFile, to name: String) throws(ArchiveError) {
        // Every name is new, so there is nothing to compare with.
        let rclone = try RcloneProcess(
            "copyto", flags: ["--no-check-dest"], paths: [Self.standardInput, name], input: file,
            settings.forTransfer(ofBytes: file.size))
        try rclone.finish()
    }

    func remove(_ paths: [String]) throws(ArchiveError) {
        let batchFiles = batchFiles
        for start in stride(from: 0, to: paths.count, by: batchFiles) {
            try run("delete", on: paths[start...].prefix(batchFiles), paths: [remote])
        }
        guard !paths.isEmpty, try !isBucket() else { return }
        for folder in Self.dailyFolders(of: paths) {
            // It fails unless the folder is empty.
            _ = try? RcloneProcess("rmdir", paths: [remote + folder], settings.forSmallJobs).finish()
        }
    }

    /// Runs a command on these files alone, without listing any folder.
    private func run(
        _ command: String, flags: [String] = [], on files: ArraySlice<String>, paths: [String],
        onLine: (String) -> Void = { _ in }
    ) throws(ArchiveError) {
        // Before 1.63, each checker ends at its first error, and rclone then waits for ever unless the remaining names
        // fit in a queue with one place for each checker.
        let checkers = max(1, (files.count + 1) / 2)
        let selection = ["--files-from-raw", "-", "--no-traverse", "--checkers", "\(checkers)"]
        let rclone = try RcloneProcess(
            command, flags: flags + selection, paths: paths, settings.forSmallJobs)
        try rclone.write(ByteBuffer(string: files.joined(separator: "\n") + "\n"))
        try rclone.finish(accepting: Self.notFound, onLine: onLine)
    }

    // MARK: Reading

    func prefetch(_ paths: [String]) { upcoming.withLock { $0 = (paths[...], [:]) } }

    func open(_ path: String) throws(ArchiveError) -> Bytes {
        let copy = upcoming.withLock { upcoming in
            if upcoming.paths.first == path {
                let batchFiles = batchFiles
                upcoming.copies = download(upcoming.paths.prefix(batchFiles))
                upcoming.paths = upcoming.paths.dropFirst(batchFiles)
            }
            return upcoming.copies.removeValue(forKey: path)
        }
        if let copy { return DirectoryStorage.bytes(of: copy) }
        return try open(path, from: 0)
    }

    func pause(afterFailures count: Int) { sleepThread(for: TimeAmount(Self.backoff.pause(afterFailures: count))) }

    func open(_ path: String, from offset: Int) throws(ArchiveError) -> Bytes {
        let flags = ["--no-traverse", "--offset", "\(offset)"]
        let rclone = try RcloneProcess("cat", flags: flags, paths: [remote + path], settings.forSmallJobs)
        return { () throws(ArchiveError) in
            let piece = try rclone.read()
            // Only the exit status tells the end of the file from a broken connection.
            if piece.readableBytes == 0 { try rclone.finish() }
            return piece
        }
    }

    /// Downloads a batch, and returns open files that no longer have names. If anything fails, it returns none, since
    /// reading them one by one will show the cause.
    private func download(_ paths: ArraySlice<String>) -> [String: any File] {
        // A single file is streamed, which needs no copy.
        guard paths.count > 1 else { return [:] }
        let disk = PosixFileSystem()
        let parent = disk.canonicalPath(ArchiveLocation.scratchDirectory)
        guard let directory = try? TemporaryStorage.createDirectory(in: parent, prefix: "vikdb") else { return [:] }
        Self.downloadDirectory.withLock { $0 = directory }
        defer { Self.removeDownloads() }
        guard (try? run("copy", on: paths, paths: [remote, directory])) != nil else { return [:] }
        var files: [String: any File] = [:]
        for path in paths { files[path] = try? disk.open("\(directory)/\(path)", .read) }
        return files
    }

    /// Makes a signal end rclone too, and remove what it has downloaded.
    static func cleanUpAtSignals() throws(CommandFailure) {
        guard !handlesSignals.exchange(true, ordering: .relaxed) else { return }
        try Signals.handle([SIGINT, SIGTERM, SIGHUP]) { signal in
            RcloneProcess.terminateAll()
            removeDownloads()
            Signals.die(by: signal.number)
        }
    }

    private static let handlesSignals = Atomic(false)

    private static func removeDownloads() {
        downloadDirectory.withLock { directory in
            guard let directory = directory.take() else { return }
            removeTree(directory)
        }
    }

    private static func removeTree(_ directory: String) {
        let names = (try? PosixFileSystem().list(directory)) ?? []
        for name in names {
            let path = "\(directory)/\(name)"
            // Unlinking fails for a directory.
            if unlink(path) != 0 { removeTree(path) }
        }
        rmdir(directory)
    }
}

/// How rclone is run for each kind of job.
///
/// Only rclone sees whether bytes move on its connections, so its own `--timeout` decides when a server has stalled.
struct RcloneSettings {
    /// Transfers up to this size are small jobs. A run of entries is never larger.
    private static let maxSmallBytes: Int = 32 << 20
    /// Ends an rclone that hangs without a connection that could time out, as on a dead mount.
    private static let smallJobLimit: Duration = .seconds(3_600)

    private static let common: [String: String] = [
        // Whole commands are repeated by their callers, which log the cause.
        "RCLONE_RETRIES": "1",
        "RCLONE_CONTIMEOUT": "10s",
        // It would read 16 MiB ahead of each transfer.
        "RCLONE_BUFFER_SIZE": "0",
        // From 1.63 on it would add a temporary name of its own, which no review would recognize.
        "RCLONE_INPLACE": "true",
        // B2 would only hide a deleted file, and keep its values for ever.
        "RCLONE_B2_HARD_DELETE": "true",
    ]

    /// Without these, each upload first tries to create the bucket, and fails with keys that may not.
    private static let existingBucket: [String: String] = [
        "RCLONE_S3_NO_CHECK_BUCKET": "true",
        "RCLONE_GCS_NO_CHECK_BUCKET": "true",
        "RCLONE_AZUREBLOB_NO_CHECK_CONTAINER": "true",
    ]

    /// How long a server may be silent.
    let silence: Duration

    /// A small job is cheap to repeat, so it times out soon and its caller learns why.
    private var shortTimeouts: [String: String] {
        ["RCLONE_TIMEOUT": "\(max(silence.components.seconds, 1))s", "RCLONE_LOW_LEVEL_RETRIES": "2"]
    }

    var forSmallJobs: RcloneProcess.Settings {
        Self.combine([Self.existingBucket, shortTimeouts], timeout: Self.smallJobLimit)
    }

    var forCreatingBucket: RcloneProcess.Settings { Self.combine([shortTimeouts], timeout: Self.smallJobLimit) }

    /// Cleaning up follows a failure, whose report it must not delay for long.
    var forCleaningUp: RcloneProcess.Settings {
        Self.combine([Self.existingBucket, shortTimeouts], timeout: .seconds(3))
    }

    /// A large transfer may take any time, and keeps rclone's own timeout and retries, so that one bad part or a server
    /// that computes a checksum does not waste it.
    func forTransfer(ofBytes size: Int) -> RcloneProcess.Settings {
        size <= Self.maxSmallBytes ? forSmallJobs : Self.combine([Self.existingBucket], timeout: nil)
    }

    private static func combine(_ groups: [[String: String]], timeout: Duration?) -> RcloneProcess.Settings {
        let variables = groups.reduce(common) { $0.merging($1) { _, later in later } }
        return RcloneProcess.Settings(variables: variables, timeout: timeout)
    }
}
