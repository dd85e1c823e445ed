import NIOCore
import VikNode
import VikPlatform
import VikStorage
import VikWire

/// The store of a stopped member whose cluster has permanently lost its majority. It can continue as the only member of
/// a new cluster with the same data.
///
/// Used by one thread. Holds the store's locks until it is released.
package final class StoreRecovery {
    private let store: UnfinishedStore
    private let recovered: OpenedNode
    private let fileSystem: any FileSystem
    private let logOptions: LogOptions
    /// The newest configuration in the log, committed or not, other than a pending removal of this store's member.
    package let configuration: Configuration
    /// The member that this store belongs to.
    package let member: Member
    /// Whether an earlier recovery of this store was interrupted.
    package let isInterrupted: Bool
    /// The last records of the log and the manifest that were dropped when the store was opened.
    package private(set) var droppedRecords: [FileDamage] = []
    private let isRetired: Bool
    private let isQuarantined: Bool

    /// Opens the store as a node does when it starts, and changes nothing else.
    ///
    /// - Throws: ``StorageError``: `.locked` if the node is running, `.corrupt` and `.incompatible` as at node startup,
    ///   and `.incompatible` if the store was never a member of a cluster.
    package static func open(
        logDirectory: String, tableDirectory: String, fileSystem: any FileSystem,
        logOptions: LogOptions = LogOptions(), engineOptions: EngineOptions = EngineOptions()
    ) throws(StorageError) -> StoreRecovery {
        let store = try UnfinishedStore.existing(
            logDirectory: logDirectory, tableDirectory: tableDirectory, fileSystem: fileSystem)
        guard let recovery = try open(store, fileSystem, logOptions, engineOptions) else {
            throw .incompatible(path: logDirectory, reason: "its log is empty: there is nothing to recover")
        }
        return recovery
    }

    /// The same, but nil if the directories are missing or empty, or their log is.
    package static func openUnlessEmpty(logDirectory: String, tableDirectory: String, fileSystem: any FileSystem)
        throws(StorageError) -> StoreRecovery?
    {
        let directories = [logDirectory, tableDirectory]
        var files: [String] = []
        for directory in directories where try fileSystem.exists(directory) {
            files += try LockedStore.contents(of: directory, besides: directories, fileSystem)
        }
        guard !files.isEmpty else { return nil }
        let store = try UnfinishedStore.existing(
            logDirectory: logDirectory, tableDirectory: tableDirectory, fileSystem: fileSystem)
        return try open(store, fileSystem, LogOptions(), EngineOptions())
    }

    private static func open(
        _ store: UnfinishedStore, _ fileSystem: any FileSystem, _ logOptions: LogOptions, _ engineOptions: EngineOptions
    ) throws(StorageError) -> StoreRecovery? {
        var dropped: [FileDamage] = []
        let recovered = try OpenedNode.open(
            logDirectory: store.logDirectory, tableDirectory: store.tableDirectory, fileSystem: fileSystem,
            logOptions: logOptions, engineOptions: engineOptions, onDrop: { dropped.append($0) })
        var state: RestoredState = recovered.state
        // An interrupted recovery may have flushed entries that were never committed.
        if try store.isBegun() { state.hardState.commit = 0 }
        let beforeRemoval: IndexedConfiguration? = state.configurationBeforePendingRemoval(of: store.id)
        guard let configuration = (beforeRemoval ?? state.configurations.last)?.configuration else { return nil }
        guard let member = configuration.members.first(where: { $0.store == store.id }) else {
            throw .incompatible(
                path: store.logDirectory,
                reason: "this store does not belong to a current member, so any of the cluster's writes may be missing")
        }
        let recovery = try StoreRecovery(store, recovered, configuration, member, fileSystem, logOptions)
        recovery.droppedRecords = dropped
        return recovery
    }

    private init(
        _ store: UnfinishedStore, _ recovered: OpenedNode, _ configuration: Configuration, _ member: Member,
        _ fileSystem: any FileSystem, _ logOptions: LogOptions
    ) throws(StorageError) {
        isInterrupted = try store.isBegun()
        isRetired = try store.isRetired()
        isQuarantined = try store.quarantine.isActive()
        self.store = store
        self.recovered = recovered
        self.configuration = configuration
        self.member = member
        self.fileSystem = fileSystem
        self.logOptions = logOptions
    }

    package var logDirectory: String { store.logDirectory }
    package var tableDirectory: String { store.tableDirectory }
    /// The last entry, committed or not. The survivor with the highest value is the most up to date.
    package var last: LogPlace {
        let state = recovered.state
        return LogPlace(term: state.termRuns.last?.term ?? state.baseTerm, index: state.lastIndex)
    }
    /// The last entry that this store knows to be committed.
    package var committed: LogIndex { recovered.state.hardState.commit }

    package var facts: RecoveryFacts.Store {
        let state = recovered.state
        let base = LogPlace(term: state.baseTerm, index: state.baseIndex)
        let termStarts = [base] + state.termRuns.map { LogPlace(term: $0.term, index: $0.firstIndex) }
        return RecoveryFacts.Store(
            state.configurations, member: member.id, last: last, committed: committed, termStarts: termStarts,
            canStart: !isInterrupted && !isRetired, isQuarantined: isQuarantined)
    }

    /// Whether the log has another entry in place of one of these, which must be consecutive. After a rollback, even
    /// entries of the same term can differ.
    package func differs(from entries: [Entry]) throws(StorageError) -> Bool {
        var shared = entries.filter { $0.index > recovered.state.baseIndex && $0.index <= last.index }[...]
        while let first = shared.first, let end = shared.last {
            let own = try recovered.log.read(
                from: first.index, through: end.index, maxBytes: NodeOptions().maxApplyBytes)
            guard !own.isEmpty, shared.starts(with: own) else { return true }
            shared = shared.dropFirst(own.count)
        }
        return false
    }

    /// Makes this store the only member of a new cluster, with everything in its log, committed or not. Blocks until
    /// that is durable.
    ///
    /// If the recovery is interrupted, no node starts on the store, and it can be run again.
    ///
    /// - Parameters:
    ///   - time: the current time.
    ///   - floor: the new cluster's log starts above this index.
    ///   - predecessor: the cluster whose members are to retire; nil for an unrelated id.
    /// - Returns: the index that the new cluster's log follows.
    /// - Throws: ``StorageError`` if an entry cannot be read or applied, or a file cannot be written.
    package func forceNewCluster(
        at time: UnixTime, above floor: LogIndex = 0, succeeding predecessor: ClusterID? = nil,
        using generator: inout some RandomNumberGenerator
    ) throws(StorageError) -> LogIndex {
        guard let index = Succession.index(after: last.index, above: floor, at: time, using: &generator) else {
            throw .incompatible(path: logDirectory, reason: "its index is too high for a new cluster")
        }
        try checkAvailableSpace()
        try store.begin()
        try applyAll()
        var own = member
        own.role = .voter
        let clusterID = predecessor?.successor(using: &generator) ?? ClusterID(using: &generator)
        let configuration = Configuration(
            clusterID: clusterID, members: [own], level: configuration.level)
        let position = FlushedPosition(index: index, term: recovered.state.hardState.term)
        try Succession.begin(configuration, after: position, at: time, recovered.engine, recovered.log)
        try recovered.log.close()
        try store.finish()
        return index
    }

    /// Turns a pending removal of this member into a no-op. The tables keep only one configuration, and a recovery that
    /// is run again after an interruption needs the one that has this member.
    private func withoutOwnRemoval(_ entry: Entry) -> Entry {
        guard let newest = recovered.state.configurations.last, entry.index == newest.index,
            newest.configuration.member(member.id) == nil
        else { return entry }
        return Entry(index: entry.index, term: entry.term, kind: .noOp)
    }

    /// Applies the whole log and flushes the result.
    private func applyAll() throws(StorageError) {
        let engine = recovered.engine
        let log = recovered.log
        while engine.appliedIndex < last.index {
            let entries = try log.read(
                from: engine.appliedIndex + 1, through: last.index, maxBytes: NodeOptions().maxApplyBytes)
            guard !entries.isEmpty else {
                throw .incompatible(path: logDirectory, reason: "its log lacks entry \(engine.appliedIndex + 1)")
            }
            _ = try engine.apply(entries.map(withoutOwnRemoval))
            // Run background jobs as a node would, so that memtables do not pile up.
            while engine.pressure != .none, let job = engine.takeBackgroundJob(reclaims: false) {
                // A merge that does not fit can wait.
                guard try job.runIfThereIsRoom() else { break }
            }
        }
        engine.requestFlush()
        while engine.flushed.index < engine.appliedIndex, let job = engine.takeBackgroundJob() {
            _ = try job.runIfThereIsRoom()
        }
    }

    /// Once recovery has begun, no node can start on the store until it finishes. So check first that there is space
    /// for the next log segment and for the entries that are not in the tables yet.
    private func checkAvailableSpace() throws(StorageError) {
        let state = recovered.state
        let entries = UInt64(max(1, state.lastIndex - state.baseIndex))
        let missing = UInt64(state.lastIndex.entries(after: recovered.engine.flushed.index))
        let averageEntryBytes = recovered.log.bytesOnDisk / entries
        try require(bytes: UInt64(logOptions.segmentBytes), in: logDirectory)
        try require(bytes: averageEntryBytes * min(missing, entries), in: tableDirectory)
    }

    private func require(bytes: UInt64, in directory: String) throws(StorageError) {
        guard try fileSystem.availableBytes(directory) >= bytes else { throw .full(path: directory) }
    }
}
