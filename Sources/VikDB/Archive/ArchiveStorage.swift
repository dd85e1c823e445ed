import NIOCore
import VikWire

/// Where an archive's files are. Paths have the form `folder/name`. Calls block, and may come from several threads. One
/// that fails may still take effect, even later.
package protocol ArchiveStorage: Sendable {
    /// Returns the next bytes of a file, or an empty buffer at its end.
    typealias Bytes = () throws(ArchiveError) -> ByteBuffer

    /// The paths of all files in folders, or in the one given. A folder that does not exist is empty.
    func list(_ folder: ClusterID?) throws(ArchiveError) -> [String]
    func open(_ path: String) throws(ArchiveError) -> Bytes
    /// Announces that these files will be opened in this order.
    func prefetch(_ paths: [String])
    /// Creates a file durably. It has its name only once it is complete, and ``ArchiveFile/partialSuffix`` before.
    func create(_ path: String, from next: Bytes) throws(ArchiveError)
    /// Files that do not exist are skipped.
    func remove(_ paths: [String]) throws(ArchiveError)
}

extension ArchiveStorage {
    package func prefetch(_ paths: [String]) {}

    func catalog(of cluster: ClusterID) throws(ArchiveError) -> ArchiveCatalog {
        ArchiveCatalog.all(in: try list(cluster)).first { $0.cluster == cluster } ?? ArchiveCatalog(of: cluster)
    }

    /// If the file cannot be read although the storage responds, it counts as damaged.
    private func open(_ file: ArchiveFile) throws(ArchiveError) -> Bytes {
        func attempt<Value>(_ read: () throws(ArchiveError) -> Value) throws(ArchiveError) -> Value {
            do throws(ArchiveError) {
                return try read()
            } catch {
                _ = try list(.zero)
                throw .damaged(file, "\(error)")
            }
        }
        let next = try attempt { () throws(ArchiveError) in try open(file.path) }
        return { () throws(ArchiveError) in try attempt(next) }
    }

    /// Reads and verifies a file of entries.
    func run(in file: ArchiveFile) throws(ArchiveError) -> EntryRun {
        let next = try open(file)
        var bytes = ByteBuffer()
        while bytes.readableBytes <= EntryRun.headerBytes + EntryRun.maxBytes, case var piece = try next(),
            piece.readableBytes > 0
        {
            bytes.writeBuffer(&piece)
        }
        let run: EntryRun
        do throws(WireError) {
            run = try EntryRun(from: bytes)
        } catch {
            throw .damaged(file, error.asReasonAboutRun)
        }
        let found = ArchiveFile(run, nonce: 0)
        guard
            (found.cluster, found.content, found.previous, found.last) == (
                file.cluster, file.content, file.previous, file.last
            )
        else { throw .damaged(file, "it holds other entries than its name says") }
        return run
    }

    /// Passes a backup to `body`, which must read it to its end to verify it.
    func withBackup(in file: ArchiveFile, _ body: (inout BackupReader) throws(BackupError) -> Void) throws(ArchiveError)
    {
        let next = try open(file)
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
}

extension WireError {
    /// For an error of ``/VikWire/EntryRun/init(from:)``.
    package var asReasonAboutRun: String {
        guard case .unknown(let field, _) = self, field != "kind of file" else { return "\(self)" }
        return "\(self); it needs a newer vikdb"
    }
}
