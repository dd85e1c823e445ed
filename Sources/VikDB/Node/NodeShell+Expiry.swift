import NIOCore
import VikPlatform
import VikService
import VikStorage
import VikWire

/// The leader's side of the cluster's clock: expiry, and the removal of stale records.
extension NodeShell {
    /// A sample renewal, for checking whether a real one would be accepted.
    private static let renewal = Proposal(LeaseCommand.renew([1]))

    /// Called at each tick and whenever a scan or its entry has finished, after all renewals released so far have been
    /// proposed.
    func keepTime() {
        guard core.isLeader, level >= .oldest else { return expiry.cleanup.interrupt() }
        let acceptsRenewals = self.acceptsRenewals
        countTime(isServing: core.leadsMajority && acceptsRenewals)
        // Earlier leaders' clock entries must be applied first.
        guard phase == .running, hasAppliedOwnTerm, !holdsTimelyRenewal else { return }
        expire()
        // A cleanup entry needs no more space in the log than a renewal.
        if acceptsRenewals { cleanUp() }
    }

    var expiryStatus: ExpiryStatus { expiry.status(isLeader: core.isLeader) }

    /// Whether an entry of the current term is applied, and with it all entries of earlier leaders.
    var hasAppliedOwnTerm: Bool { core.termOfEntry(at: applied) == core.term }

    /// Whether this leader would accept a renewal now, and apply it soon.
    private var acceptsRenewals: Bool {
        guard !core.isTransferringLeadership, rejectionOfWrite(Self.renewal, .renewal) == nil else { return false }
        return applier.stage.lag < options.successorLag && !health.commit.isStalled
    }

    /// Whether a renewal or touch that arrived before the deadlines were found due is still waiting, for admission or
    /// for a revocation to be applied.
    private var holdsTimelyRenewal: Bool {
        let current = expiryStatus
        guard !current.dueDeadlines.isEmpty else { return false }
        return writes.holdsRenewalOrTouch(arrivedBy: current.foundAt) || admission.holdsTimelyRenewal(for: current)
    }

    /// Scans for due deadlines or proposes a clock entry, whichever the ``Timekeeper`` wants next.
    private func expire() {
        let firstNew = lanes.engine.stateMachine.takeFirstNewDeadline()
        switch expiry.time.step(applied: applied, firstNew: firstNew) {
        case .scan(let start):
            let served = expiry.time.served
            let term = core.term
            let limit = options.maxRecordsPerEntry
            lanes.runRead(.fetch) { [lanes] () throws(StorageError) in
                let view = lanes.engine.view()
                var scan = try DeadlineScan(view, from: start, after: served, in: term, limit: limit)
                // Reading the due keys now spares the apply lane from waiting for the disk when it expires them. So
                // one entry expires no more of them than stay in the block cache.
                var lookups = try view.lookups(of: scan.due)
                // On a busy disk that may take a second, and leases guard locks.
                if scan.mayPostponeKeys, !ParallelRead.isInMemory(lookups, of: lanes.engine) {
                    scan.postponeKeys()
                    lookups = try view.lookups(of: scan.due)
                }
                let maxBytes: Int = lanes.engine.options.readAheadBytes
                return ParallelRead.run(lookups, maxBytes: maxBytes, on: lanes) { [scan, lookups] read in
                    var scan = scan
                    if read.count < lookups.count { scan.cut(to: max(1, lookups[read.count].deadlinePosition)) }
                    return .job(.deadlines(scan, in: term))
                }
            } onError: { _ in
                .job(.deadlines(nil, in: term))
            }
        case .propose(let due): proposeClockEntry(expiring: due)
        case nil: break
        }
    }

    func finish(_ scan: DeadlineScan?, in term: Term) {
        guard let scan else {
            condition.noteFailedDuty()
            return expiry.time.failScan(in: term)
        }
        guard expiry.finish(scan, in: term, now: now) else { return }
        admission.follow(expiryStatus)
        if !scan.due.isEmpty { status.metrics.expiryDelay = scan.lateness }
    }

    /// Proposes a clock entry with the current time. Lifetimes in later entries count from that time.
    func proposeClockEntry(expiring due: [Deadline] = []) {
        countTime(isServing: nil)
        labelTime(if: due.contains { $0.subject != .idempotencyKeys })
        let entry = ClockEntry(served: expiry.time.served, due: due)
        guard let (index, _) = core.propose([Proposal(entry)]) else { return }
        expiry.time.proposed(at: index, expires: !due.isEmpty)
        if !due.isEmpty { admission.noteExpiry(of: due.count) }
    }

    /// Begins a leadership transfer. The successor continues from the last clock entry, so one is proposed first.
    ///
    /// - Returns: false if the core rejects the transfer.
    func beginTransfer(to target: MemberID? = nil) -> Bool {
        let hasSpace = disk.rejectedSegment == nil
        if core.isLeader, hasSpace, expiry.time.hasUnloggedTime(in: core.term) { proposeClockEntry() }
        guard core.transferLeadership(to: target) else { return false }
        elections?.noteTransfer()
        return true
    }

    /// Brings the serving time up to now.
    ///
    /// - Parameter isServing: whether the time from now on counts; nil if unchanged.
    private func countTime(isServing: Bool?) {
        let lost = expiry.time.count(to: clock(), in: core.term, isServing: isServing)
        status.metrics.clockStandstill += lost
    }

    // MARK: Stale records

    private func cleanUp() {
        let writes = lanes.engine.stateMachine.clientWriteCount
        switch expiry.cleanup.step(applied: applied, writes: writes, isDiskFull: disk.isFull, now: now) {
        case .scan(let position):
            let limit = options.maxRecordsPerEntry
            lanes.runRead(.fetch) { [engine = lanes.engine] () throws(StorageError) in
                .job(.staleRecords(try StaleRecordScan(engine.view(), from: position, limit: limit)))
            } onError: { _ in
                .job(.staleRecords(nil))
            }
        case .propose(let entry):
            if let (index, _) = core.propose([Proposal(entry)]) { expiry.cleanup.proposed(at: index) }
        case nil: break
        }
    }
}
