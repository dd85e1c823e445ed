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
        // The bytes that the reader has pulled from the node, and the storage has not taken yet.
        var received = ByteBuffer()
        // The reader cannot carry this error. It sees the backup end early instead, and fails for that reason.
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
        let last = LogPlace(term: reader.offer.indexTerm, index: reader.offer.index)
        // The name promises that nothing in the backup was written after its time, so it takes the later clock.
        let time = max(reader.header.time, wallClock())
        let file = ArchiveFile(backupOf: cluster, at: last, time: min(time, .latest), nonce: nonce)
        var size = 0
        try storage.create(file.path) { () throws(ArchiveError) in
            do throws(BackupError) {
                while received.readableBytes < Self.pieceBytes {
                    guard try reader.next() != nil else { break }
                }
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
