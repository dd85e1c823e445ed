import NIOCore
import VikPlatform
import VikWire

/// The right to found a cluster. It lies on the data disk, and the node removes it once its store is on record. So an
/// emptied or unmounted disk never founds a second cluster.
package struct FoundersFile: Sendable {
    private static let maxBytes: UInt64 = 1 << 20

    private let directory: String
    private let fileSystem: any FileSystem

    package init(in dataDirectory: String, fileSystem: any FileSystem) {
        directory = dataDirectory
        self.fileSystem = fileSystem
    }

    package var path: String { directory + "/founders" }

    package static func contents(listing founders: [HostPort]) -> [UInt8] {
        Array((founders.map(\.description).joined(separator: ",") + "\n").utf8)
    }

    /// A value for `-cluster`; nil if there is no such file.
    package func read() throws(StorageError) -> String? {
        guard try fileSystem.exists(path) else { return nil }
        let file = try fileSystem.open(path, .read)
        let size = try file.size()
        guard size <= Self.maxBytes else { throw .incompatible(path: path, reason: "is too large for a list of nodes") }
        let bytes = try file.bytes(at: 0, count: Int(size))
        guard let text = SavedText.decode(utf8: bytes.readableBytesView) else {
            throw .incompatible(path: path, reason: "is not text in UTF-8")
        }
        return text
    }

    /// Call it once the node has applied the entry that records its store. That entry is also durable, so from then on
    /// the store itself says who the node is.
    package func remove() throws(StorageError) {
        try fileSystem.remove(path)
        try fileSystem.syncDirectory(directory)
    }
}
