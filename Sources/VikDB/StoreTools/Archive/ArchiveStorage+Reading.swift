import NIOCore
import VikWire

/// Reads and verifies the files of an archive.
extension ArchiveStorage {
    /// Reads a file, and resumes after errors.
    private func open(_ file: ArchiveFile) -> Bytes { ResumableRead(file, in: self).next }

    /// Reads and verifies a file of entries.
    func run(in file: ArchiveFile) throws(ArchiveError) -> EntryRun {
        let next = open(file)
        var bytes = ByteBuffer()
        // A larger file is not read to its end, since it fails to parse anyway.
        let maxFileBytes = EntryRun.headerBytes + EntryRun.maxBytes
        while bytes.readableBytes <= maxFileBytes {
            var piece = try next()
            guard piece.readableBytes > 0 else { break }
            bytes.writeBuffer(&piece)
        }
        let run: EntryRun
        do throws(WireError) {
            run = try EntryRun(from: bytes)
        } catch {
            throw .damaged(file, error.asReasonAboutRun)
        }
        let found = ArchiveFile(run, nonce: 0)
        let hasSameEntries = found.cluster == file.cluster && found.previous == file.previous && found.last == file.last
        guard hasSameEntries, found.content == file.content else {
            throw .damaged(file, "it holds other entries than its name says")
        }
        return run
    }

    /// Passes a backup to `body`, which must read it to its end to verify it.
    func withBackup(in file: ArchiveFile, _ body: (inout BackupReader) throws(BackupError) -> Void) throws(ArchiveError)
    {
        let next = open(file)
        // The reader cannot carry this error. It sees the file end early instead, and fails for that reason.
        var readError: ArchiveError?
        do throws(BackupError) {
            var reader = try BackupReader {
                do throws(ArchiveError) {
                    return try next()
                } catch {
                    readError = error
                    return ByteBuffer()
                }
            }
            guard reader.header.clusterID == file.cluster, reader.offer.index == file.last.index else {
                throw .damaged(offset: 0, "it holds another state than its name says")
            }
            try body(&reader)
        } catch .storage(let error) {
            throw .scratch(error)
        } catch {
            throw readError ?? .damaged(file, "\(error)")
        }
    }

    /// Reads a backup to its end.
    func verifyBackup(in file: ArchiveFile) throws(ArchiveError) {
        try withBackup(in: file) { reader throws(BackupError) in
            while try reader.next() != nil {}
        }
    }
}

extension WireError {
    /// Describes an error of ``/VikWire/EntryRun/init(from:)``. An unknown field suggests a newer format, unless the
    /// file is not a run at all.
    package var asReasonAboutRun: String {
        guard case .unknown(let field, _) = self, field != "kind of file" else { return "\(self)" }
        return "\(self); it needs a newer vikdb"
    }
}

/// Reads one file of an archive, and continues where it was after an error. Calls block.
///
/// A read alone does not show that a file is missing: it fails like any other, or in a bucket is empty. And rclone 1.60
/// prints nothing, without an error, if a server rejects its first request. So both cases are followed by a lookup.
private final class ResumableRead {
    /// A read fails once this many attempts in a row have brought no bytes.
    private static let maxAttempts: Int = 5

    private let file: ArchiveFile
    private let storage: any ArchiveStorage
    private var download: ArchiveStorage.Bytes?
    private var offset: Int = 0

    init(_ file: ArchiveFile, in storage: any ArchiveStorage) {
        self.file = file
        self.storage = storage
    }

    /// The next bytes; empty at the end.
    func next() throws(ArchiveError) -> ByteBuffer {
        var failures = 0
        var rejections = 0
        while true {
            do throws(ArchiveError) {
                let piece = if let download { try download() } else { try begin() }
                offset += piece.readableBytes
                return piece
            } catch .missing {
                throw .missing(file)
            } catch {
                download = nil
                failures += 1
                if case .wrongBytes = error { rejections += 1 }
                if failures == 1 { try throwIfMissingOrEmpty() }
                // A download that breaks off can look like damage, but hardly every time.
                guard rejections < Self.maxAttempts else { throw .damaged(file, "\(error)") }
                guard failures < Self.maxAttempts else {
                    // If the lookup fails too, the whole storage is down. Its error is thrown rather than one
                    // that blames this file.
                    _ = try size()
                    throw .unreadable(file, "\(error)")
                }
                storage.pause(afterFailures: failures)
            }
        }
    }

    /// Rules out the two causes that no retry would cure. If the lookup itself fails, that proves nothing.
    private func throwIfMissingOrEmpty() throws(ArchiveError) {
        guard let sizes = try? storage.sizes(of: [file.path]) else { return }
        guard let size = sizes[file.path] else { throw .missing(file) }
        guard size > 0 else { throw .damaged(file, "it is empty") }
    }

    /// Starts a download, and returns its first bytes.
    private func begin() throws(ArchiveError) -> ByteBuffer {
        let download = offset == 0 ? try storage.open(file.path) : try storage.open(file.path, from: offset)
        let piece = try download()
        if piece.readableBytes == 0, try size() > offset { throw .storage("the download was empty") }
        self.download = download
        return piece
    }

    private func size() throws(ArchiveError) -> Int {
        guard let size = try storage.sizes(of: [file.path])[file.path] else { throw .missing(file) }
        return size
    }
}
