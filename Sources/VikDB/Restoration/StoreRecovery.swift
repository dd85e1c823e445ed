import NIOCore
import VikWire

/// The store of a stopped member whose cluster has permanently lost its majority. It can continue as the only member of
/// a new cluster with the same data.
///
/// Used by one thread. Holds the store's locks until it is released.
package final class StoreRecovery {
    private let store: UnfinishedStore
    private let recovered: RecoveredNode
    private let fileSystem: any FileSystem
    private let logOptions: LogOptions
    /// The newest configuration in the log, committed or not.
    package let configuration: Configuration
    /// The member that this store belongs to.
    package let member: Member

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
        let recovered = try RecoveredNode.open(
            logDirectory: logDirectory, tableDirectory: tableDirectory, fileSystem: fileSystem,
            logOptions: logOptions, engineOptions: engineOptions)
        guard let configuration = recovered.state.configurations.last?.configuration else {
            throw .incompatible(path: logDirectory, reason: "its log is empty: there is nothing to recover")
        }
        guard let member = configuration.members.first(where: { $0.store == store.id }) else {
            throw .incompatible(
                path: logDirectory,
                reason: "this store does not belong to a current member, so any of the cluster's writes may be missing")
        }
        return StoreRecovery(store, recovered, configuration, member, fileSystem, logOptions)
    }

    private init(
        _ store: UnfinishedStore, _ recovered: RecoveredNode, _ configuration: Configuration, _ member: Member,
        _ fileSystem: any FileSystem, _ logOptions: LogOptions
    ) {
        self.store = store
        self.recovered = recovered
        self.configuration = configuration
        self.member = member
        self.fileSystem = fileSystem
        self.logOptions = logOptions
    }

    /// Whether an earlier recovery of this store was interrupted.
    package var isInterrupted: Bool { store.isBegun }
    package var logDirectory: String { store.logDirectory }
    package var tableDirectory: String { store.tableDirectory }
    /// The last entry, committed or not. The survivor with the highest value is the most up to date.
    package var last: LogPlace {
        let state = recovered.state
        return LogPlace(term: state.termRuns.last?.term ?? state.baseTerm, index: state.lastIndex)
    }
    /// The last entry that this store knows to be committed.
    package var committed: LogIndex { recovered.state.hardState.commit }

    /// Makes this store the only member of a new cluster, with everything in its log, committed or not. Blocks until
    /// that is durable.
    ///
    /// If the recovery is interrupted, nodes refuse to start on the store, and it can be run again.
    ///
    /// - Parameters:
    ///   - seconds: the current Unix time.
    ///   - floor: the new cluster's log starts above this index.
    /// - Returns: the index that the new cluster's log follows.
    /// - Throws: ``StorageError`` if an entry cannot be read or applied, or a file cannot be written.
    package func forceNewCluster(
        at time: UnixTime, above floor: LogIndex = 0, using generator: inout some RandomNumberGenerator
    ) throws(StorageError) -> LogIndex {
        guard let index = Succession.index(after: last.index, above: floor, at: time, using: &generator) else {
            throw .incompatible(path: logDirectory, reason: "its index is too high for a new cluster")
        }
        try checkRoom()
        try store.begin()
        try applyAll()
        var own = member
        own.role = .voter
        let configuration = Configuration(
            clusterID: ClusterID(using: &generator), members: [own], level: configuration.level)
        let position = FlushedPosition(index: index, term: recovered.state.hardState.term)
        try Succession.begin(configuration, after: position, recovered.engine, recovered.log)
        try recovered.log.close()
        try store.finish()
        return index
    }

    /// Applies the whole log and flushes the result.
    private func applyAll() throws(StorageError) {
        let (engine, log) = (recovered.engine, recovered.log)
        while engine.appliedIndex < last.index {
            let entries = try log.read(
                from: engine.appliedIndex + 1, through: last.index, maxBytes: NodeOptions().maxApplyBytes)
            guard !entries.isEmpty else {
                throw .incompatible(path: logDirectory, reason: "its log lacks entry \(engine.appliedIndex + 1)")
            }
            _ = try engine.apply(entries)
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

    /// Once recovery has begun, no node can start on the store until it finishes. So check first that there is room for
    /// the next log segment and for the entries that are not in the tables yet.
    private func checkRoom() throws(StorageError) {
        let state = recovered.state
        let entries = UInt64(max(1, state.lastIndex - state.baseIndex))
        let missing = UInt64(state.lastIndex.entries(after: recovered.engine.flushed.index))
        let tableBytes = recovered.log.bytesOnDisk / entries * min(missing, entries)
        for (directory, needed) in [(logDirectory, UInt64(logOptions.segmentBytes)), (tableDirectory, tableBytes)] {
            guard try fileSystem.availableBytes(directory) >= needed else { throw .full(path: directory) }
        }
    }
}

/// How a new cluster takes over an old cluster's data: it has the same keys, a new cluster id, and a log that starts
/// far beyond anything the old cluster wrote. As a result, no version, entity tag or entry index is ever reused
/// ([reasons](../../../docs/decisions/0018-a-new-cluster-from-old-data.md)).
package enum Succession {
    /// 2026-01-01, in seconds since 1970.
    private static let epoch: UInt64 = 1_767_225_600
    /// Indexes allotted per second since the epoch. This exceeds the rate at which a cluster writes entries, even over
    /// years.
    private static let indexesPerSecond: UInt64 = 1 << 17
    /// The maximum random offset, four seconds' worth. Clusters created at the same time start at different indexes,
    /// while clusters created at different times stay in order.
    private static let spread = UInt64(WireLimits.minRestoreLeap)
    /// The minimum jump if the clock is wrong, and the maximum random amount added to that jump.
    private static let minLeap: UInt64 = 1 << 32
    /// Indexes kept free for later successions, even if the clock is decades ahead.
    private static let reserve: UInt64 = 1 << 44
    /// The highest floor that an operator may request for new versions.
    package static let maxFloor = LogIndex(rawValue: MemberID.indexLimit - reserve)

    /// The index that a new cluster's log follows.
    ///
    /// The clock determines only how far to jump. It keeps all clusters with a common history in order, whichever of
    /// them the data comes from.
    ///
    /// - Parameters:
    ///   - last: the old cluster's last known index.
    ///   - floor: the result is above this index regardless of the clock. At most ``maxFloor``.
    ///   - time: the current time.
    /// - Returns: nil if there is no index left, which takes thousands of successions.
    package static func index(
        after last: LogIndex, above floor: LogIndex = 0, at time: UnixTime,
        using generator: inout some RandomNumberGenerator
    ) -> LogIndex? {
        let last = last.rawValue
        let (timed, isTooLate) = (max(time.seconds, epoch) - epoch).multipliedReportingOverflow(by: indexesPerSecond)
        // A clock within hours of the epoch was never set. No cluster writes fast enough to overtake the time-based
        // index, but a newly created one may be ahead because of its random offset.
        let isClockRight =
            !isTooLate && (minLeap..<MemberID.indexLimit - reserve).contains(timed) && last < timed + 2 * spread
        let start =
            isClockRight ? max(timed, last + spread) : last + minLeap + .random(in: 0..<minLeap, using: &generator)
        let index = max(start, floor.rawValue) + .random(in: 1...spread, using: &generator)
        return index < MemberID.indexLimit ? LogIndex(rawValue: index) : nil
    }

    /// Hands a store to the cluster of `configuration`. Everything in the log must be applied and flushed.
    ///
    /// After a crash the store is either unchanged, or the next recovery resets its log.
    static func begin(
        _ configuration: Configuration, after position: FlushedPosition, _ engine: Engine, _ log: LogStore
    ) throws(StorageError) {
        try engine.beginAnew(after: position, configuration: configuration.encoded())
        try log.reset(toFollow: position.index, term: position.term)
    }
}
