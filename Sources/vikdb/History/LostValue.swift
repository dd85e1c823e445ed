import FoundationEssentials
import VikClient

/// A permanent value that a write with a lease or a time to live has ended, or will end. An undo skips such writes.
struct LostValue {
    let key: VikBytes
    /// A state in which the key had that value for good.
    let intactAt: UInt64
    /// Nil if the key is gone.
    let currentVersion: UInt64?
}

extension VikClient.Revision {
    var isPermanentValue: Bool { value != nil && !UndoAction.skips(self) }
    /// The key's version after this change; nil after a delete.
    var resultingVersion: UInt64? { value == nil ? nil : version }
}

/// Finds the newest permanent value of each key that has lost it between two states.
struct LostValueSearch {
    /// History does not list touches. Only a scan of the present shows them, of at most this many keys.
    private static let maxScannedKeys: Int = 10_000
    /// Nor does a comparison list a key that has kept its value. At most this many of those are looked up.
    private static let maxLookups: Int = 100

    private let selection: HistoryFlags
    private let db: VikClient
    private let index: UInt64
    /// The versions of the keys that have a lease or a time to live now.
    private var expiring: [VikBytes: UInt64] = [:]

    init(_ selection: HistoryFlags, _ db: VikClient, at index: UInt64) async throws {
        self.selection = selection
        self.db = db
        self.index = index
        for entry in try await currentEntries() where entry.expires { expiring[entry.key] = entry.version }
    }

    /// - Parameter writes: those of `version` itself.
    func losses(since version: UInt64, writes: [VikClient.Revision] = []) async throws -> [LostValue] {
        var losses: [LostValue] = []
        // The keys whose newest permanent value has been found.
        var found: Set<VikBytes> = []

        // The keys whose last write expires, unless they turn out to have had another value at `version`.
        var rewritten: [VikBytes: UInt64] = [:]

        // Revisions are listed by key, newest first.
        var newest: VikClient.Revision?
        let revisions = try selection.revisions(db, since: .version(version)).until(.version(index))
        for try await revision in revisions.keysOnly() {
            if newest?.key != revision.key {
                newest = revision
                if revision.expires { rewritten[revision.key] = revision.version }
            }
            guard revision.isPermanentValue, found.insert(revision.key).inserted else { continue }
            guard newest?.version != revision.version || expiring[revision.key] != nil else { continue }
            losses.append(
                LostValue(key: revision.key, intactAt: revision.version, currentVersion: newest?.resultingVersion))
        }

        let differences = try selection.differences(db, since: .version(version)).until(.version(index))
        for try await change in differences.keysOnly() {
            rewritten[change.key] = nil
            guard change.before?.isPermanentValue == true, found.insert(change.key).inserted else { continue }
            losses.append(LostValue(key: change.key, intactAt: version, currentVersion: change.after.resultingVersion))
        }

        for write in writes where write.isPermanentValue {
            guard let current = expiring[write.key], found.insert(write.key).inserted else { continue }
            losses.append(LostValue(key: write.key, intactAt: version, currentVersion: current))
        }

        let newestFirst = rewritten.filter { !found.contains($0.key) }.sorted { $0.value > $1.value }
        for (key, current) in newestFirst.prefix(Self.maxLookups) {
            var earlier = db.history(of: key).until(.version(version)).keysOnly().pageSize(1).makeAsyncIterator()
            guard try await earlier.next()?.isPermanentValue == true else { continue }
            losses.append(LostValue(key: key, intactAt: version, currentVersion: current))
        }
        return losses
    }

    private func currentEntries() async throws -> [VikClient.Entry] {
        if selection.prefix == nil {
            let entry = try await db.get(try selection.bytes())
            return entry.map { [$0] } ?? []
        }
        let scan = db.scan(prefix: try selection.bytes()).keysOnly()
        var entries: [VikClient.Entry] = []
        for try await entry in scan.prefix(Self.maxScannedKeys) { entries.append(entry) }
        return entries
    }
}

extension VikClient.Entry {
    fileprivate var expires: Bool { expiresIn != nil || lease != nil }
}
