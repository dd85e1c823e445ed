import NIOCore
import VikPlatform
import VikService
import VikStorage
import VikWire

/// Checks of the members' copies: starting them, following them, and publishing their results (invariant 55).
extension NodeShell {
    /// Without a wall clock, the schedule counts from the node's start.
    private var checkTime: UnixTime { history.wallClock?() ?? UnixTime(seconds: UInt64((now - .start).seconds)) }

    // MARK: Starting

    /// Logs the no-op at which all members hash their state, for an operator.
    func proposeRequestedCheck() throws(AdminRejection) -> (index: LogIndex, term: Term) {
        guard let entry = proposeCheck() else { throw .busy("the leader is overloaded or transferring leadership") }
        checks.requested = entry.index
        return entry
    }

    private func proposeCheck() -> (index: LogIndex, term: Term)? {
        guard let (index, term) = core.propose([.noOp]) else { return nil }
        checks.proposed = index
        return (index, term)
    }

    /// A scheduled check never replaces a running one, or one that outlasts the interval would never finish.
    private func proposeCheckIfDue() {
        guard core.isLeader, options.checkInterval > .zero, hasAppliedOwnTerm else { return }
        let isProposed = checks.proposed > applied && checks.proposed <= core.lastIndex
        guard !isProposed, checks.hasRested(for: options.checkInterval, at: now) else { return }
        guard checkTime.duration(since: checks.own.record.endedAt) >= options.checkInterval else { return }
        _ = proposeCheck()
    }

    // MARK: This node's copy

    /// Called once per tick, which paces a scheduled check.
    func continueCheck() {
        guard phase == .running else { return }
        if checks.own.follow(applied: applied, cluster: core.presumedClusterID) {
            checks.own.noteRequested(checks.requested)
            exchangeCheckReports()
        }
        checks.own.tick()
        stepCheck()
        if awaitsOtherChecks, now.isMultiple(of: Self.requestedReportInterval) { exchangeCheckReports() }
    }

    private static let requestedReportInterval: NodeDuration = .milliseconds(50)

    /// Whether an operator waits only for the other members' results, which are probably about to come.
    private var awaitsOtherChecks: Bool {
        checks.own.run?.isRequested == true && !checks.own.isRunning && checks.summary.result == .running
            && checkTime.duration(since: checks.own.record.endedAt) < .seconds(2)
    }

    private func stepCheck() {
        guard checks.own.isRunning else { return }
        // The pin gives way a whole reserve before history does, since an undo needs history and a check can wait.
        let spareBytes = disk.spareBytes(leavingReserves: Self.reservesLeftFree + 1)
        checks.own.step(isSpaceShort: spareBytes <= lanes.engine.historyBytes, now: now)
    }

    func finish(_ step: CheckStep) {
        let hasEnded = checks.own.finish(step, at: checkTime)
        guard phase == .running else { return }
        if hasEnded {
            checks.own.save()
            exchangeCheckReports()
        } else if checks.own.run?.isRequested == true {
            stepCheck()
        }
    }

    /// Called once per round of housekeeping.
    func keepChecks() {
        guard phase == .running else { return }
        checks.own.limitEndTime(to: checkTime)
        checks.own.save()
        checks.suspects.beginScrubIfDue(now: now)
        exchangeCheckReports()
        proposeCheckIfDue()
    }

    // MARK: Failed reads

    func suspect(_ error: StorageError) {
        guard phase == .running else { return }
        checks.suspects.add(error, findings: checks.own.record.results.damage)
        checks.suspects.beginScrubIfDue(now: now)
    }

    /// - Parameter findings: nil if there is more to read.
    func finishRereading(_ findings: ScrubFindings?) {
        guard phase == .running else { return }
        guard let findings else { return checks.suspects.continueScrub() }
        let known: [FileDamage] = checks.own.record.results.damage
        for damage in findings.damage { checks.own.note(damage) }
        let recorded: [FileDamage] = checks.own.record.results.damage
        let disproved = checks.suspects.endScrub(
            findings, hasNewFinding: recorded != known, recorded: recorded, now: now)
        if let disproved { checks.own.withdraw(disproved) }
        checks.own.save()
        publishChecks()
    }

    /// Records damage that needs no scrub to confirm it.
    func note(_ damage: FileDamage) {
        guard phase == .running, checks.own.note(damage) else { return }
        checks.own.save()
        publishChecks()
    }

    // MARK: The other members

    /// A halted node does not reach a check's no-op. It says so, or the others would wait for it.
    var ownCheckReport: CheckReport {
        var report = checks.own.report(at: checkTime, now: now)
        let newest: LogIndex = max(checks.summary.index, core.isLeader ? checks.requested : 0)
        if condition.isHalted, newest > applied {
            report.results.run = CheckRun(index: newest)
            report.results.run?.skip(because: "it cannot apply its log, and tries again within ten seconds")
        }
        // A new table that cannot be read back is deleted, so no scrub finds it.
        if condition.cannotMerge, report.results.run?.files == .done, report.results.damage.allSatisfy(\.isInHistory) {
            report.results.run?.files = .skipped(because: "its flushes or merges fail to read a table; see its log")
        }
        return report
    }

    /// Whether a member is known to have a damaged file other than history.
    func hasDamagedData(_ member: MemberID) -> Bool {
        let results: CheckResults? =
            member == core.id ? checks.own.record.results : checks.peers.latest(of: member, at: now)?.report.results
        return results?.damage.contains { !$0.isInHistory } == true
    }

    func receive(_ report: CheckReport, from member: MemberID, store: StoreID) {
        checks.peers.receive(report, from: member, store: store, now: now)
        if let index = checks.own.run?.index, checks.peers.isRequested(index) { checks.own.noteRequested(index) }
        publishChecks()
    }

    private var otherMembers: [Member] { core.configuration?.members.filter { $0.id != core.id } ?? [] }

    private func exchangeCheckReports() {
        let others = otherMembers.map(\.id)
        checks.peers.keep { others.contains($0) }
        publishChecks()
        // A halted node learns of a check only from the others, and a leader judges removals by their findings.
        let isUrgent = checks.summary.result == .running || condition.isHalted || core.isLeader
        for member in others where openLinks.contains(member) {
            guard checks.peers.beginRequest(to: member, isUrgent: isUrgent, now: now) else { continue }
            peers.send(.peerRequest(PeerRequest(id: peerRequests.takeID(), .checkReport)), to: member)
        }
    }

    private func copy(of member: Member) -> MemberCopy {
        let latest = checks.peers.latest(of: member.id, at: now)
        let obstacle: String? =
            if !openLinks.contains(member.id) {
                "it is not connected"
            } else if checks.peers.isSilent(member.id, at: now) {
                "it does not respond"
            } else {
                nil
            }
        return MemberCopy(
            name: member.nodeName.isEmpty ? member.address : member.nodeName, store: latest?.store ?? member.store,
            report: latest?.report, obstacle: obstacle)
    }

    func publishChecks() {
        let name = identity.member.nodeName
        let own = MemberCopy(name: name, store: identity.member.store, report: ownCheckReport, obstacle: nil)
        checks.summarize([own] + otherMembers.map(copy), through: condition.isHalted ? core.commit : applied, now: now)
        let isScheduled = options.checkInterval > .zero
        let delay = checkTime.duration(since: checks.own.record.completedAt) - options.checkInterval
        let published = CheckStatus(
            checks.summary, own: own, interval: options.checkInterval, overdue: isScheduled ? max(delay, .zero) : .zero)
        status.board.update { $0.checks = published }
    }
}
