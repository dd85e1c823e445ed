import VikNode
import VikPlatform
import VikStorage
import VikTestSupport
import VikWire

/// Disks that are rolled back to an earlier state, as by restoring a backup or a virtual machine snapshot.
///
/// Raft guarantees nothing once a voter has forgotten votes and acknowledged entries: together with a node that lacks
/// an entry, it may elect a leader without that entry. A restarted node votes immediately, so this cannot be detected
/// in time. Random rollbacks therefore happen only while a majority, not counting this node, holds everything the store
/// has promised since the copy: see ``mayForget(_:since:)``. Every later quorum includes one of those voters, so the
/// store is no worse than one that was offline, and all checks remain valid, whichever node fails next and whether or
/// not a leader notices.
extension Simulation {
    /// Longer than any message is in flight, so the store's earlier messages have either arrived or been lost.
    private static let restoringTime: UInt64 = 600_000
    private static let pauseBetweenAttempts: UInt64 = 100_000
    private static let maxAttempts = 30

    /// A copy of a node's durable data, to be restored with ``rollBack(_:to:restartAfter:)``.
    package func copyDisk(of node: SimulatedNode) -> MemoryFileSystem {
        node.disk.durableCopy()
    }

    /// Replaces the node's disk with an older copy, regardless of the other nodes' state.
    package func rollBack(_ node: SimulatedNode, to copy: MemoryFileSystem, restartAfter delay: UInt64) {
        crash(node, restartAfter: delay)
        putBack(copy, at: node, isLogAlone: false)
    }

    /// The copy is not checked against the newer disk's claims.
    private func putBack(_ copy: MemoryFileSystem, at node: SimulatedNode, isLogAlone: Bool) {
        trace.note(
            20, UInt64(node.position), text: "\(node.nodeName)'s \(isLogAlone ? "log" : "disk") is an older copy")
        node.rollback = Rollback(
            newer: ShelvedStore(disk: node.disk, store: node.store, claims: node.claims), isOfLogAlone: isLogAlone)
        if isLogAlone {
            node.disk = node.disk.copy()
            node.disk.replaceFiles(in: SimulatedNode.logDirectory, with: copy)
        } else {
            node.disk = copy
        }
        node.claims = Claims()
        node.isTrusted = false
    }

    // MARK: Random rollbacks

    /// Copies a random node's disk, and later stops the node to restore the copy. Only one node is affected at a time.
    func scheduleBackup() {
        schedule(after: draw(50_000...800_000)) { [unowned self] in
            guard isFaulty else { return }
            let node = nodes.randomElement(using: &random)!
            // A log and tables from different times are not a valid backup.
            guard node.rollback == nil else { return scheduleBackup() }
            let backup = ShelvedStore(disk: copyDisk(of: node), store: node.store, claims: Claims())
            schedule(after: draw(50_000...1_000_000)) { [unowned self] in
                guard isFaulty, node.process != nil, nodes.allSatisfy({ $0.rollback == nil }) else {
                    return scheduleBackup()
                }
                crash(node, restartAfter: nil)
                schedule(after: Self.restoringTime) { [unowned self] in
                    restore(backup, at: node, attempts: Self.maxAttempts)
                }
            }
        }
    }

    private func restore(_ backup: ShelvedStore, at node: SimulatedNode, attempts: Int) {
        // Once the faults have ended, the node starts with its current disk.
        guard isFaulty, node.process == nil else { return scheduleBackup() }
        if mayForget(node, since: backup) {
            coverage[.rollbacks] += 1
            putBack(backup.disk, at: node, isLogAlone: chance(40))
        } else if attempts > 0 {
            return schedule(after: Self.pauseBetweenAttempts) { [unowned self] in
                restore(backup, at: node, attempts: attempts - 1)
            }
        }
        start(node)
        noteWhoKnows(of: node)
        scheduleBackup()
    }

    /// Whether enough other voters for a majority hold everything that a stopped node has promised since `backup`.
    ///
    /// - **Entries**: every index that its log ever reached is committed and durable on each of them. So nothing
    ///   committed with its help is lost, and a leader cannot commit anything on a stale acknowledgement.
    /// - **Votes**: their disks have seen every term in which it sent a message, and they follow a leader. So no node
    ///   can still be elected in those terms, and it cannot vote twice.
    /// - **Members**: the copy knows the current members. Otherwise it might count a majority of former members.
    ///
    /// The copy must also hold only committed entries. If it held as many other entries as the store had acknowledged,
    /// a leader would mistake them for the acknowledged ones, and would not repair the log during its term.
    private func mayForget(_ node: SimulatedNode, since backup: ShelvedStore) -> Bool {
        guard node.isTrusted, node.store == backup.store,
            let leader = leaderPosition.flatMap({ nodes[$0].process?.shell.core })
        else { return false }
        let (voters, quorum) = voters(of: oracle.configuration)
        let others = voters.filter { $0 !== node && $0.process != nil }
        let claims = node.claims
        guard others.count >= quorum,
            others.allSatisfy({ other in
                let core = other.process!.shell.core
                return other.isTrusted && !other.isPaused && core.leader == leader.id && core.term == leader.term
                    && other.claims.term >= claims.term && core.applicable >= claims.reach
            }), let log = durableLog(on: backup.disk)
        else { return false }
        return log.hardState.commit >= oracle.configurationIndex && log.lastIndex < claims.durable
            && oracle.committedEntry(at: log.lastIndex)?.term == log.termRuns.last?.term ?? log.baseTerm
    }

    // MARK: Detection

    /// Records whether the store has acknowledged more to a leader than it now holds. That leader must not treat the
    /// store as intact.
    private func noteWhoKnows(of node: SimulatedNode) {
        guard let process = node.process, let leader = leaderPosition.flatMap({ nodes[$0].process }),
            let known = leader.shell.core.acknowledgedLog(of: node.member), known.store == node.store,
            known.index > process.shadow.last
        else { return }
        node.rollback?.knownInTerm = known.term
    }

    /// A loss can be detected only by the leader of a term in which the store acknowledged entries.
    func noteCatchingUp(of node: SimulatedNode, _ core: borrowing RaftCore) {
        guard let newer = node.rollback?.newer.claims,
            node.claims.term > newer.term || core.applicable >= newer.durable
        else { return }
        coverage[.rollbacksUnnoticed] += 1
        node.rollback = nil
    }

    /// Handles a node that stopped because a leader detected its rollback. A directed test acts as the operator itself.
    func noticeRollback(of process: SimulatedProcess, _ failure: StorageError) {
        guard case .acknowledged? = process.shell.core.storeLoss else {
            return fail("\(process.node.nodeName) stopped, but no majority has lost anything: \(failure)")
        }
        coverage[.rollbacksNoticed] += 1
        process.node.rollback?.isNoticed = true
        crash(process.node, restartAfter: profile.restoresBackups ? draw(10_000...500_000) : nil)
        preventRestart(of: process.node, after: failure)
    }

    /// A node rejects to start if its tables hold entries that its rolled-back log lacks.
    ///
    /// - Returns: whether `error` reports that case.
    func noticeOlderLog(of node: SimulatedNode, _ error: StorageError) -> Bool {
        guard node.rollback?.isOfLogAlone == true, case .corrupt(SimulatedNode.logDirectory, _, _) = error else {
            return false
        }
        coverage[.olderLogsRejected] += 1
        node.rollback?.isNoticed = true
        scheduleStart(of: node, after: draw(10_000...500_000))
        return true
    }

    /// Follows docs/disaster-recovery.md before restarting a node that stopped because of an older copy: restores the
    /// newer directories, or uses empty ones if the other nodes are healthy.
    func replaceOlderCopy(of node: SimulatedNode) {
        guard let rollback = node.rollback, rollback.isNoticed else { return }
        // Disks are never lost in runs that permanently remove members.
        if profile.spareCount == 0, chance(50), mayLoseDisk(node) { return wipe(node, restartAfter: nil) }
        trace.note(22, UInt64(node.position), text: "\(node.nodeName) has its newer disk again")
        // Every message that the copy has sent is from a term that the newer disk knows; see noteCatchingUp.
        node.disk = rollback.newer.disk
        node.claims = rollback.newer.claims
        node.rollback = nil
    }
}
