import FoundationEssentials
import NIOCore
import VikClient

/// What a ``SyncSource`` holds, by names without the prefix.
struct SyncListing {
    var files: [[UInt8]] = []
    /// Skipped because they begin with a dot.
    var hidden: [[UInt8]] = []
    /// Directories without any entry, each with its final slash. Git leaves one for a submodule that it has not
    /// checked out.
    var emptyFolders: [[UInt8]] = []
}

/// What `vikdb sync` makes a prefix match. Its values are named by their keys without that prefix. Calls block.
protocol SyncSource {
    /// Whether it can have names that begin with a dot. If not, `-delete` keeps such keys.
    var hasHiddenNames: Bool { get }

    func list(prefixBytes: Int) throws(CommandFailure) -> SyncListing
    func value(of name: [UInt8]) throws(CommandFailure) -> Data
    /// Whether both the name and its value are valid UTF-8.
    func isUTF8(_ name: [UInt8]) throws(CommandFailure) -> Bool
}

/// The keys of a ``FolderFile``.
struct SyncObject: SyncSource {
    private let path: String
    private let values: [[UInt8]: Data]
    let hasHiddenNames: Bool = true

    /// - Parameter path: `-` for standard input.
    init(_ path: String, prefix: Data) throws(CommandFailure) {
        let input = try ClusterStatus.local { () throws(CommandFailure) in try InputStream(path) }
        self.path = input.path
        let contents = try ClusterStatus.local { () throws(CommandFailure) in
            try input.whole(limit: FolderFile.maxBytes)
        }
        guard let contents else {
            throw CommandFailure("\(input.path): \(FolderFile.tooLarge)", status: ClusterStatus.rejected)
        }
        let file = try FolderFile(Array(contents.readableBytesView), path: input.path, in: prefix)
        file.warnIfFromRawRoute(as: "sync")
        values = Dictionary(
            uniqueKeysWithValues: file.pairs.map { (Array($0.key.dropFirst(prefix.count)), Data($0.value)) })
    }

    func list(prefixBytes: Int) throws(CommandFailure) -> SyncListing {
        // A scan of the wrong prefix leaves an empty object, and -delete would then remove every key.
        guard !values.isEmpty else { throw CommandFailure("\(path) has no keys", status: ClusterStatus.rejected) }
        return SyncListing(files: Array(values.keys))
    }

    func value(of name: [UInt8]) -> Data { values[name]! }
    func isUTF8(_ name: [UInt8]) -> Bool { true }
}
