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
        case store(EntryRun, inDailyFolder: Bool)
        /// Look up the files, and send the report if they are there.
        ///
        /// - isRepeat: it is then sent only if another archiver has withdrawn the reports.
        case check([NeededFile], then: ArchiveReport, isRepeat: Bool)
        /// Tell the cluster that earlier reports no longer hold.
        case withdraw(ClusterID)
        case backUp(ClusterID)
        /// Read a whole backup that was found in the listing.
        case verify(ArchiveFile)
        /// List the files, check that they reach `expected`, and delete what has expired.
        case review(ClusterID, expected: LogIndex, retained: ClosedRange<UnixTime>?)
        /// The first review, for which the files have just been listed.
        case expire(ArchiveSummary, retained: ClosedRange<UnixTime>?)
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
        var fetching: RetryPause = RetryPause(longest: .seconds(2))
        var storing: RetryPause = RetryPause(longest: .seconds(30))
        var reporting: RetryPause = RetryPause(longest: .seconds(30))
        var backingUp: RetryPause = RetryPause(longest: .seconds(120))
        /// Storage that loses whatever it is given must not get one full backup after another.
        var repairing: RetryPause = RetryPause(longest: .seconds(60))
    }

    /// A node that has the entries may just be busy, so the others must deny them this often before there is a gap.
    private static let maxDenials: Int = 4
    /// An empty archive may have been lost while no archiver ran. But it may also be a new one beside a healthy one,
    /// whose reports should not be withdrawn for a moment's sake.
    private static let firstBackupGrace: Duration = .seconds(5)
    private static let maxClockSkewSeconds: UInt64 = 60
    /// A loss of files that comes this long after the previous one is repaired without delay.
    private static let unrelatedLossInterval: Duration = .seconds(600)

    private let options: ArchiveOptions
    private var phase: Phase = .locating
    private var shutdown: Shutdown = .notRequested
    private var pauses: Pauses = Pauses()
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
    var restorable: LogIndex? { stream.flatMap { $0.restorable > 0 ? $0.restorable : nil } }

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
        precondition(agenda.lastReport?.index ?? 0 <= stream.restorable, "only a restorable state is reported")
    }

    private mutating func startOver() {
        phase = .locating
        generation += 1
    }

    // MARK: Fetching

    /// Nil if there is nothing to do now.
    func nextFetchStep(at now: Duration) -> Step? {
        guard let stream, stream.link != .ended, stream.buffer.byteCount < options.maxRunBytes, mayFetch(at: now)
        else { return nil }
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
            fetchDue = now + pollInterval
            return updateStream { stream, _ in stream.end() }
        }
        try updateStream { stream, agenda throws(ArchiveError) in
            agenda.denials = 0
            try stream.append(page)
        }
        guard page.last.index >= newest else { return }
        if isLast { shutdown = .drained(hasLastWrites: true) }
        if shutdown == .notRequested { fetchDue = now + pollInterval }
    }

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

    /// Nil if there is nothing to do now.
    mutating func nextStoreStep(at now: Duration) -> Step? {
        if case .following(let stream, let agenda) = phase, let due = agenda.withdrawal, now >= due {
            if stream.restorable == 0 { misinformed = stream.cluster }
            updateStream { _, agenda in agenda.withdrawal = nil }
        }
        if let misinformed, pauses.reporting.allowsAttempt(at: now) { return .withdraw(misinformed) }
        if let stream, stream.link == .ended, !stream.hasUnstoredWrites, !isDrained { startOver() }
        switch phase {
        case .locating: return mayFetch(at: now) && pauses.repairing.allowsAttempt(at: now) ? .locate : nil
        case .listing(let cluster, _): return pauses.storing.allowsAttempt(at: now) ? .list(cluster) : nil
        case .following: return nextCheck(at: now) ?? nextRun(at: now)
        }
    }

    private func nextCheck(at now: Duration) -> Step? {
        guard case .following(let stream, let agenda) = phase, stream.link == .confirmed,
            pauses.reporting.allowsAttempt(at: now),
            let report = stream.report(backupInterval: options.backupInterval)
        else { return nil }
        let isRepeat = report == agenda.lastReport
        let isDue = isRepeat ? now >= agenda.check : now >= agenda.report || isDrained
        return isDue ? .check(stream.filesToCheck, then: report, isRepeat: isRepeat) : nil
    }

    private mutating func nextRun(at now: Duration) -> Step? {
        updateStream { [options, isDrained] stream, agenda in
            let isFull = stream.buffer.byteCount >= options.maxRunBytes
            let isDue = stream.hasBufferedWrites && (now >= agenda.store || stream.link == .ended || isDrained)
            guard stream.sealed == nil, isFull || isDue || stream.bufferLeadsToBackup else { return }
            stream.seal()
            agenda.store = now + options.interval
        }
        guard let stream, let run = stream.sealed, pauses.storing.allowsAttempt(at: now) else { return nil }
        return .store(run, inDailyFolder: stream.usesDailyFolders)
    }

    mutating func located(_ head: EntryRun) {
        phase = .listing(head.clusterID, head: head.last)
        if misinformed != head.clusterID { misinformed = nil }
        pauses.fetching.reset()
    }

    /// - Returns: whether the log cannot be followed from where the archive ends.
    mutating func listed(_ summary: ArchiveSummary, at now: Duration, time: UnixTime) -> Bool {
        guard case .listing(let cluster, let head) = phase else { return false }
        pauses.storing.reset()
        let periods = summary.periods
        let floor = discarded?.cluster == cluster ? discarded?.index : nil
        // The older period comes first: the log may still close the gap, as after a crash just behind a backup.
        let continued = periods.suffix(2).first { $0.last.index > floor ?? 0 }
        var agenda = Agenda()
        if let taken = summary.backups.last?.backupTime {
            let age = Duration.seconds(time.seconds - min(time, taken).seconds)
            // The age of a backup from the future is unknown, so each restart would put off the next one.
            let isFromFuture = taken > time.adding(seconds: Self.maxClockSkewSeconds)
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
        misinformed = stream?.cluster ?? misinformed
        if now > pauses.repairing.until + Self.unrelatedLossInterval { pauses.repairing.reset() }
        pauses.repairing.fail(at: now)
        startOver()
    }

    mutating func withdrew() {
        misinformed = nil
        pauses.reporting.reset()
    }

    // MARK: Upkeep

    /// Nil if there is nothing to do now.
    func nextUpkeepStep(at now: Duration, time: UnixTime) -> Step? {
        guard case .following(let stream, let agenda) = phase, stream.link == .confirmed, shutdown == .notRequested
        else { return nil }
        // It comes first, because deleting may make the room that a backup needs.
        if now >= agenda.review {
            let clusterTime = now >= deletionDue ? stream.clusterTime : nil
            let retained = clusterTime.map { retainedTimes(clusterTime: $0, ownTime: time) }
            if let listing = agenda.listing { return .expire(listing, retained: retained) }
            return .review(stream.cluster, expected: stream.hasBase ? stream.restorable : 0, retained: retained)
        }
        let needsBackup = !stream.hasBase || now >= agenda.backup && stream.hasWritesSinceBackup
        if needsBackup, pauses.backingUp.allowsAttempt(at: now) { return .backUp(stream.cluster) }
        guard stream.hasBase, let due = agenda.verification, now >= due else { return nil }
        return stream.backup.map { .verify($0.file) }
    }

    /// By the earlier of the two clocks. One that is ahead must not empty the archive.
    private func retainedTimes(clusterTime: UnixTime, ownTime: UnixTime) -> ClosedRange<UnixTime> {
        let present = min(clusterTime, ownTime).seconds
        let kept = UInt64(options.retention.components.seconds)
        return UnixTime(seconds: present - min(present, kept))...UnixTime(seconds: present)
    }

    /// A backup counts even if the schedule has started over while it was taken.
    ///
    /// - Parameter time: when the backup began, by the node's clock.
    mutating func backedUp(_ backup: NeededFile, time: UnixTime, at now: Duration) {
        pauses.backingUp.reset()
        updateStream { [options] stream, agenda in
            guard stream.cluster == backup.file.cluster else { return }
            // Not after a backup that replaced missing files, or a listing that lags would cause one after another.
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

    /// Each attempt to delete reads a whole backup first, and the storage may well refuse for good.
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

    /// Ask only between two steps of storing.
    func hasStopped(at now: Duration) -> Bool {
        guard isDrained, stream?.hasUnstoredWrites != true else { return false }
        var copy = self
        return copy.nextStoreStep(at: now) == nil
    }
}
