import VikPlatform
import VikWire

/// Decides what an archiver fetches, stores, reports and deletes next. It does no I/O; times are on any steady clock.
///
/// Three kinds of work run side by side, each one step at a time: fetching the log, storing it, and upkeep. So neither
/// an upload nor a full backup, which may take hours, lets the log get away.
///
///     locating → listing → following
///         ↑__________________|    the log no longer continues the archive, or the archive has lost files
///
/// A step may still be running when the schedule starts over. Its result must then be dropped; see ``generation``.
struct ArchiveSchedule {
    enum Step {
        /// Find out which cluster is there, and where its log ends.
        case locate
        /// List that cluster's files, to find where to continue.
        case list(ClusterID)
        /// - isLast: whether it began after the archiver was asked to stop.
        case fetch(after: LogIndex, isLast: Bool)
        case store(EntryRun)
        /// Look up the files, and send the report if they are there.
        ///
        /// - isRepeat: it is then sent only if another archiver has withdrawn the reports.
        case check([NeededFile], then: ArchiveReport, isRepeat: Bool)
        /// Tell the cluster that earlier reports no longer hold.
        case withdraw(ClusterID)
        case backUp(ClusterID)
        /// Read a whole backup that was found in the listing.
        case verify(ArchiveFile)
        /// List the files, check that they reach `expected`, and delete what has expired by `present`.
        case review(ClusterID, expected: LogIndex, present: UnixTime?)
        /// The first review, for which the files have just been listed.
        case expire(ArchiveSummary, present: UnixTime?)
    }

    private enum Phase {
        case locating
        case listing(ClusterID, head: LogPlace)
        case following(ArchiveStream, Agenda)
    }

    private enum Shutdown: Equatable {
        case notRequested
        /// The log is fetched to its end once more.
        case draining
        /// Nothing more is fetched.
        case drained(hasLastWrites: Bool)
    }

    /// When the steps for one stream are due.
    private struct Agenda {
        var store: Duration = .zero
        var report: Duration = .zero
        var check: Duration = .zero
        var backup: Duration = .zero
        var review: Duration = .zero
        /// Nil if this archiver has verified or written the newest backup.
        var verification: Duration?
        /// When the cluster learns that the archive was found empty, unless it has a backup by then.
        var withdrawal: Duration?
        /// The listing with which the stream began, until the first review.
        var listing: ArchiveSummary?
        var lastReport: ArchiveReport?
        /// How often in a row every node has denied having the next entries.
        var denials: Int = 0
    }

    private struct Pauses {
        var fetching: ExponentialBackoff = Pauses.backoff(upTo: .seconds(2))
        var storing: ExponentialBackoff = Pauses.backoff(upTo: .seconds(30))
        var reporting: ExponentialBackoff = Pauses.backoff(upTo: .seconds(30))
        var backingUp: ExponentialBackoff = Pauses.backoff(upTo: .seconds(120))
        /// Storage that loses whatever it is given must not get one full backup after another.
        var repairing: ExponentialBackoff = Pauses.backoff(upTo: .seconds(60))

        private static func backoff(upTo longest: Duration) -> ExponentialBackoff {
            ExponentialBackoff(first: .milliseconds(250), longest: longest)
        }
    }

    /// A node that has the entries may just be busy, so the others must deny them this often before there is a gap.
    private static let maxDenials: Int = 4
    /// An empty archive may have been lost while no archiver ran. But it may also be a new one beside a healthy one,
    /// whose reports should not be withdrawn for a moment's sake.
    private static let firstBackupGrace: Duration = .seconds(5)
    private static let maxClockSkew: Duration = .seconds(60)
    /// A loss of files that comes this long after the previous one is repaired without delay.
    private static let unrelatedLossInterval: Duration = .seconds(600)

    private let options: ArchiveOptions
    private var phase: Phase = .locating
    private var shutdown: Shutdown = .notRequested
    private var pauses = Pauses()
    /// Grows whenever the schedule starts over.
    private(set) var generation: Int = 0
    /// No node has the entry after this one any more.
    private var discarded: (cluster: ClusterID, index: LogIndex)?
    /// The cluster that may believe in a state that the archive has lost.
    private var misinformed: ClusterID?
    private var fetchDue: Duration = .zero
    private var deletionDue: Duration = .zero

    init(_ options: ArchiveOptions) {
        self.options = options
    }

    private var stream: ArchiveStream? { if case .following(let stream, _) = phase { stream } else { nil } }
    private var isDrained: Bool { if case .drained = shutdown { true } else { false } }
    private var pollInterval: Duration { min(options.interval / 4, .seconds(1)) }

    /// The newest state that the archive is known to restore.
    var restorable: LogIndex? {
        guard let index = stream?.restorable, index > 0 else { return nil }
        return index
    }

    /// After a stop: whether the archive can restore every write that came before it.
    var isComplete: Bool { shutdown == .drained(hasLastWrites: true) && stream?.hasBase == true }

    /// Changes the stream, if there is one, and checks its invariants.
    private mutating func updateStream<Failure>(_ change: (inout ArchiveStream, inout Agenda) throws(Failure) -> Void)
        throws(Failure)
    {
        guard case .following(var stream, var agenda) = phase else { return }
        // A second reference would make each page copy the whole buffer.
        phase = .locating
        defer { phase = .following(stream, agenda) }
        try change(&stream, &agenda)
        stream.checkInvariants()
        if let report = agenda.lastReport {
            precondition(report.index <= stream.restorable, "only a restorable state is reported")
        }
    }

    private mutating func startOver() {
        phase = .locating
        generation += 1
    }

    // MARK: Fetching

    /// The next step for the thread that fetches; nil if there is nothing to do now.
    func nextFetchStep(at now: Duration) -> Step? {
        guard let stream, stream.link != .ended, mayFetch(at: now) else { return nil }
        // A full buffer must be sealed first, which bounds the archiver's memory.
        guard stream.buffer.byteCount < options.maxRunBytes else { return nil }
        return .fetch(after: stream.buffer.last.index, isLast: shutdown == .draining)
    }

    private func mayFetch(at now: Duration) -> Bool {
        !isDrained && now >= fetchDue && pauses.fetching.allowsAttempt(at: now)
    }

    /// - Parameters:
    ///   - page: nil if no node has those entries any more.
    ///   - newest: the last entry that the node had.
    /// - Throws: ``ArchiveError/diverged(_:_:)``, after which the archiver must stop.
    mutating func fetched(_ page: EntryRun?, newest: LogIndex, isLast: Bool, at now: Duration) throws(ArchiveError) {
        guard let page else { return denied(at: now) }
        pauses.fetching.reset()
        guard page.clusterID == stream?.cluster else {
            // Another cluster now runs at the endpoints, as after a restore.
            fetchDue = now + pollInterval
            return updateStream { stream, _ in stream.end() }
        }
        try updateStream { stream, agenda throws(ArchiveError) in
            agenda.denials = 0
            try stream.append(page)
        }
        // While the archiver is behind, the next fetch is due at once.
        guard page.last.index >= newest else { return }
        if isLast { shutdown = .drained(hasLastWrites: true) }
        if shutdown == .notRequested { fetchDue = now + pollInterval }
    }

    /// Handles a fetch of entries that no node claims to have. After ``maxDenials`` in a row, the stream ends.
    private mutating func denied(at now: Duration) {
        updateStream { stream, agenda in
            agenda.denials += 1
            if agenda.denials >= Self.maxDenials { stream.end() }
        }
        guard let stream, stream.link == .ended else { return pauses.fetching.fail(at: now) }
        discarded = (stream.cluster, stream.buffer.last.index)
        pauses.fetching.reset()
    }

    // MARK: Storing

    /// The next step for the thread that stores; nil if there is nothing to do now.
    mutating func nextStoreStep(at now: Duration) -> Step? {
        endGraceForFirstBackup(at: now)
        if let misinformed, pauses.reporting.allowsAttempt(at: now) { return .withdraw(misinformed) }
        let isStreamFinished = if let stream { stream.link == .ended && !stream.hasUnstoredWrites } else { false }
        if isStreamFinished, !isDrained { startOver() }
        switch phase {
        case .locating:
            guard mayFetch(at: now), pauses.repairing.allowsAttempt(at: now) else { return nil }
            return .locate
        case .listing(let cluster, _):
            guard pauses.storing.allowsAttempt(at: now) else { return nil }
            return .list(cluster)
        case .following:
            if let check = nextCheck(at: now) { return check }
            sealBufferIfDue(at: now)
            return nextRun(at: now)
        }
    }

    /// If an archive that was found empty still restores nothing after ``firstBackupGrace``, the cluster must be told
    /// that earlier reports no longer hold.
    private mutating func endGraceForFirstBackup(at now: Duration) {
        guard case .following(let stream, let agenda) = phase, let due = agenda.withdrawal, now >= due else { return }
        if stream.restorable == 0 { misinformed = stream.cluster }
        updateStream { _, agenda in agenda.withdrawal = nil }
    }

    /// The step that checks the newest files and reports them, if it is due.
    private func nextCheck(at now: Duration) -> Step? {
        guard case .following(let stream, let agenda) = phase, stream.link == .confirmed else { return nil }
        guard pauses.reporting.allowsAttempt(at: now) else { return nil }
        guard let report = stream.report(backupInterval: options.backupInterval) else { return nil }
        let isRepeat = report == agenda.lastReport
        if isRepeat {
            guard now >= agenda.check else { return nil }
        } else {
            // The last report before a stop does not wait.
            guard now >= agenda.report || isDrained else { return nil }
        }
        return .check(stream.filesToCheck, then: report, isRepeat: isRepeat)
    }

    /// Seals the buffer if it is full, if its writes have waited long enough, or if it leads to a backup.
    private mutating func sealBufferIfDue(at now: Duration) {
        updateStream { [options, shutdown] stream, agenda in
            guard stream.sealed == nil else { return }
            let isFull = stream.buffer.byteCount >= options.maxRunBytes
            // A stop does not wait for the last fetch, which may outlast the process if the cluster is down.
            let isUrgent = stream.link == .ended || shutdown != .notRequested
            let areWritesDue = stream.hasBufferedWrites && (now >= agenda.store || isUrgent)
            guard isFull || areWritesDue || stream.bufferLeadsToBackup else { return }
            stream.seal()
            agenda.store = now + options.interval
        }
    }

    /// The step that stores the sealed run, if there is one.
    private func nextRun(at now: Duration) -> Step? {
        guard let stream, let run = stream.sealed, pauses.storing.allowsAttempt(at: now) else { return nil }
        return .store(run)
    }

    /// Handles the result of ``Step/locate``: a page that ends where the cluster's log does.
    mutating func located(_ head: EntryRun) {
        phase = .listing(head.clusterID, head: head.last)
        if misinformed != head.clusterID { misinformed = nil }
        pauses.fetching.reset()
    }

    /// Handles the result of ``Step/list(_:)``, and begins to follow the log.
    ///
    /// - Returns: whether there will be a gap, because the log cannot be followed from where the archive ends.
    mutating func listed(_ summary: ArchiveSummary, at now: Duration, time: UnixTime) -> Bool {
        guard case .listing(let cluster, let head) = phase else { return false }
        pauses.storing.reset()
        let periods = summary.periods
        // A period that ends at or before this index cannot be continued.
        var discardedThrough: LogIndex = 0
        if let discarded, discarded.cluster == cluster { discardedThrough = discarded.index }
        // The older period comes first: the log may still close the gap, as after a crash just behind a backup.
        let continued = periods.suffix(2).first { $0.last.index > discardedThrough }
        var agenda = Agenda()
        if let taken = summary.backups.last?.backupTime {
            let age = time.duration(since: taken)
            // The age of a backup from the future is unknown, so each restart would put off the next one.
            let isFromFuture = taken > time.adding(Self.maxClockSkew)
            agenda.backup = isFromFuture ? now : now + options.backupInterval - age
            agenda.verification = now
            agenda.listing = summary
        } else {
            agenda.review = now + options.reviewInterval
            agenda.withdrawal = now + Self.firstBackupGrace
        }
        phase = .following(ArchiveStream(summary, continuing: continued, head: head), agenda)
        return continued == nil && !periods.isEmpty
    }

    mutating func stored(_ run: NeededFile) {
        updateStream { stream, _ in stream.noteStored(run) }
        pauses.storing.reset()
    }

    mutating func checked(_ report: ArchiveReport, at now: Duration) {
        updateStream { [options, pollInterval] stream, agenda in
            stream.noteChecked()
            agenda.lastReport = report
            // Under load there are many files in a second, and checking after each would halve their rate.
            agenda.report = now + pollInterval
            agenda.check = now + options.checkInterval
        }
        pauses.reporting.reset()
    }

    /// The archive lacks a file that the newest state needs. The next listing shows what is left: if the log reaches
    /// back that far, the entries are fetched again, and otherwise a full backup is taken.
    mutating func lostFiles(at now: Duration) {
        if let stream { misinformed = stream.cluster }
        let isUnrelatedLoss = now > pauses.repairing.until + Self.unrelatedLossInterval
        if isUnrelatedLoss { pauses.repairing.reset() }
        pauses.repairing.fail(at: now)
        startOver()
    }

    mutating func withdrew() {
        misinformed = nil
        pauses.reporting.reset()
    }

    // MARK: Upkeep

    /// The next step for the thread that does the upkeep; nil if there is nothing to do now.
    func nextUpkeepStep(at now: Duration, time: UnixTime) -> Step? {
        guard shutdown == .notRequested else { return nil }
        guard case .following(let stream, let agenda) = phase, stream.link == .confirmed else { return nil }
        // A review comes first, because deleting may free the space that a backup needs.
        if now >= agenda.review {
            // Nothing is deleted if this stays nil.
            var present: UnixTime?
            // The earlier of the two clocks counts, because one that is ahead must not empty the archive.
            if now >= deletionDue, let clusterTime = stream.clusterTime { present = min(clusterTime, time) }
            if let listing = agenda.listing { return .expire(listing, present: present) }
            return .review(stream.cluster, expected: stream.hasBase ? stream.restorable : 0, present: present)
        }
        let isBackupDue = now >= agenda.backup && stream.hasWritesSinceBackup
        let needsBackup = !stream.hasBase || isBackupDue
        if needsBackup, pauses.backingUp.allowsAttempt(at: now) { return .backUp(stream.cluster) }
        guard stream.hasBase, let backup = stream.backup else { return nil }
        guard let due = agenda.verification, now >= due else { return nil }
        return .verify(backup.file)
    }

    /// A backup counts even if the schedule has started over while it was taken.
    ///
    /// - Parameter time: when the backup began, by the node's clock.
    mutating func backedUp(_ backup: NeededFile, time: UnixTime, at now: Duration) {
        pauses.backingUp.reset()
        updateStream { [options] stream, agenda in
            guard stream.cluster == backup.file.cluster else { return }
            // A new backup may let older files expire. But no review follows one that replaced missing files: a
            // listing that lags would then cause one backup after another.
            if stream.hasBase { agenda.review = now }
            stream.noteBackup(backup, time: time)
            agenda.backup = now + options.backupInterval
            agenda.verification = nil
        }
    }

    mutating func verified() { updateStream { _, agenda in agenda.verification = nil } }

    mutating func reviewed(at now: Duration) {
        updateStream { [options] _, agenda in
            agenda.review = now + options.reviewInterval
            agenda.listing = nil
        }
    }

    /// Postpones deleting until the next backup is due. Each attempt reads a whole backup first, and the storage may
    /// never allow deletes.
    mutating func deletionFailed(at now: Duration) { deletionDue = now + options.backupInterval }

    // MARK: Failing and stopping

    mutating func failed(_ step: Step, at now: Duration) {
        switch step {
        case .locate, .fetch:
            pauses.fetching.fail(at: now)
            if shutdown == .draining { shutdown = .drained(hasLastWrites: false) }
        case .list, .store: pauses.storing.fail(at: now)
        case .check, .withdraw: pauses.reporting.fail(at: now)
        case .backUp: pauses.backingUp.fail(at: now)
        case .verify: updateStream { [options] _, agenda in agenda.verification = now + options.reviewInterval }
        case .review, .expire: reviewed(at: now)
        }
    }

    /// Asks for one last round of fetching, storing and reporting.
    mutating func stop() {
        shutdown = .draining
        fetchDue = .zero
        pauses = Pauses()
    }

    /// Whether all work after ``stop()`` is done. Call it only between two steps of storing.
    func hasStopped(at now: Duration) -> Bool {
        guard isDrained, stream?.hasUnstoredWrites != true else { return false }
        // Asking for the next step changes the schedule, so a copy is asked.
        var copy = self
        return copy.nextStoreStep(at: now) == nil
    }
}
