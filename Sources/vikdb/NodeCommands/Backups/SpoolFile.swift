import Glibc
import NIOCore
import VikPlatform
import VikStoreTools

/// A complete local copy of a file that is about to be uploaded. It has no name, so it vanishes with the last process
/// that has it open, however that ends.
final class SpoolFile {
    let descriptor: Int32
    private(set) var size: Int = 0

    init(from next: ArchiveStorage.Bytes) throws(ArchiveError) {
        do throws(SystemCallFailure) {
            descriptor = try TemporaryStorage.createUnnamedFile(in: ArchiveLocation.scratchDirectory)
        } catch {
            throw Self.failure(error.code)
        }
        while case let piece = try next(), piece.readableBytes > 0 { try append(piece) }
    }

    deinit { close(descriptor) }

    private func append(_ piece: ByteBuffer) throws(ArchiveError) {
        if let code = piece.withUnsafeReadableBytes({ writeAll($0, to: descriptor, at: size) }) {
            throw Self.failure(code)
        }
        size += piece.readableBytes
    }

    private static func failure(_ code: Int32) -> ArchiveError {
        .storage(
            "cannot write a temporary file in \(ArchiveLocation.scratchDirectory): \(errorText(code)); "
                + "set TMPDIR to a directory with room for one full backup")
    }
}
