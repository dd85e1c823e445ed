import NIOCore
import VikWire

/// A full backup that was copied from a cluster to an archive.
struct BackupCopy {
    private static let pieceBytes: Int = 1 << 20

    let stored: NeededFile
    /// When the backup began, by the node's clock.
    let nodeTime: UnixTime
    let keyCount: UInt64
    let byteCount: UInt64

    /// Verifies the backup on its way to the archive, which names it only after its last byte. Blocks.
    init(
        of cluster: ClusterID, from source: any ArchiveSource, to storage: any ArchiveStorage, nonce: UInt32,
        wallClock: () -> UnixTime
    ) throws(ArchiveError) {
        let next = try source.backup()
        var received = ByteBuffer()
        var sourceError: ArchiveError?
        func failure(_ error: BackupError) -> ArchiveError { sourceError ?? .cluster("\(error)") }
        var reader: BackupReader
        do throws(BackupError) {
            reader = try BackupReader {
                do throws(ArchiveError) {
                    let piece = try next()
                    received.writeImmutableBuffer(piece)
                    return piece
                } catch {
                    sourceError = error
                    return ByteBuffer()
                }
            }
        } catch {
            throw failure(error)
        }
        guard reader.header.clusterID == cluster else { throw .cluster("the endpoints belong to different clusters") }
        let file = ArchiveFile(
            backupOf: cluster, at: LogPlace(term: reader.offer.indexTerm, index: reader.offer.index),
            time: min(max(reader.header.time, wallClock()), .latest), nonce: nonce)
        var size = 0
        try storage.create(file.path) { () throws(ArchiveError) in
            do throws(BackupError) {
                while received.readableBytes < Self.pieceBytes, try reader.next() != nil {}
            } catch {
                throw failure(error)
            }
            size += received.readableBytes
            return exchange(&received, with: ByteBuffer())
        }
        stored = NeededFile(file: file, size: size)
        nodeTime = reader.header.time
        keyCount = reader.keyCount
        byteCount = reader.bytesRead
    }
}
