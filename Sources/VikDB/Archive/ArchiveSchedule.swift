import VikWire

package struct ArchiveOptions: Sendable {
    /// How long writes are collected for one file.
    package var interval: Duration = .seconds(10)
    package var backupInterval: Duration = .seconds(86_400)
    /// How far back every state stays restorable.
    package var retention: Duration = .seconds(14 * 86_400)
    /// A file is written early once its entries have this size. No more are fetched until it is stored.
    package var maxRunBytes: Int = 16 << 20
    /// How often the archiver checks that its files are still there.
    package var reviewInterval: Duration = .seconds(3_600)

    package init() {}

    /// This many full backups span ``retention`` if they are taken on time. They are kept whatever the clocks say.
    var minBackups: Int { Int((retention / backupInterval).rounded(.up)) + 1 }
}

/// Decides what an archiver fetches, stores, reports and deletes next. It does no I/O; times are on any steady clock.
///
/// Two kinds of work run side by side, each one step at a time: following the log, and upkeep. So a full backup, which
/// may take hours, neither delays the entries nor lets the log get away.
package struct ArchiveSchedule: Sendable {
    package enum LogStep: Equatable, Sendable {
        /// Find out which cluster is there, and where its log ends.
        case locate
        /// List that cluster's files, to find where to continue.
        case list(ClusterID)
        /// - isLast: whether it began after the archiver was asked to stop.
        case fetch(after: LogIndex, isLast: Bool)
        case store(EntryRun)
        case report(ClusterID, LogIndex)
    }

    package enum UpkeepStep: Equatable, Sendable {
        case backUp(ClusterID)
        /// List the files, check that they reach `expected`, and delete what has expired.
        case review(ClusterID, expected: LogIndex, cutoff: UnixTime?)
    }

    /// A node that has the entries may just be busy, so the others must deny them this often before there is a gap.
    private static let maxDenials: Int = 4

    /// Spaces out the attempts at one kind of step.
    private struct Backoff {
        let longest: Duration
        private(set) var until: Duration = .zero
        private var pause: Duration = .zero

        init(longest: Duration) { self.longest = longest }

        mutating func fail(at now: Duration) {
            pause = min(max(pause * 2, .milliseconds(250)), longest)
            until = now + pause
        }

        mutating func succeed() { (pause, until) = (.zero, .zero) }
    }

    /// The stretch of one cluster's log that is being followed.
    private struct Stream {
        /// The entries that are fetched and not stored. Every entry from `start` up to these is stored.
        var pending: EntryRun
        var start: LogIndex
        /// Whether the stored entries continue a backup.
        var hasBase: Bool
        /// Whether the cluster is known to have the entry before ``pending``. Nothing is stored or reported before.
        var isConfirmed: Bool
        /// The log does not continue here, so the stream ends once its writes are stored.
        var hasEnded: Bool = false
        var lastWrite: LogIndex = 0
        var newestBackup: LogIndex = 0
        var backupDue: Duration = .zero
        var reviewDue: Duration = .zero
        /// The latest reading of the cluster's wall clock, from a label or a backup.
        var clusterTime: UnixTime?
        var denials: Int = 0
        /// Of the last entry that was fetched.
        var checksum: UInt32?
        /// The newest state that can be restored.
        var restorable: LogIndex = 0
        var reported: LogIndex = 0

        var cluster: ClusterID { pending.clusterID }
        var stored: LogIndex { pending.previous.index }
        var hasUnstoredWrites: Bool { !pending.isEmpty && lastWrite > stored }
    }

    private let options: ArchiveOptions
    private var stream: Stream?
    /// The end of the cluster's log, between locating it and listing its files.
    private var head: EntryRun?
    /// No node has the entry after this one any more.
    private var gone: (cluster: ClusterID, index: LogIndex)?
    private var (fetchDue, storeDue): (Duration, Duration) = (.zero, .zero)
    private var fetching: Backoff = Backoff(longest: .seconds(2))
    private var storing: Backoff = Backoff(longest: .seconds(30))
    private var reporting: Backoff = Backoff(longest: .seconds(30))
    private var upkeep: Backoff = Backoff(longest: .seconds(120))
    private var isStopping: Bool = false
    /// Whether the last fetch before the stop has ended.
    private var isDrained: Bool = false
    private var hasLastWrites: Bool = false

    package init(_ options: ArchiveOptions) {
        self.options = options
    }

    /// The newest state that the archive is known to restore.
    package var restorable: LogIndex? { stream.flatMap { $0.restorable > 0 ? $0.restorable : nil } }

    /// After a stop: whether the archive can restore every write that came before it.
    package var isComplete: Bool { hasLastWrites && stream?.hasBase == true }

    // MARK: The log

    /// Nil if there is nothing to do now.
    package func nextLogStep(at now: Duration) -> LogStep? {
        if let head { return now >= storing.until && !isDrained ? .list(head.clusterID) : nil }
        let mayFetch = now >= max(fetchDue, fetching.until) && !isDrained
        guard let stream else { return mayFetch ? .locate : nil }
        let isFull = stream.pending.byteCount >= options.maxRunBytes
        // The entries before a backup connect it to the earlier ones, even if none of them is a write.
        let leadsToBackup = stream.stored < stream.newestBackup && stream.newestBackup <= stream.pending.last.index
        let isDue = stream.hasUnstoredWrites && (now >= storeDue || stream.hasEnded || isDrained)
        if isFull || leadsToBackup || isDue, now >= storing.until { return .store(stream.pending) }
        if stream.isConfirmed, !stream.hasEnded, stream.restorable > stream.reported, now >= reporting.until {
            return .report(stream.cluster, stream.restorable)
        }
        guard mayFetch, !isFull else { return nil }
        guard stream.hasEnded else { return .fetch(after: stream.pending.last.index, isLast: isStopping) }
        return stream.hasUnstoredWrites ? nil : .locate
    }

    package mutating func located(_ head: EntryRun) {
        (self.head, stream) = (head, nil)
        fetching.succeed()
    }

    /// - Returns: whether the log cannot be followed from where the archive ends.
    package mutating func listed(_ catalog: ArchiveCatalog, at now: Duration, time: UnixTime) -> Bool {
        guard let head = head.take() else { return false }
        storing.succeed()
        let floor = gone?.cluster == catalog.cluster ? gone?.index : nil
        // The older period comes first: the log may still close the gap, as after a crash just behind a backup.
        let end = catalog.periods.suffix(2).map(\.last).first { $0.index > floor ?? 0 }
        var stream = Stream(
            pending: EntryRun(clusterID: head.clusterID, after: end ?? head.last), start: (end ?? head.last).index,
            hasBase: end != nil, isConfirmed: end == nil)
        stream.reviewDue = now + options.reviewInterval
        if let period = catalog.periods.last, let backup = period.backups.last, let taken = backup.backupTime {
            let age = Duration.seconds(time.seconds - min(time, taken).seconds)
            (stream.newestBackup, stream.backupDue) = (backup.last.index, now + options.backupInterval - age)
            (stream.restorable, stream.reviewDue) = (period.last.index, now)
            stream.clusterTime = catalog.periods.flatMap(\.runs).last { $0.labels != nil }?.labels?.upperBound
            if period.runs.last?.previous ?? 0 >= backup.last.index { stream.lastWrite = period.last.index }
        }
        self.stream = stream
        return end == nil && !catalog.periods.isEmpty
    }

    /// - Parameters:
    ///   - page: nil if no node has those entries any more.
    ///   - newest: the last entry that the node had.
    /// - Throws: ``ArchiveError/diverged(_:_:)``, after which the archiver must stop.
    package mutating func fetched(_ page: EntryRun?, newest: LogIndex, isLast: Bool, at now: Duration)
        throws(ArchiveError)
    {
        guard let (cluster, position) = stream.map({ ($0.cluster, $0.pending.last) }) else { return }
        let denials = page == nil ? (stream?.denials ?? 0) + 1 : 0
        stream?.denials = denials
        if 1..<Self.maxDenials ~= denials { return fetching.fail(at: now) }
        fetching.succeed()
        guard let page, page.clusterID == cluster else {
            if page == nil { gone = (cluster, position.index) } else { fetchDue = now + pollInterval }
            stream?.hasEnded = true
            return
        }
        let known = stream?.checksum ?? page.previousChecksum
        guard page.previous == position, page.previousChecksum ?? known == known else {
            throw .diverged(cluster, position.index)
        }
        stream?.isConfirmed = true
        stream?.pending.append(contentsOf: page)
        var lastWrite = stream?.lastWrite ?? 0
        stream?.checksum = known
        for entry in page.entries {
            if entry.index == page.last.index { stream?.checksum = entry.checksum }
            if entry.needsBackup { lastWrite = max(lastWrite, entry.index) }
            if let time = entry.timeLabel { stream?.clusterTime = time }
        }
        stream?.lastWrite = lastWrite
        guard page.last.index >= newest, isLast || !isStopping else { return }
        (fetchDue, isDrained, hasLastWrites) = (now + pollInterval, isLast, isLast)
    }

    private var pollInterval: Duration { min(options.interval / 4, .seconds(1)) }

    /// - Parameter start: when the step began.
    package mutating func stored(since start: Duration) {
        guard var stream else { return }
        stream.pending = EntryRun(clusterID: stream.cluster, after: stream.pending.last)
        if stream.hasBase { stream.restorable = max(stream.restorable, stream.stored) }
        (self.stream, storeDue) = (stream, start + options.interval)
        storing.succeed()
    }

    package mutating func reported(_ index: LogIndex) {
        stream?.reported = index
        reporting.succeed()
    }

    package mutating func failed(_ step: LogStep, at now: Duration) {
        switch step {
        case .list, .store: storing.fail(at: now)
        case .report: reporting.fail(at: now)
        case .locate, .fetch:
            fetching.fail(at: now)
            isDrained = isStopping
        }
    }

    // MARK: Upkeep

    /// Nil if there is nothing to do now.
    package func nextUpkeepStep(at now: Duration, time: UnixTime) -> UpkeepStep? {
        guard let stream, stream.isConfirmed, !stream.hasEnded, !isStopping, now >= upkeep.until else { return nil }
        // It comes first, because deleting may make the room that a backup needs.
        if now >= stream.reviewDue {
            // By the earlier of the two clocks. One that is ahead must not empty the archive.
            let (present, kept) = (
                stream.clusterTime.map { min($0, time).seconds }, options.retention.components.seconds
            )
            let cutoff = present.map { UnixTime(seconds: $0 - min($0, UInt64(kept))) }
            return .review(stream.cluster, expected: stream.hasBase ? stream.restorable : 0, cutoff: cutoff)
        }
        let isDue = now >= stream.backupDue && stream.lastWrite > stream.newestBackup
        return isDue || !stream.hasBase ? .backUp(stream.cluster) : nil
    }

    /// - Parameter time: when the backup began, by the node's clock.
    package mutating func backedUp(_ file: ArchiveFile, time: UnixTime, at now: Duration) {
        upkeep.succeed()
        guard var stream, stream.cluster == file.cluster else { return }
        let index = file.last.index
        // Not after a backup that replaced missing files, or a listing that lags would cause one after another.
        if stream.hasBase { stream.reviewDue = now }
        stream.hasBase = stream.hasBase || index >= stream.start
        stream.restorable = max(stream.restorable, index, stream.hasBase ? stream.stored : 0)
        (stream.newestBackup, stream.backupDue) = (max(stream.newestBackup, index), now + options.backupInterval)
        stream.clusterTime = time
        self.stream = stream
    }

    /// - Parameter isIntact: whether the files reach the expected index. If not, a new backup is taken.
    package mutating func reviewed(_ cluster: ClusterID, isIntact: Bool, at now: Duration) {
        upkeep.succeed()
        guard var stream, stream.cluster == cluster else { return }
        stream.reviewDue = now + options.reviewInterval
        if !isIntact { (stream.hasBase, stream.start, stream.restorable) = (false, stream.stored, 0) }
        self.stream = stream
    }

    package mutating func failed(_ step: UpkeepStep, at now: Duration) {
        upkeep.fail(at: now)
        // An archive that refuses deletions must still get its backups.
        if case .review = step { stream?.reviewDue = now + options.reviewInterval }
    }

    // MARK: Stopping

    /// Asks for one last round of fetching, storing and reporting.
    package mutating func stop() {
        (isStopping, fetchDue) = (true, .zero)
        fetching.succeed()
        storing.succeed()
    }

    package func hasStopped(at now: Duration) -> Bool {
        isDrained && stream?.hasUnstoredWrites != true && nextLogStep(at: now) == nil
    }
}
