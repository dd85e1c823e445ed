import Logging
import VikPlatform
import VikService
import VikStorage
import VikWire

/// Logs the events of the shell, and remembers what was last logged, so that a lasting condition is logged once.
///
/// Confined to the node's loop. docs/runbook.md explains the messages to operators.
final class NodeEvents {
    private let logger: Logger
    private let members: MemberDirectory
    private let options: NodeOptions

    private var notedViolations = NotedViolations()
    private var notedPressure = PressureRecord()
    private var notedTransferTerm: Term?
    private var notedMerge: UInt64 = 0
    private var bootstrapReminder: Reminder<NodeClock>
    private var isDiskNotedFull = false
    /// The rejected file that was logged. Kept until the disk has space again, because each retry uses another file
    /// name.
    private var notedFile: String?
    private var isPostponementNoted = false
    private var areNewAddressesNoted = false
    private(set) var idempotency = IdempotencyUsage()

    init(_ logger: Logger, members: MemberDirectory, options: NodeOptions) {
        self.logger = logger
        self.members = members
        self.options = options
        bootstrapReminder = Reminder(first: options.reminderInterval, longest: options.maxReminderInterval)
    }

    func failed(_ error: StorageError) {
        logger.critical("the node stops: \(error)")
    }

    func remembersKeys(_ engine: EngineStatistics) {
        for warning in idempotency.update(engine, limit: options.maxIdempotencyKeys) { logger.warning("\(warning)") }
    }

    // MARK: Members

    func changesMembers(_ change: MembershipChange, at index: LogIndex) {
        logger.notice("changing the members", metadata: ["change": "\(change)", "index": "\(index)"])
    }

    /// Another member forwarded a client's request to change the cluster.
    func receivedForwarded(_ request: AdminRequest, from member: MemberID, token: String?) {
        var metadata: Logger.Metadata = ["change": "\(request)", "by": "\(members.nodeName(of: member))"]
        metadata["token"] = token.map { "\($0)" }
        logger.notice("a member forwarded a cluster change", metadata: metadata)
    }

    func relocates(_ relocations: [Relocation]) {
        let list = relocations.map { "\($0.nodeName) at \($0.address)" }.joined(separator: ", ")
        logger.notice("recording names and addresses of members", metadata: ["members": "\(list)"])
    }

    func cannotRead(_ notice: String) {
        logger.error("this node keeps its vote, but \(notice)")
    }

    func recovered(_ work: NodeCondition.Work) {
        switch work {
        case .applying: logger.notice("this node applies its log again")
        case .merging: logger.notice("this node merges its tables again")
        }
    }

    func recordsNewAddresses() {
        guard !areNewAddressesNoted else { return }
        areNewAddressesNoted = true
        logger.notice("the new addresses are recorded: -new-addresses can be removed")
    }

    func sharesAddress(_ hello: Hello, with other: String) {
        logger.warning(
            """
            two members announce the same API address: clients cannot be redirected; start each node with its own \
            -advertise-addr
            """,
            metadata: ["address": "\(hello.apiAddress)", "node_id": "\(hello.nodeName)", "other": "\(other)"])
    }

    func isUnknown(to hello: Hello) {
        logger.warning("\(PeerRejections.unknown)", metadata: ["member": "\(hello.nodeName)"])
    }

    func isRejected(_ text: String) {
        logger.warning("\(text)")
    }

    /// At a leader: a member's store has lost what it acknowledged, or holds what a majority has lost.
    func distrusts(_ member: MemberID, because finding: StoreVerdict.Finding) {
        let nodeName = members.nodeName(of: member)
        switch finding {
        case .lost(let index):
            logger.error(
                "a member has lost entries that it had acknowledged: it is ignored and told to stop",
                metadata: ["member": "\(nodeName)", "acknowledged": "\(index)", "see": "\(StoreTexts.guide)"])
        case .contradicted(let index, _):
            logger.error(
                """
                a member holds a committed entry that this leader lacks: acknowledged writes were lost; the member is \
                ignored and told to stop
                """, metadata: ["member": "\(nodeName)", "entry": "\(index)", "see": "\(StoreTexts.guide)"])
        }
    }

    /// Logged once for each member and cause.
    func rejects(_ member: MemberID, because violation: PeerViolation, term: Term) {
        guard notedViolations.note(violation.cause, of: member) else { return }
        var metadata: Logger.Metadata = ["member": "\(members.nodeName(of: member))", "term": "\(term)"]
        if case .secondLeader(_, let leader) = violation { metadata["leader"] = "\(members.nodeName(of: leader))" }
        logger.log(
            level: violation.isProofOfLoss ? .critical : .error,
            "disconnected a member for a Raft protocol violation: \(violation)", metadata: metadata)
    }

    /// Logs what the first start waits for, which may last forever; nil once it is over.
    func waits(toBootstrap bootstrap: Bootstrap?, hasSeenTerm: Bool, peers: [PeerStatus], now: NodeInstant) {
        let duplicate = bootstrap?.doubledName
        let member = bootstrap?.memberWithEntries?.nodeName
        let obstacle = bootstrap?.obstacle(hasSeenTerm: hasSeenTerm, peers: peers)
        if duplicate == nil, member == nil, obstacle != nil {
            // Most founders respond within seconds, so check only occasionally.
            guard now.isMultiple(of: 5 * options.housekeepingInterval) else { return }
        }
        guard bootstrapReminder.isDue(obstacle, at: now), let obstacle else { return }
        if let duplicate {
            logger.error("two members of -cluster have the same -node-id", metadata: ["node_id": "\(duplicate)"])
        } else if let member {
            logger.warning(
                "this store is empty but the cluster has data; it does not vote until the leader has recorded it",
                metadata: ["member": "\(member)"])
        } else {
            logger.notice("\(obstacle)")
        }
    }

    // MARK: Snapshots

    func sendsSnapshot(_ offer: SnapshotOffer, to member: MemberID) {
        logger.notice(
            "sending a snapshot",
            metadata: [
                "to": "\(members.nodeName(of: member))", "index": "\(offer.index)", "bytes": "\(offer.estimatedBytes)",
            ])
    }

    /// Without this line, nobody would know why the member never catches up.
    func repeatsSnapshot(to member: MemberID, repetition: Int, logBytes: UInt64) {
        logger.warning(
            """
            the log outran a snapshot, which is sent again, faster and with more of the log kept: a larger \
            -log-retention-max or -snapshot-rate avoids that
            """,
            metadata: [
                "to": "\(members.nodeName(of: member))", "repetition": "\(repetition)", "log_bytes": "\(logBytes)",
            ])
    }

    func snapshotInstalled(at member: MemberID, _ index: LogIndex, rawBytes: UInt64, wireBytes: UInt64) {
        logger.notice(
            "the snapshot is installed",
            metadata: [
                "at": "\(members.nodeName(of: member))", "index": "\(index)", "bytes": "\(rawBytes)",
                "compressed": "\(wireBytes)",
            ])
    }

    func snapshotGivenUp(by member: MemberID) {
        logger.warning(
            "snapshot aborted by its receiver", metadata: ["by": "\(members.nodeName(of: member))"])
    }

    func snapshotUnanswered(by member: MemberID) {
        logger.warning(
            "the receiver of a snapshot is not responding", metadata: ["member": "\(members.nodeName(of: member))"])
    }

    func beginsBackup(at index: LogIndex) {
        logger.notice("streaming a backup", metadata: ["index": "\(index)"])
    }

    func dropsBackup(at index: LogIndex, isDiskFull: Bool) {
        logger.warning(
            "backup aborted: \(isDiskFull ? "the disk is full" : "the client stopped reading it")",
            metadata: ["index": "\(index)"])
    }

    func sendingSnapshot(to member: MemberID, percent: Int) {
        logger.info(
            "sending a snapshot", metadata: ["to": "\(members.nodeName(of: member))", "percent": "\(percent)"])
    }

    func receivesSnapshot(_ offer: SnapshotOffer) {
        logger.notice(
            "receiving a snapshot", metadata: ["index": "\(offer.index)", "bytes": "\(offer.estimatedBytes)"])
    }

    func receivingSnapshot(percent: Int) {
        logger.info("receiving a snapshot", metadata: ["percent": "\(percent)"])
    }

    func rejectsSnapshot(_ offer: SnapshotOffer, freeBytes: UInt64) {
        logger.warning(
            "snapshot rejected: not enough disk space",
            metadata: ["bytes": "\(offer.estimatedBytes)", "free_bytes": "\(freeBytes)"])
    }

    func givesUpSnapshot(_ reason: String) {
        logger.warning("snapshot aborted: \(reason)")
    }

    func installed(_ offer: SnapshotOffer) {
        logger.notice("the snapshot is installed", metadata: ["index": "\(offer.index)"])
    }

    // MARK: Disk and engine

    /// Logs once that the disk is full, once more when it rejects a file, and once when it has space again.
    func disk(_ disk: DiskSpace) {
        let isNewFile = disk.rejectedFile != nil && notedFile == nil
        guard disk.isFull != isDiskNotedFull || isNewFile else { return }
        isDiskNotedFull = disk.isFull
        if !disk.isFull {
            notedFile = nil
        } else if let file = disk.rejectedFile {
            notedFile = file
        }
        let metadata = metadata(of: disk)
        if !disk.isFull {
            logger.warning("the disk has space again", metadata: metadata)
        } else if disk.rejectedSegment != nil {
            logger.error("the disk is full: nothing more is acknowledged until it has space", metadata: metadata)
        } else if disk.rejectedTable != nil {
            logger.error("the disk is full: writes are refused", metadata: metadata)
        } else {
            logger.warning("the disk is almost full: writes are refused", metadata: metadata)
        }
    }

    func postponesMerge(_ disk: DiskSpace) {
        guard !isPostponementNoted else { return }
        isPostponementNoted = true
        logger.warning("a merge is due, but there is not enough disk space", metadata: metadata(of: disk))
    }

    func lostHistory(to error: StorageError) {
        logger.warning(
            "a history table cannot be read, so the history up to it was dropped; the current data is not affected",
            metadata: ["error": "\(error)"])
    }

    func cannotReadHistory(_ error: StorageError) {
        logger.warning(
            "a history table cannot be read right now; it is dropped if that lasts for a minute",
            metadata: ["error": "\(error)"])
    }

    func clockStepped(_ step: ClockStep) {
        logger.warning(
            "the leader's clock was set, or is behind that of the previous leader; history may reject the times in between",
            metadata: [
                "from": "\(WallClock.text(of: step.from))", "to": "\(WallClock.text(of: step.to))",
                "index": "\(step.index)",
            ])
    }

    func droppedHistory(for file: String) {
        logger.warning(
            "all history was dropped to make room for a file: check the free space, quotas and file size limits",
            metadata: ["file": "\(file)"])
    }

    func wroteTables() {
        isPostponementNoted = false
    }

    private func metadata(of disk: DiskSpace) -> Logger.Metadata {
        var metadata: Logger.Metadata = [:]
        if disk.freeBytes < .max { metadata["free_bytes"] = "\(disk.freeBytes)" }
        if disk.freeFiles < .max { metadata["free_files"] = "\(disk.freeFiles)" }
        if let file = disk.rejectedFile { metadata["file"] = "\(file)" }
        return metadata
    }

    /// Logged once per term, however many attempts it takes.
    func transfersLeadership(to member: MemberID, because weakness: Weakness, in term: Term) {
        guard term != notedTransferTerm else { return }
        notedTransferTerm = term
        let message: Logger.Message =
            switch weakness {
            case .stalled: "the engine is stalled or damaged: transferring leadership"
            case .fullDisk: "this disk is full: transferring leadership to a member with free space"
            case .slowLog: "the log is much slower than a majority's: transferring leadership"
            case .slowEngine: "the engine is much slower than another voter's: transferring leadership"
            }
        logger.notice(message, metadata: ["to": "\(members.nodeName(of: member))"])
    }

    func logStall(_ turn: StallWatch.Turn?, delay: NodeDuration) {
        switch turn {
        case .began:
            logger.warning(
                """
                a log write is stalled: the disk is slow or hung; this node acknowledges and applies nothing until it \
                completes
                """, metadata: ["out_ms": "\(delay.milliseconds)"])
        case .ended(let longest):
            logger.warning("the log's disk has recovered", metadata: ["longest_ms": "\(longest.milliseconds)"])
        case nil: break
        }
    }

    func laneStall(_ turn: StallWatch.Turn?, _ lane: Lane, delay: NodeDuration) {
        switch turn {
        case .began:
            logger.warning(
                "a job makes no progress: its disk is probably hung",
                metadata: ["lane": "\(lane)", "idle_ms": "\(delay.milliseconds)"])
        case .ended(let longest):
            logger.warning("all jobs make progress again", metadata: ["longest_ms": "\(longest.milliseconds)"])
        case nil: break
        }
    }

    func applyStall(_ turn: StallWatch.Turn?, delay: NodeDuration, applied: LogIndex, committed: LogIndex) {
        switch turn {
        case .began:
            logger.warning(
                "committed entries are not applied in time: reads time out waiting for them",
                metadata: [
                    "behind_ms": "\(delay.milliseconds)", "applied": "\(applied)", "committed": "\(committed)",
                ])
        case .ended(let longest):
            logger.warning("the engine has caught up", metadata: ["longest_ms": "\(longest.milliseconds)"])
        case nil: break
        }
    }

    /// - Parameter merge: the engine's most recent merge, which may already have been logged.
    func merged(_ merge: FinishedMerge?) {
        guard let merge, merge.number != notedMerge else { return }
        notedMerge = merge.number
        logger.debug(
            "merged tables",
            metadata: [
                "from_level": "\(merge.plan.level)", "to_level": "\(merge.plan.outputLevel)",
                "cause": "\(merge.plan.cause)", "tables": "\(merge.plan.upper.count + merge.plan.lower.count)",
                "bytes": "\(merge.readBytes)", "new_tables": "\(merge.tables)", "new_bytes": "\(merge.writtenBytes)",
            ])
    }

    func enforcesTokens() {
        logger.notice("the new cluster enforces access tokens, because it has a root token")
    }

    func mergesOnRequest() {
        logger.notice("merging all tables on request")
    }

    /// Logs slowdowns and stalls since the last call, if there were any.
    func pressure(_ record: PressureRecord) {
        let slowed = record.slowdowns.duration - notedPressure.slowdowns.duration
        let stalled = record.stalls.duration - notedPressure.stalls.duration
        notedPressure = record
        guard slowed + stalled > .zero else { return }
        logger.info(
            "writes had to wait for flushes and merges",
            metadata: ["slowed_down_ms": "\(slowed.milliseconds)", "stalled_ms": "\(stalled.milliseconds)"])
    }
}

/// Remembers which violations were logged, so that each cause is logged once for each member.
struct NotedViolations {
    private struct Noted: Hashable {
        let member: MemberID
        let cause: PeerViolation.Cause
    }

    /// Enough for each cause of each member of a full cluster. More means that members have come and gone, and the
    /// record starts over.
    static let maxNoted = WireLimits.maxMembers * PeerViolation.Cause.allCases.count

    private var noted: Set<Noted> = []

    /// - Returns: true if it has not been logged before.
    mutating func note(_ cause: PeerViolation.Cause, of member: MemberID) -> Bool {
        if noted.count >= Self.maxNoted { noted.removeAll(keepingCapacity: true) }
        return noted.insert(Noted(member: member, cause: cause)).inserted
    }
}
