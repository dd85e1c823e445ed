import NIOCore
import Synchronization
import VikWire

/// The cluster as an archiver sees it. Calls block, and try each node.
package protocol ArchiveSource: Sendable {
    /// Reads the log linearizably, as ``/VikWire/Query/log(after:)`` does.
    ///
    /// - Returns: the page, and the node's last entry; nil if no node has those entries any more.
    func entries(after index: LogIndex?) throws(ArchiveError) -> (page: EntryRun, newest: LogIndex)?
    /// Begins a backup of the current state.
    func backup() throws(ArchiveError) -> ArchiveStorage.Bytes
    func report(_ cluster: ClusterID, archivedThrough index: LogIndex) throws(ArchiveError)
}

/// Copies a cluster's log and backups to an archive, by carrying out the steps of an ``ArchiveSchedule``.
///
/// One thread calls ``followLog()`` and another ``keepUp()``, each again and again.
package final class Archiver: Sendable {
    package enum Activity: Sendable {
        case fetching, listing, storing, reporting, backingUp, reviewing
    }

    package enum Event: Equatable, Sendable {
        case following(ClusterID)
        /// The log no longer continues the archive, which ends at this index.
        case gap(after: LogIndex)
        case filesMissing
        /// The archiver continues as if the file did not exist.
        case damaged(ArchiveError)
        case backedUp(ArchiveFile, keys: UInt64, bytes: UInt64)
        case deleted(files: Int)
        /// It is tried again later.
        case failed(Activity, ArchiveError)
        case succeeded(Activity)
    }

    package typealias Clock = @Sendable () -> (steady: Duration, wall: UnixTime)

    private let source: any ArchiveSource
    private let storage: any ArchiveStorage
    private let minBackups: Int
    private let clock: Clock
    private let notify: @Sendable (Event) -> Void
    private let schedule: Mutex<ArchiveSchedule>
    private let random: Mutex<SplitMix64>

    /// - Parameter seed: for file names. It must differ for every archiver.
    package init(
        from source: any ArchiveSource, to storage: any ArchiveStorage, options: ArchiveOptions, seed: UInt64,
        clock: @escaping Clock, notify: @escaping @Sendable (Event) -> Void
    ) {
        (self.source, self.storage, self.clock, self.notify) = (source, storage, clock, notify)
        minBackups = options.minBackups
        schedule = Mutex(ArchiveSchedule(options))
        random = Mutex(SplitMix64(seed: seed))
    }

    private var now: Duration { clock().steady }
    private var nonce: UInt32 { random.withLock { $0.next() } }

    package var restorable: LogIndex? { schedule.withLock { $0.restorable } }
    package var hasStopped: Bool { schedule.withLock { $0.hasStopped(at: now) } }
    package var isComplete: Bool { schedule.withLock { $0.isComplete } }
    package func stop() { schedule.withLock { $0.stop() } }

    // MARK: The log

    /// Takes one step, if any is due.
    ///
    /// - Returns: whether it did.
    /// - Throws: ``ArchiveError/diverged(_:_:)``, after which the archiver must stop.
    package func followLog() throws(ArchiveError) -> Bool {
        guard let step = schedule.withLock({ $0.nextLogStep(at: now) }) else { return false }
        let activity: Activity =
            switch step {
            case .locate, .fetch: .fetching
            case .list: .listing
            case .store: .storing
            case .report: .reporting
            }
        do throws(ArchiveError) {
            try take(step)
            notify(.succeeded(activity))
        } catch {
            if case .diverged = error { throw error }
            schedule.withLock { $0.failed(step, at: now) }
            notify(.failed(activity, error))
        }
        return true
    }

    private func take(_ step: ArchiveSchedule.LogStep) throws(ArchiveError) {
        switch step {
        case .locate:
            guard let head = try source.entries(after: nil)?.page else { throw .cluster("no node has a log yet") }
            schedule.withLock { $0.located(head) }
        case .list(let cluster):
            let catalog = try checkedCatalog(of: cluster)
            let hasGap = schedule.withLock { $0.listed(catalog, at: now, time: clock().wall) }
            notify(.following(cluster))
            if hasGap, let end = catalog.periods.last?.last { notify(.gap(after: end.index)) }
        case .fetch(let index, let isLast):
            let result = try source.entries(after: index)
            try schedule.withLock { schedule throws(ArchiveError) in
                try schedule.fetched(result?.page, newest: result?.newest ?? 0, isLast: isLast, at: now)
            }
        case .store(let run):
            var (bytes, start) = (ByteBuffer(), now)
            run.write(into: &bytes, compresses: true)
            try storage.create(ArchiveFile(run, nonce: nonce).path) { exchange(&bytes, with: ByteBuffer()) }
            schedule.withLock { $0.stored(since: start) }
        case .report(let cluster, let index):
            try source.report(cluster, archivedThrough: index)
            schedule.withLock { $0.reported(index) }
        }
    }

    /// Lists the files, and checks the newest ones, on which everything that follows will rest.
    private func checkedCatalog(of cluster: ClusterID) throws(ArchiveError) -> ArchiveCatalog {
        var catalog = try storage.catalog(of: cluster)
        while let period = catalog.periods.last, let backup = period.backups.last {
            do throws(ArchiveError) {
                // Only its header, since it may be large.
                try storage.withBackup(in: backup) { _ in }
                if let file = period.runs.last { try compareWithLog(try storage.run(in: file)) }
                break
            } catch {
                guard let file = error.file else { throw error }
                notify(.damaged(error))
                catalog.remove(file)
            }
        }
        return catalog
    }

    /// - Throws: ``ArchiveError/diverged(_:_:)`` if the cluster has other entries in their place.
    private func compareWithLog(_ run: EntryRun) throws(ArchiveError) {
        var (archived, position) = (run.entries.makeIterator(), run.previous.index)
        while position < run.last.index, let page = try source.entries(after: position)?.page,
            page.clusterID == run.clusterID
        {
            guard !page.isEmpty else { throw .diverged(run.clusterID, run.last.index) }
            for entry in page.entries where entry.index <= run.last.index {
                guard entry == archived.next() else { throw .diverged(run.clusterID, entry.index) }
            }
            position = page.last.index
        }
    }

    // MARK: Upkeep

    /// Takes one step, if any is due.
    ///
    /// - Returns: whether it did.
    package func keepUp() -> Bool {
        guard let step = schedule.withLock({ $0.nextUpkeepStep(at: now, time: clock().wall) }) else { return false }
        let activity: Activity = if case .backUp = step { .backingUp } else { .reviewing }
        do throws(ArchiveError) {
            switch step {
            case .backUp(let cluster): try backUp(cluster)
            case .review(let cluster, let expected, let cutoff): try review(cluster, expecting: expected, cutoff)
            }
            notify(.succeeded(activity))
        } catch {
            schedule.withLock { $0.failed(step, at: now) }
            notify(.failed(activity, error))
        }
        return true
    }

    /// Verifies the backup on its way to the archive, which names it only after its last byte.
    private func backUp(_ cluster: ClusterID) throws(ArchiveError) {
        let next = try source.backup()
        var (received, sourceError) = (ByteBuffer(), ArchiveError?.none)
        func failure(_ error: BackupError) -> ArchiveError { sourceError ?? .cluster("\(error)") }
        var reader: BackupReader
        do throws(BackupError) {
            reader = try BackupReader {
                do throws(ArchiveError) {
                    let piece = try next()
                    received.writeImmutableBuffer(piece)
                    return piece
                } catch {
                    sourceError = error
                    return ByteBuffer()
                }
            }
        } catch {
            throw failure(error)
        }
        guard reader.header.clusterID == cluster else { throw .cluster("the endpoints belong to different clusters") }
        let times = (node: reader.header.time, own: clock().wall)
        let file = ArchiveFile(
            backupOf: cluster, at: LogPlace(term: reader.offer.indexTerm, index: reader.offer.index),
            time: min(max(times.node, times.own), .latest), nonce: nonce)
        try storage.create(file.path) { () throws(ArchiveError) in
            do throws(BackupError) {
                while received.readableBytes < Self.pieceBytes, try reader.next() != nil {}
            } catch {
                throw failure(error)
            }
            return exchange(&received, with: ByteBuffer())
        }
        schedule.withLock { $0.backedUp(file, time: times.node, at: now) }
        notify(.backedUp(file, keys: reader.keyCount, bytes: reader.bytesRead))
    }

    private static let pieceBytes: Int = 1 << 20

    private func review(_ cluster: ClusterID, expecting index: LogIndex, _ cutoff: UnixTime?) throws(ArchiveError) {
        let catalog = try storage.catalog(of: cluster)
        let isIntact = catalog.periods.last?.last.index ?? 0 >= index
        if !isIntact {
            notify(.filesMissing)
        } else if let cutoff {
            let paths = try expiredPaths(in: catalog, before: cutoff) + catalog.abandonedPaths
            if !paths.isEmpty {
                try storage.remove(paths)
                notify(.deleted(files: paths.count))
            }
        }
        schedule.withLock { $0.reviewed(cluster, isIntact: isIntact, at: now) }
    }

    /// The files that no state since `cutoff` needs. The backup that replaces them is read back first, because its name
    /// proves nothing about its bytes (invariant 50).
    private func expiredPaths(in catalog: ArchiveCatalog, before cutoff: UnixTime) throws(ArchiveError) -> [String] {
        var usable = catalog
        while let backup = usable.oldestNeededBackup(since: cutoff, keeping: minBackups) {
            let paths = catalog.paths(replacedBy: backup)
            guard !paths.isEmpty else { break }
            do throws(ArchiveError) {
                try storage.verifyBackup(in: backup)
                return paths
            } catch {
                guard case .damaged = error else { throw error }
                notify(.damaged(error))
                usable.remove(backup)
            }
        }
        return []
    }
}
