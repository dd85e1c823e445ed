import Glibc
import VikCommandLine
import VikPlatform
import VikWire

/// The right to found a cluster. It lies on the data disk, and the node removes it once its store has an entry. So an
/// emptied or unmounted disk never founds a second cluster.
package struct FoundersFile: Sendable {
    private let directory: String

    package init(in dataDirectory: String) {
        directory = dataDirectory
    }

    package var path: String { directory + "/founders" }

    static func contents(listing founders: [HostPort]) -> [UInt8] {
        Array((founders.map(\.description).joined(separator: ",") + "\n").utf8)
    }

    /// Nil if there is no such file.
    package func read() throws(CommandFailure) -> [HostPort]? {
        guard access(path, F_OK) == 0, let contents = try SetupFiles.read(path) else { return nil }
        let text = String(decoding: SavedText.plain(contents), as: UTF8.self)
        do {
            return try FlagValues.cluster(String(text[...].trimmed))
        } catch {
            throw CommandFailure("\(path): \(error)")
        }
    }

    package func remove() throws(StorageError) {
        let fileSystem = PosixFileSystem()
        try fileSystem.remove(path)
        try fileSystem.syncDirectory(directory)
    }
}
