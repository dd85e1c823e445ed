import NIOCore
import Synchronization
import VikWire

/// Copies a cluster's log and backups to an archive, by carrying out the steps of an ``ArchiveSchedule``.
///
/// Each ``Worker`` has a thread, which calls ``takeStep(of:)`` again and again.
package final class Archiver: Sendable {
    package enum Worker: CaseIterable, Sendable {
        case fetching, storing, upkeep
    }

    package enum Activity: Sendable {
        case fetching, listing, storing, reporting, backingUp, verifying, reviewing
    }

    package enum Event: Equatable, Sendable {
        case following(ClusterID)
        /// The log no longer continues the archive, which ends at this index.
        case gap(after: LogIndex)
        case filesMissing
        /// The archiver continues as if the file did not exist.
        case damaged(ArchiveError)
        case backedUp(ArchiveFile, keys: UInt64, bytes: UInt64)
        /// An archiver without `-keep` follows the archive's record, or has chosen this time because there was none.
        case keeping(Duration, isChosen: Bool)
        case cannotRecordRetention(ArchiveError)
        case deleted(files: Int)
        case cannotDelete(ArchiveError)
        /// It is tried again later.
        case failed(Activity, ArchiveError)
        case succeeded(Activity)
    }

    package typealias Clock = @Sendable () -> (steady: Duration, wall: UnixTime)

    private let source: any ArchiveSource
    private let storage: any ArchiveStorage
    private let inspector: ArchiveInspector
    private let options: ArchiveOptions
    private let clock: Clock
    private let notify: @Sendable (Event) -> Void
    private let schedule: Mutex<ArchiveSchedule>
    private let random: Mutex<SplitMix64>
    /// The cluster whose folder has had this archiver's `-keep` as its newest record. It is recorded only once, or two
    /// archivers with different flags would take turns for ever.
    private let recordedFor: Mutex<ClusterID?> = Mutex(nil)

    /// - Parameter seed: for file names. It must differ for every archiver.
    package init(
        from source: any ArchiveSource, to storage: any ArchiveStorage, options: ArchiveOptions, seed: UInt64,
        clock: @escaping Clock, notify: @escaping @Sendable (Event) -> Void
    ) {
        self.source = source
        self.storage = storage
        self.options = options
        self.clock = clock
        self.notify = notify
        inspector = ArchiveInspector(storage) { notify(.damaged($0)) }
        schedule = Mutex(ArchiveSchedule(options))
        random = Mutex(SplitMix64(seed: seed))
    }

    private var now: Duration { clock().steady }
    private var nonce: UInt32 { random.withLock { $0.next() } }

    package var restorable: LogIndex? { schedule.withLock { $0.restorable } }
    /// Whether all work after ``stop()`` is done. Only the thread that stores may ask, between two of its steps.
    package var hasStopped: Bool { schedule.withLock { $0.hasStopped(at: now) } }
    package var isComplete: Bool { schedule.withLock { $0.isComplete } }
    package func stop() { schedule.withLock { $0.stop() } }

    /// Takes one step, if any is due.
    ///
    /// - Returns: whether it did.
    /// - Throws: ``ArchiveError/diverged(_:_:)``, after which the archiver must stop.
    package func takeStep(of worker: Worker) throws(ArchiveError) -> Bool {
        let (step, generation) = schedule.withLock { schedule in
            let step =
                switch worker {
                case .fetching: schedule.nextFetchStep(at: now)
                case .storing: schedule.nextStoreStep(at: now)
                case .upkeep: schedule.nextUpkeepStep(at: now, time: clock().wall)
                }
            return (step, schedule.generation)
        }
        guard let step else { return false }
        do throws(ArchiveError) {
            try take(step, in: generation)
            notify(.succeeded(Self.activity(of: step)))
        } catch {
            if case .diverged = error { throw error }
            schedule.withLock { $0.failed(step, at: now) }
            notify(.failed(Self.activity(of: step), error))
        }
        return true
    }

    private static func activity(of step: ArchiveSchedule.Step) -> Activity {
        switch step {
        case .locate, .fetch: .fetching
        case .list: .listing
        case .store: .storing
        case .check, .withdraw: .reporting
        case .backUp: .backingUp
        case .verify: .verifying
        case .review, .expire: .reviewing
        }
    }

    /// Hands the result of a step to the schedule, unless that has started over since the step began.
    private func record<Failure>(in generation: Int, _ change: (inout ArchiveSchedule) throws(Failure) -> Void)
        throws(Failure)
    {
        try schedule.withLock { schedule throws(Failure) in
            if schedule.generation == generation { try change(&schedule) }
        }
    }

    /// Does the I/O of a step without holding the lock, and hands its result to the schedule.
    private func take(_ step: ArchiveSchedule.Step, in generation: Int) throws(ArchiveError) {
        switch step {
        case .locate:
            guard let head = try source.entries(after: nil)?.page else { throw .cluster("no node has a log yet") }
            record(in: generation) { $0.located(head) }
        case .list(let cluster): try list(cluster, in: generation)
        case .fetch(let index, let isLast):
            let result = try source.entries(after: index)
            try record(in: generation) { schedule throws(ArchiveError) in
                try schedule.fetched(result?.page, newest: result?.newest ?? 0, isLast: isLast, at: now)
            }
        case .store(let run):
            let stored = try store(run)
            record(in: generation) { $0.stored(stored) }
        case .check(let files, let report, let isRepeat):
            guard try inspector.areComplete(files) else { return startRepair(in: generation) }
            let mustSend = isRepeat ? try isWithdrawn(report) : true
            if mustSend { try source.send(report) }
            record(in: generation) { $0.checked(report, at: now) }
        case .withdraw(let cluster):
            try source.withdrawReports(of: cluster)
            schedule.withLock { $0.withdrew() }
        case .backUp(let cluster):
            let copy = try BackupCopy(of: cluster, from: source, to: storage, nonce: nonce) { clock().wall }
            schedule.withLock { $0.backedUp(copy.stored, time: copy.nodeTime, at: now) }
            notify(.backedUp(copy.stored.file, keys: copy.keyCount, bytes: copy.byteCount))
        case .verify(let backup):
            guard try inspector.isIntact(backup) else { return record(in: generation) { $0.lostFiles(at: now) } }
            record(in: generation) { $0.verified() }
        case .review(let cluster, let expected, let present):
            let summary = try inspector.summary(of: cluster)
            let newestState = summary.periods.last?.last.index ?? 0
            guard newestState >= expected else { return startRepair(in: generation) }
            try take(.expire(summary, present: present), in: generation)
        case .expire(var summary, let present):
            let retention: Duration = try retention(in: &summary)
            if let present { try deleteExpired(in: summary, keeping: retention, before: present) }
            record(in: generation) { $0.reviewed(at: now) }
        }
    }

    /// Whether the cluster has an older state on record than this report, which it was sent before.
    private func isWithdrawn(_ report: ArchiveReport) throws(ArchiveError) -> Bool {
        guard let recorded = try source.archivedIndex() else { return false }
        return recorded < report.index
    }

    private func list(_ cluster: ClusterID, in generation: Int) throws(ArchiveError) {
        var summary = try inspector.checkedSummary(of: cluster, against: source)
        // The first review of a new folder is an hour away, and another archiver may start before it. That review
        // reports any failure.
        _ = try? retention(in: &summary)
        var hasGap = false
        record(in: generation) { hasGap = $0.listed(summary, at: now, time: clock().wall) }
        notify(.following(cluster))
        if hasGap, let end = summary.periods.last?.last { notify(.gap(after: end.index)) }
    }

    private func store(_ run: EntryRun) throws(ArchiveError) -> NeededFile {
        var bytes = ByteBuffer()
        run.write(into: &bytes, compresses: true)
        let file = ArchiveFile(run, day: clock().wall, nonce: nonce)
        let size = bytes.readableBytes
        // The first call returns the whole file, and the second an empty buffer, which ends it.
        try storage.create(file.path) { exchange(&bytes, with: ByteBuffer()) }
        return NeededFile(file: file, size: size)
    }

    private func startRepair(in generation: Int) {
        record(in: generation) { $0.lostFiles(at: now) }
        notify(.filesMissing)
    }

    /// How far back states must stay restorable. Records that time, unless the archive has it.
    private func retention(in summary: inout ArchiveSummary) throws(ArchiveError) -> Duration {
        let cluster: ClusterID = summary.cluster
        let recorded: Duration? = summary.retentionRecord?.retention
        if let own = options.retention {
            let isRecorded: Bool = own == recorded || (recorded != nil && recordedFor.withLock { $0 == cluster })
            if isRecorded || store(own, in: &summary) { recordedFor.withLock { $0 = cluster } }
            return own
        }
        if let recorded {
            notify(.keeping(recorded, isChosen: false))
            return recorded
        }
        var others: [Duration] = []
        for other in try storage.clusters() where other != cluster {
            if let record = try storage.forEachFile(of: other, visit: { _, _ in }) { others.append(record.retention) }
        }
        let chosen: Duration = RetentionRecord.safeRetention(
            oldestBackup: summary.backups.compactMap(\.backupTime).min(), at: clock().wall, others: others)
        if store(chosen, in: &summary) { notify(.keeping(chosen, isChosen: true)) }
        return chosen
    }

    /// A failure does not end the review, whose deletions may make room for the record.
    ///
    /// - Returns: whether it has succeeded.
    private func store(_ retention: Duration, in summary: inout ArchiveSummary) -> Bool {
        let record = RetentionRecord(retention, of: summary.cluster, after: summary.retentionRecord, nonce: nonce)
        var bytes: ByteBuffer = record.contents
        do throws(ArchiveError) {
            try storage.create(record.path) { exchange(&bytes, with: ByteBuffer()) }
            summary.retentionRecord = record
            return true
        } catch {
            notify(.cannotRecordRetention(error))
            return false
        }
    }

    private func deleteExpired(in summary: ArchiveSummary, keeping retention: Duration, before present: UnixTime)
        throws(ArchiveError)
    {
        let oldest = UnixTime(seconds: present.seconds - min(retention.wholeSeconds, present.seconds))
        let expiry = try ArchiveExpiry(
            summary, retained: oldest...present, minBackups: options.minBackups(for: retention), inspector)
        do throws(ArchiveError) {
            let count = try expiry.deleteFiles(in: storage)
            if count > 0 { notify(.deleted(files: count)) }
        } catch {
            schedule.withLock { $0.deletionFailed(at: now) }
            notify(.cannotDelete(error))
        }
    }
}
