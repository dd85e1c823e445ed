import VikClientCommands
import VikPlatform
import VikStoreTools
import VikWire

/// The newest state of one cluster in an archive or a backup file. Its calls block.
final class ArchivedCopy {
    let path: String
    private(set) var facts: RecoveryFacts.Archive
    /// Beyond the state if files are missing.
    let highestIndex: LogIndex
    /// Of its last write, or of the backup.
    let time: UnixTime
    /// Nil for a file.
    private var archive: ArchiveReader?
    private var state: ReplayedState?

    private init(
        _ path: String, _ facts: RecoveryFacts.Archive, highestIndex: LogIndex, time: UnixTime, archive: ArchiveReader?
    ) {
        self.path = path
        self.facts = facts
        self.highestIndex = highestIndex
        self.time = time
        self.archive = archive
    }

    var isArchive: Bool { archive != nil }

    /// One for each cluster there; at least one.
    static func all(at path: String) throws(CommandFailure) -> [ArchivedCopy] {
        guard ArchiveLocation.isArchive(path) else { return [try ofFile(path)] }
        let location = try ArchiveLocation(path)
        let copies = try location.catalogs().compactMap { catalog -> ArchivedCopy? in
            guard let period = catalog.periods.last else {
                StandardError.warn("recover", "\(path) has no full backup of cluster \(catalog.cluster)")
                return nil
            }
            return ArchivedCopy(
                path, RecoveryFacts.Archive(cluster: catalog.cluster, last: period.last),
                highestIndex: catalog.lastIndex, time: period.lastTime,
                archive: location.reader(of: catalog, for: "recover"))
        }
        guard !copies.isEmpty else { throw CommandFailure("nothing can be restored from \(path)", status: 2) }
        return copies
    }

    private static func ofFile(_ path: String) throws(CommandFailure) -> ArchivedCopy {
        do throws(BackupError) {
            let reader = try BackupReader(file: path)
            let last = LogPlace(term: reader.offer.indexTerm, index: reader.offer.index)
            let facts = RecoveryFacts.Archive(cluster: reader.header.clusterID, last: last)
            return ArchivedCopy(path, facts, highestIndex: last.index, time: reader.header.time, archive: nil)
        } catch {
            throw CommandFailure("\(error)", status: 2)
        }
    }

    /// Notes whether its last entries that the store's log also reaches are the same there.
    func compare(with store: StoreRecovery) throws {
        guard let archive, facts.cluster == store.configuration.clusterID else { return }
        do {
            facts.hasOtherEntries = try archive.recentEntries(through: store.last.index).contains(where: store.differs)
        } catch let error as ArchiveError {
            throw unreadable(error)
        }
    }

    private func unreadable(_ error: any Error) -> CommandFailure {
        CommandFailure("\(path) cannot be read: \(error). To go on without a damaged file, move it away", status: 2)
    }

    /// Reads the whole state, which verifies it and shows its members.
    func read() throws(CommandFailure) {
        defer { StandardError.clearProgress() }
        do {
            state = try archive?.state(at: .index(facts.last.index))
            var backup = try backupReader()
            while try backup.next() != nil {}
            facts.configuration = backup.configuration
        } catch {
            throw unreadable(error)
        }
    }

    /// Call ``read()`` first.
    func backupReader() throws(BackupError) -> BackupReader {
        if let state { return try state.backupReader() }
        return try BackupReader(file: path)
    }
}
