import FoundationEssentials
import VikClient

/// A permanent value that a write with a lease or a time to live has ended, or will end. An undo skips such writes.
struct LostValue {
    enum Fate {
        case gone
        case replaced
        /// With the key's current version.
        case expiring(UInt64)
    }

    let key: VikBytes
    /// A state in which the key had that value for good.
    let intactAt: UInt64
    let fate: Fate
}

extension VikClient.Revision {
    var isPermanentValue: Bool { value != nil && !UndoAction.skips(self) }
}

/// Finds the values that were lost after some version. It lists the keys that may be affected, and then reads the
/// history of each.
struct LostValueSearch {
    /// History does not list touches. Only a scan of the present shows them, of at most this many keys.
    private static let maxScannedKeys: Int = 10_000
    private static let maxSuspects: Int = 1_000
    private static let revisionsPerPage: Int = 100

    private let selection: HistoryFlags
    private let db: VikClient
    private let index: UInt64
    /// The keys that have a lease or a time to live now.
    private var expiring: Set<VikBytes> = []

    init(_ selection: HistoryFlags, _ db: VikClient, at index: UInt64) async throws {
        self.selection = selection
        self.db = db
        self.index = index
        if selection.prefix == nil {
            if let entry = try await db.get(try selection.bytes()), entry.expires { expiring = [entry.key] }
        } else {
            let scan = db.scan(prefix: try selection.bytes()).keysOnly()
            for try await entry in scan.prefix(Self.maxScannedKeys) where entry.expires { expiring.insert(entry.key) }
        }
    }

    /// Stops once it has more than are listed.
    ///
    /// - Parameter written: the keys that `version` itself has written.
    func losses(since version: UInt64, written: [VikBytes] = []) async throws -> [LostValue] {
        let keys = try await suspects(since: version, first: written.filter(expiring.contains))
        var losses: [LostValue] = []
        for key in keys.prefix(Self.maxSuspects) where losses.count <= UndoOutput.maxPassedOver {
            if let loss = try await loss(of: key, since: version) { losses.append(loss) }
        }
        if keys.count > Self.maxSuspects, losses.isEmpty {
            StandardError.warn(
                "undo",
                "it is unknown whether \(keys.count - Self.maxSuspects) more keys with a lease or a time to live were "
                    + "permanent before; name one key or a longer prefix to find out")
        }
        return losses
    }

    /// The keys that were permanent at `version` and will now expire, each to be restored to that version.
    func expiringKeys(permanentAt version: UInt64) async throws -> [LostValue] {
        var found: [LostValue] = []
        for loss in try await losses(since: version) {
            guard case .expiring = loss.fate else { continue }
            var earlier = db.history(of: loss.key).until(.version(version)).keysOnly().pageSize(1).makeAsyncIterator()
            guard try await earlier.next()?.isPermanentValue == true else { continue }
            found.append(LostValue(key: loss.key, intactAt: version, fate: loss.fate))
        }
        return found
    }

    /// The likeliest come first.
    private func suspects(since version: UInt64, first: [VikBytes]) async throws -> [VikBytes] {
        var keys = first
        var changed: Set<VikBytes> = []
        let differences = try selection.differences(db, since: .version(version)).until(.version(index))
        for try await change in differences.keysOnly() {
            changed.insert(change.key)
            if change.before?.isPermanentValue == true { keys.append(change.key) }
        }
        // A comparison omits a key that was given a lifetime together with its old value.
        var unchanged: [VikBytes] = []
        var previousKey: VikBytes?
        let revisions = try selection.revisions(db, since: .version(version)).until(.version(index))
        for try await revision in revisions.keysOnly() {
            let isNewest = revision.key != previousKey
            previousKey = revision.key
            if revision.isPermanentValue, keys.last != revision.key { keys.append(revision.key) }
            if isNewest, revision.expires, !changed.contains(revision.key) { unchanged.append(revision.key) }
        }
        var seen: Set<VikBytes> = []
        return (keys + unchanged).filter { seen.insert($0).inserted }
    }

    private func loss(of key: VikBytes, since version: UInt64) async throws -> LostValue? {
        var revisions = db.history(of: key).until(.version(index)).keysOnly().pageSize(Self.revisionsPerPage)
            .makeAsyncIterator()
        guard let newest = try await revisions.next() else { return nil }
        let wasTouched = newest.isPermanentValue && expiring.contains(key)
        if wasTouched { return LostValue(key: key, intactAt: newest.version, fate: .expiring(newest.version)) }

        var successor = newest
        while successor.version > version, let revision = try await revisions.next() {
            guard revision.isPermanentValue else {
                successor = revision
                continue
            }
            guard try await involvesLifetime(successor) else {
                // A put that was merely repeated has been passed over too.
                let change = try await difference(of: key, from: successor.version - 1, to: successor.version)
                guard change == nil else { return nil }
                successor = revision
                continue
            }
            let intactAt = max(revision.version, version)
            if newest.expires { return LostValue(key: key, intactAt: intactAt, fate: .expiring(newest.version)) }
            let isRestored = try await difference(of: key, from: intactAt, to: index) == nil
            return isRestored
                ? nil : LostValue(key: key, intactAt: intactAt, fate: newest.value == nil ? .gone : .replaced)
        }
        return nil
    }

    /// Whether a change is a put with a lifetime, or the end of a key that a touch has given one.
    private func involvesLifetime(_ change: VikClient.Revision) async throws -> Bool {
        guard change.value == nil else { return change.expires }
        return try await difference(of: change.key, from: change.version - 1, to: change.version)?.before?.expires
            == true
    }

    private func difference(of key: VikBytes, from start: UInt64, to end: UInt64) async throws -> VikClient.Difference?
    {
        var differences = db.differences(of: key, since: .version(start)).until(.version(end)).keysOnly()
            .makeAsyncIterator()
        return try await differences.next()
    }
}

extension VikClient.Entry {
    fileprivate var expires: Bool { expiresIn != nil || lease != nil }
}
