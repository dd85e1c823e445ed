import VikService
import VikWire

/// Routes reads and backups to the parts that serve them, and replies to everything at a stop. Every request gets
/// exactly one reply.
extension NodeShell {
    // MARK: Reads and backups

    func admitRead(_ request: PendingReads.Request, _ freshness: ReadOptions) {
        let obstacle: Rejection? =
            if phase != .running {
                .stopping
            } else if !standing.mayServeReads {
                standing.isRemoved ? .removed : .notReady("the node has not joined the cluster yet")
            } else if condition.cannotApply, !request.isServedWhileDamaged(freshness, applied: applied) {
                condition.rejection(applied: applied)
            } else {
                nil
            }
        reads.admit(request, freshness, unless: obstacle, applied: applied, now: now, &replies)
    }

    func backUp(_ step: BackupStep, _ caller: Caller<BackupOutcome>) {
        switch step {
        case .begin(let freshness): admitRead(.backup(isStale: freshness.consistency == .stale, caller), freshness)
        case .next(let id) where phase == .running: backups.sendPart(of: id, to: caller, now: now, &replies)
        case .next: replies.append(.notServed(.stopping), to: caller)
        }
    }

    func serveReads() {
        guard !awaitsEnforcement else { return }
        reads.serve(applied: applied, now: now, &replies)
        while let (isStale, caller) = reads.takeDueBackup() {
            backups.begin(isStale: isStale, caller, &core, now: now, &replies)
        }
    }

    // MARK: Shutdown

    /// Responds to all pending requests, because the node is stopping or has failed.
    package func abandonEverything() {
        abandonEverything(because: failure.map { Rejection.failed("\($0)") } ?? .stopping)
    }

    func abandonEverything(because rejection: Rejection) {
        writes.abandonProposed(after: 0, .stopping, &replies)
        writes.rejectAdmitted(rejection, &replies)
        while let write = admission.removeOldest(arrivedBy: now) {
            replies.append(.notApplied(rejection), to: write.caller)
        }
        forwarded.abandonAll(&replies)
        peerRequests.abandon(at: nil, &replies)
        reads.abandonAll(rejection, &replies)
        _ = requests.answer(&replies) { _ in .unknown(.stopping) }
    }

    private var rejectionAfterFailure: Rejection { .failed(failure.map { "\($0)" } ?? "the node stopped") }

    func rejectAfterFailure(_ progress: RequestProgress) {
        switch progress {
        case .stateHashed(_, _, let caller), .hashingFailed(_, let caller):
            replies.append(.notServed(rejectionAfterFailure), to: caller)
        case .backupEnded(_, index: _, let caller), .backupFailed(_, _, let caller):
            replies.append(.notServed(rejectionAfterFailure), to: caller)
        }
    }

    func rejectAfterFailure(_ request: NodeRequest) {
        let rejection: Rejection = rejectionAfterFailure
        let adminRejection = AdminRejection.notReady("the node has failed")
        switch request {
        case .write(_, let caller): replies.append(.notApplied(rejection), to: caller)
        case .read(_, _, let caller): replies.append(.notServed(rejection), to: caller)
        case .backUp(_, let caller): replies.append(.notServed(rejection), to: caller)
        case .administer(_, _, _, let caller): replies.append(.notChanged(adminRejection), to: caller)
        case .report(_, _, let caller): replies.append(.noReport(adminRejection), to: caller)
        case .abandonBackup: break
        }
    }
}

extension PendingReads.Request {
    /// A backup of a state that lacks acknowledged writes would pass for a complete one.
    fileprivate func isServedWhileDamaged(_ freshness: ReadOptions, applied: LogIndex) -> Bool {
        if case .backup = self { return false }
        return freshness.consistency == .stale && freshness.minIndex <= applied
    }
}
