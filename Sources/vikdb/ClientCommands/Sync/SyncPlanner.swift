import FoundationEssentials
import VikClient

/// What a sync does to one key. It holds no value, so that a plan is small however large the files are.
struct SyncChange {
    enum Action: String {
        case create
        case update
        case delete
    }

    let action: Action
    /// The key without the prefix, which is also the relative path of its file.
    let name: [UInt8]
    /// The version that the key must still have; 0 if it must not exist.
    let version: UInt64
}

/// Finds the differences between the files of a directory and the keys of a prefix, one key at a time. It does no I/O.
struct SyncPlanner {
    static let separator = UInt8(ascii: "/")

    private let prefix: Data
    private let deletes: Bool
    private let keepsHiddenKeys: Bool
    private let emptyFolders: Set<[UInt8]>
    /// The files whose keys have not been seen.
    private var unmatched: Set<[UInt8]>
    private var changes: [SyncChange] = []

    /// - Parameter deletes: whether keys without a file are deleted.
    init(prefix: Data, _ listing: SyncListing, deletes: Bool, keepsHiddenKeys: Bool) {
        self.prefix = prefix
        self.deletes = deletes
        self.keepsHiddenKeys = keepsHiddenKeys
        emptyFolders = Set(listing.emptyFolders)
        unmatched = Set(listing.files)
    }

    /// Whether any part of a relative path begins with a dot. Such files are skipped, and such keys are kept.
    static func isHidden(_ name: [UInt8]) -> Bool {
        name.split(separator: separator).contains { $0.first == UInt8(ascii: ".") }
    }

    /// - Parameter value: returns the value that a file stands for.
    /// - Throws: if a file would replace a key that expires, which is probably a lock or a registration, or if
    ///   an empty directory would delete keys.
    mutating func compare(
        _ entry: VikClient.Entry, value: ([UInt8]) throws(CommandFailure) -> Data
    ) throws(CommandFailure) {
        let name = Array(entry.key.data.dropFirst(prefix.count))
        let expires = entry.lease != nil || entry.expiresIn != nil
        let hasFile = unmatched.remove(name) != nil
        guard hasFile else {
            if deletes, !expires, !(keepsHiddenKeys && Self.isHidden(name)) {
                try requireNoEmptyFolder(above: name)
                changes.append(SyncChange(action: .delete, name: name, version: entry.version))
            }
            return
        }
        guard !expires else {
            throw CommandFailure(
                "the key \(entry.key) has a lease or a time to live, so nothing was written; leave it out, or "
                    + "delete the key", status: ClusterStatus.rejected)
        }
        if try value(name) != entry.value.data {
            changes.append(SyncChange(action: .update, name: name, version: entry.version))
        }
    }

    private func requireNoEmptyFolder(above name: [UInt8]) throws(CommandFailure) {
        guard !emptyFolders.isEmpty else { return }
        for end in name.indices where name[end] == Self.separator && emptyFolders.contains(Array(name[...end])) {
            throw CommandFailure(
                "the directory \(KeyEncoding.text.text(of: Data(name[...end]))) is empty, but has keys, so nothing was "
                    + "written. If it is a submodule, run git submodule update --init. To delete its keys, remove the "
                    + "directory", status: ClusterStatus.rejected)
        }
    }

    /// The changes in the order of their keys, once every key has been compared.
    func plan() -> [SyncChange] {
        let creations = unmatched.map { SyncChange(action: .create, name: $0, version: 0) }
        return (changes + creations).sorted { $0.name.lexicographicallyPrecedes($1.name) }
    }
}
