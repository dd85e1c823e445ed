import VikWire

/// The leader's side of the cluster's clock: expiry, and the removal of stale records.
extension NodeShell {
    private static let renewal = Proposal(LeaseCommand.renew([1]))

    /// Called at each tick and whenever a scan or its entry has finished, after all renewals released so far have been
    /// proposed.
    func keepTime() {
        guard core.isLeader, level >= .lifetimes else { return cleanup.interrupt() }
        let acceptsRenewals =
            !core.isTransferringLeadership && refusalOfWrite(Self.renewal, .reserved) == nil
            && applier.stage.lag < options.successorLag && !health.commit.isStalled
        countTime(isServing: core.leadsMajority && acceptsRenewals)
        // Earlier leaders' clock entries must be applied first.
        guard phase == .running, core.termOfEntry(at: applied) == core.term, !holdsTimelyRenewal else { return }
        expire()
        // A cleanup entry needs no more space in the log than a renewal.
        if level >= .cleanup, acceptsRenewals { cleanUp() }
    }

    /// Whether a renewal or touch that arrived before the deadlines were found due is still waiting, for admission or
    /// for a revocation to be applied. Later ones do not count, so a stream of them cannot prevent expiry.
    private var holdsTimelyRenewal: Bool {
        let due = time.dueDeadlines
        guard !due.isEmpty else { return false }
        return writes.holdsRenewalOrTouch(arrivedBy: scannedAt)
            || admission.mayHoldRenewal(of: due, arrivedBy: scannedAt)
    }

    private func expire() {
        switch time.step(applied: applied, firstNew: lanes.engine.takeFirstNewDeadline()) {
        case .scan(let start):
            let (served, term, limit) = (time.served, core.term, options.maxRecordsPerEntry)
            lanes.run(.fetch) { [lanes] () throws(StorageError) in
                let view = lanes.engine.view()
                let scan = try DeadlineScan(view, from: start, after: served, in: term, limit: limit)
                return try ParallelRead.run(try view.lookups(of: scan.due), on: lanes) { .deadlines(scan, in: term) }
            }
        case .propose(let due): proposeClockEntry(expiring: due)
        case nil: break
        }
    }

    func finish(_ scan: DeadlineScan, in term: Term) {
        guard time.finish(scan, in: term) else { return }
        scannedAt = now
        admission.setExpiry(isOverdue: time.isOverdue && core.isLeader)
        if !scan.due.isEmpty { status.metrics.endsLateMilliseconds = scan.lateness }
        isTimeDue = true
    }

    /// Proposes a clock entry with the current time. Lifetimes in later entries count from that time.
    func proposeClockEntry(expiring due: [Deadline] = []) {
        countTime(isServing: nil)
        labelTime(if: due.contains { $0.subject != .idempotencyKeys })
        guard let (index, _) = core.propose([Proposal(ClockEntry(served: time.served, due: due))]) else { return }
        time.proposed(at: index, expires: !due.isEmpty)
        if !due.isEmpty { admission.noteExpiry(of: due.count) }
    }

    /// Begins a leadership transfer. The successor continues from the last clock entry, so one is proposed first.
    ///
    /// - Returns: false if the core refuses the transfer.
    func beginTransfer(to target: MemberID? = nil) -> Bool {
        let hasSpace = disk.refusedSegment == nil
        if core.isLeader, hasSpace, time.hasUnloggedTime(in: core.term) { proposeClockEntry() }
        guard core.transferLeadership(to: target) else { return false }
        elections?.noteTransfer()
        return true
    }

    /// - Parameter isServing: nil if unchanged.
    private func countTime(isServing: Bool?) {
        let lost = time.count(to: clock(), in: core.term, isServing: isServing)
        status.metrics.clockStandstillNanoseconds += lost
    }

    // MARK: Stale records

    private func cleanUp() {
        let writes = lanes.engine.clientWriteCount
        switch cleanup.step(applied: applied, writes: writes, isDiskFull: disk.isFull, now: now) {
        case .scan(let position):
            lanes.run(.fetch) { [engine = lanes.engine, limit = options.maxRecordsPerEntry] () throws(StorageError) in
                .staleRecords(try StaleRecordScan(engine.view(), from: position, limit: limit))
            }
        case .propose(let entry):
            if let (index, _) = core.propose([Proposal(entry)]) { cleanup.proposed(at: index) }
        case nil: break
        }
    }

    func finish(_ scan: StaleRecordScan) {
        cleanup.finish(scan, isDiskFull: disk.isFull, now: now)
        isTimeDue = true
    }
}
