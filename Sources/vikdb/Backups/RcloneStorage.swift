@preconcurrency import Glibc
import NIOCore
import Synchronization
import VikClient
import VikDB
import VikWire

/// An archive wherever rclone can reach.
///
/// Some of rclone's backends show a file while it is being uploaded, and those with buckets treat a missing file as an
/// empty folder, so that moving or reading it succeeds. Hence the temporary name, and the check of the result.
final class RcloneStorage: ArchiveStorage {
    /// rclone's exit statuses for a directory and a file that do not exist.
    private static let notFound: [Int32] = [3, 4]
    /// Starting rclone costs more than reading a small file, so they are downloaded or deleted in batches.
    private static let batchFiles: Int = 64
    /// About ten million files.
    private static let maxListingBytes: Int = 1 << 30
    /// rclone may print nothing until it has listed them all, so its own timeout has to notice a silent server.
    private static let listingPatience: Duration = .seconds(1_800)
    private static let downloadDirectory: Mutex<String?> = Mutex(nil)
    /// rclone shows no progress while it uploads what it has buffered, nor while a server copies a file.
    private static let maxBufferedBytes: Int = 40 << 20
    private static let slowestUpload: Int = 128 << 10
    private static let slowestCopy: Int = 4 << 20
    /// It doubles with each failure, so the attempts at one read span about eight seconds.
    private static let firstPauseMicroseconds: UInt32 = 500_000

    private let remote: String
    private let silence: Duration
    /// The files that will be opened next, and those of them that are downloaded.
    private let upcoming: Mutex<(paths: ArraySlice<String>, copies: [String: any File])> = Mutex(([], [:]))

    init(_ remote: String, silence: Duration) {
        self.remote = remote.hasSuffix(":") || remote.hasSuffix("/") ? remote : remote + "/"
        self.silence = silence
    }

    func list(_ folder: ClusterID?) throws(ArchiveError) -> [String] {
        let prefix = folder.map { "\($0)/" } ?? ""
        let flags = [
            "--files-only", "--recursive", "--max-depth", folder == nil ? "2" : "1", "--timeout",
            "\(max(silence.components.seconds / 2, 1))s",
        ]
        let rclone = try RcloneProcess(
            "lsf", flags: flags, paths: [remote + prefix], patience: folder == .zero ? silence : Self.listingPatience)
        return try rclone.finish(accepting: Self.notFound, maxOutput: Self.maxListingBytes).readableBytesView
            .split(separator: UInt8(ascii: "\n")).map { prefix + String(decoding: $0, as: UTF8.self) }
    }

    func create(_ path: String, from next: Bytes) throws(ArchiveError) {
        let (name, partial) = (remote + path, remote + path + ArchiveFile.partialSuffix)
        do throws(ArchiveError) {
            let size = try upload(to: partial, from: next)
            let patience = silence + .seconds(size / Self.slowestCopy)
            try RcloneProcess("moveto", paths: [partial, name], patience: patience).finish()
            struct Status: Decodable {
                enum CodingKeys: String, CodingKey { case size = "Size" }
                let size: Int
            }
            let flags = ["--stat", "--no-modtime", "--no-mimetype"]
            let status = try RcloneProcess("lsjson", flags: flags, paths: [name], patience: silence).finish()
            guard status.decoded(as: Status.self)?.size == size else {
                _ = try? RcloneProcess("deletefile", paths: [name], patience: silence).finish()
                throw .storage("rclone reported no error, but \(path) is missing or has the wrong size")
            }
        } catch {
            // If this fails too, a later review deletes it.
            _ = try? RcloneProcess("deletefile", paths: [partial], patience: .seconds(3)).finish()
            throw error
        }
    }

    /// - Returns: the file's size.
    private func upload(to name: String, from next: Bytes) throws(ArchiveError) -> Int {
        let rclone = try RcloneProcess("rcat", paths: [name], patience: silence)
        var size = 0
        while case let piece = try next(), piece.readableBytes > 0 {
            size += piece.readableBytes
            rclone.patience = silence + .seconds(min(size, Self.maxBufferedBytes) / Self.slowestUpload)
            try rclone.write(piece)
        }
        try rclone.finish()
        return size
    }

    func remove(_ paths: [String]) throws(ArchiveError) {
        for start in stride(from: 0, to: paths.count, by: Self.batchFiles) {
            try run("delete", on: paths[start...].prefix(Self.batchFiles), paths: [remote])
        }
    }

    private func run(_ command: String, on files: ArraySlice<String>, paths: [String]) throws(ArchiveError) {
        let rclone = try RcloneProcess(
            command, flags: ["--files-from-raw", "-", "--no-traverse"], paths: paths,
            patience: silence + .seconds(2 * files.count))
        try rclone.write(ByteBuffer(string: files.joined(separator: "\n") + "\n"))
        try rclone.finish(accepting: Self.notFound)
    }

    // MARK: Reading

    func prefetch(_ paths: [String]) { upcoming.withLock { $0 = (paths[...], [:]) } }

    func open(_ path: String) throws(ArchiveError) -> Bytes {
        let copy = upcoming.withLock { upcoming in
            if upcoming.paths.first == path {
                upcoming.copies = download(upcoming.paths.prefix(Self.batchFiles))
                upcoming.paths = upcoming.paths.dropFirst(Self.batchFiles)
            }
            return upcoming.copies.removeValue(forKey: path)
        }
        if let copy { return DirectoryStorage.bytes(of: copy) }
        return try open(path, from: 0)
    }

    func pause(afterFailures count: Int) { usleep(Self.firstPauseMicroseconds << UInt32(count - 1)) }

    func open(_ path: String, from offset: Int) throws(ArchiveError) -> Bytes {
        let flags = ["--no-traverse", "--offset", "\(offset)"]
        let rclone = try RcloneProcess("cat", flags: flags, paths: [remote + path], patience: silence)
        return { () throws(ArchiveError) in
            let piece = try rclone.read()
            // Only the exit status tells the end of the file from a broken connection.
            if piece.readableBytes == 0 { try rclone.finish() }
            return piece
        }
    }

    /// Returns open files without names; none if anything fails, since reading them one by one will tell why.
    private func download(_ paths: ArraySlice<String>) -> [String: any File] {
        let disk = PosixFileSystem()
        var template = Array("\(disk.canonicalPath(ArchiveLocation.scratchDirectory))/vikdb-XXXXXX".utf8CString)
        guard paths.count > 1, let directory = mkdtemp(&template).map({ _ in Self.text(of: template) }) else {
            return [:]
        }
        Self.downloadDirectory.withLock { $0 = directory }
        defer { Self.removeDownloads() }
        guard (try? run("copy", on: paths, paths: [remote, directory])) != nil else { return [:] }
        return paths.reduce(into: [:]) { $0[$1] = try? disk.open("\(directory)/\($1)", .read) }
    }

    /// Makes a signal end rclone too, and remove what it has downloaded.
    static func cleanUpAtSignals() throws(CommandFailure) {
        try Signals.handle([SIGINT, SIGTERM, SIGHUP]) { signal in
            RcloneProcess.killAll()
            removeDownloads()
            Signals.die(by: signal.number)
        }
    }

    private static func removeDownloads() {
        downloadDirectory.withLock { directory in
            guard let directory = directory.take() else { return }
            let disk = PosixFileSystem()
            for folder in ((try? disk.list(directory)) ?? []).map({ "\(directory)/\($0)" }) {
                for name in (try? disk.list(folder)) ?? [] { unlink("\(folder)/\(name)") }
                rmdir(folder)
            }
            rmdir(directory)
        }
    }

    private static func text(of name: [CChar]) -> String {
        String(decoding: name.dropLast().map(UInt8.init(bitPattern:)), as: UTF8.self)
    }
}
