import VikNode
import VikPlatform
import VikStorageTestSupport
import VikStoreTools
import VikTestSupport
import VikWire

/// Recovery of a cluster from a single member, as with `vikdb recover`.
extension Simulation {
    private static let recoveryTime: UnixTime = 1_800_000_000

    /// Occasionally, the disk of a node that has just crashed is copied and recovered as a separate cluster, as if the
    /// others never came back. It may run as a drill, which must not affect the simulated cluster.
    func recoverCopy(of node: SimulatedNode) {
        guard node.process == nil, node.rollback == nil else { return }
        guard let recovered = recover(node, on: node.disk.copy(), fences: hasDrills)?.configuration else { return }
        coverage[.recoveries] += 1
        if hasDrills { startDrill(with: recovered) }
    }

    /// All nodes lose power, a majority of the disks appear lost for good, and an operator recovers the most up-to-date
    /// survivor. The new cluster grows under faults, while former members come back, with their old disks or empty
    /// ones, until their machines are needed. Neither cluster may ever accept the other's messages.
    func loseMajority() {
        endFaults(restarting: false)
        clients.isIssuing = false
        for node in nodes { crash(node, restartAfter: nil) }
        // Drain the events that were scheduled for the former cluster.
        run(for: 3_000_000)
        for node in nodes {
            crash(node, restartAfter: nil)
            node.isRestartDue = false
        }
        let (voters, quorum) = voters(of: oracle.configuration)
        let left = voters.shuffled(using: &random).prefix(max(0, voters.count - quorum))
        let fences = chance(60)
        guard violation == nil, nodes.allSatisfy({ $0.rollback == nil }),
            let survivor = left.compactMap({ node in lastPlace(of: node).map { (node, $0) } })
                .max(by: { $0.1 < $1.1 })?.0,
            let successor = recover(survivor, on: survivor.disk, fences: fences)
        else { return }
        coverage[.successions] += 1
        trace.note(23, UInt64(survivor.position), text: "\(survivor.nodeName) goes on alone")
        begin(successor, with: survivor)
        survivor.claims = Claims()
        survivor.formerStore = nil
        start(survivor)
        for node in nodes where node.isFormer {
            node.hasSuccessor = fences
            bringBackFormer(node)
        }
        startClients()
        isFaulty = true
        hostility = profile
        // As elsewhere, added members and lost disks must not combine into a majority.
        hostility.faults.removeAll { $0 == .wipe || $0 == .zombie }
        scheduleFault()
        scheduleGrowth()
        run(for: profile.faultyTime / 2)
    }

    /// Ends a node as its program does. A service manager may then try to start it again.
    func retire(_ node: SimulatedNode, because failure: StorageError) {
        guard node.isFormer, node.hasSuccessor else { return fail("\(node.nodeName) retires without a successor") }
        coverage[.retirements] += 1
        crash(node, restartAfter: draw(10_000...500_000))
        preventRestart(of: node, after: failure)
    }

    /// A node whose first dial finds the successor within a second has cast no vote, not even for itself. So such nodes
    /// elect no leader, and acknowledge nothing.
    func checkAbstention(of process: SimulatedProcess, dialling member: MemberID) {
        guard now < process.firstSecondEndsAt, process.untriedPeers.contains(member) else { return }
        let state = process.shell.core.hardState
        let isOldVote = state.term == process.hardStateAtStart.term && state.vote == process.hardStateAtStart.vote
        if state.vote != .none, !isOldVote { fail("\(process.node.nodeName) has voted before it found its successor") }
    }

    private func lastPlace(of node: SimulatedNode) -> LogPlace? {
        try? survivor(on: node.disk).last
    }

    private func bringBackFormer(_ node: SimulatedNode) {
        let former = node.member
        // If none of the founders had a disk left, they would bootstrap a cluster, and rightly so.
        if chance(20), nodes.contains(where: { $0 !== node && $0.isFormer && $0.isFounder && $0.store != .zero }) {
            wipe(node, restartAfter: nil)
        }
        if chance(80) { scheduleStart(of: node, after: draw(0...1_000_000)) }
        if chance(70) {
            schedule(after: draw(0...profile.faultyTime / 2)) { [unowned self] in takeAway(node, former) }
        }
    }

    /// The operator adds machines until the new cluster can tolerate losing one.
    private func scheduleGrowth() {
        schedule(after: draw(100_000...400_000)) { [unowned self] in
            guard isFaulty, let configuration = oracle.configuration else { return }
            if configuration.members.count < 3, let leader = leaderPosition,
                let spare = nodes.first(where: { $0.member == .none })
            {
                coverage[.successorsGrown] += 1
                ask(.setMember(nodeName: spare.nodeName, address: spare.address, becomesVoter: true), at: leader)
            }
            scheduleGrowth()
        }
    }

    private func survivor(on disk: MemoryFileSystem) throws(StorageError) -> StoreRecovery {
        try StoreRecovery.open(
            logDirectory: SimulatedNode.logDirectory, tableDirectory: SimulatedNode.tableDirectory, fileSystem: disk,
            logOptions: profile.logOptions, engineOptions: profile.engineOptions)
    }

    /// Recovers a member's disk, sometimes interrupted by a power loss. No committed data may be missing.
    ///
    /// - Returns: the oracle for the new cluster; nil if there is nothing to recover.
    private func recover(_ node: SimulatedNode, on disk: MemoryFileSystem, fences: Bool) -> SafetyOracle? {
        // Recovery writes tables, so the operator makes room first.
        disk.capacity = .max
        let last: LogPlace
        let index: LogIndex
        do throws(StorageError) {
            last = try survivor(on: disk).last
            let predecessor = fences ? try survivor(on: disk).configuration.clusterID : nil
            if chance(30) {
                disk.crashAfter(calls: .random(in: 0..<100, using: &random))
                _ = try? survivor(on: disk).forceNewCluster(
                    at: Self.recoveryTime, succeeding: predecessor, using: &random)
                disk.crash(keep: drawKeep(), using: &random)
            }
            index = try survivor(on: disk).forceNewCluster(
                at: Self.recoveryTime, succeeding: predecessor, using: &random)
        } catch {
            // An empty log, or a store that is not on record.
            if case .incompatible = error { return nil }
            fail("the last member \(node.nodeName) cannot be recovered: \(error)")
            return nil
        }
        let configuration: Configuration?
        let state: ClusterModel
        do {
            let recovered = try OpenedNode.open(
                logDirectory: SimulatedNode.logDirectory, tableDirectory: SimulatedNode.tableDirectory,
                fileSystem: disk, logOptions: profile.logOptions, engineOptions: profile.engineOptions)
            configuration = recovered.state.configurations.last?.configuration
            state = try ClusterModel(of: recovered.engine)
        } catch {
            fail("the last member \(node.nodeName) does not start after its recovery: \(error)")
            return nil
        }
        guard let configuration, configuration.clusterID != oracle.configuration?.clusterID,
            configuration.members.count == 1
        else {
            fail("the last member \(node.nodeName) is still one of several")
            return nil
        }
        // The oracle cannot check the state if the log ends in uncommitted entries.
        if oracle.committedEntry(at: last.index)?.term == last.term {
            let expected = oracle.model.range(from: "", to: "", at: last.index)
            guard state.values.count == expected.count,
                expected.allSatisfy({ state.told(Array($0.key.utf8)) == oracle.model.get($0.key, at: last.index) })
            else {
                fail("the last member \(node.nodeName) lost something of what it had at entry \(last.index)")
                return nil
            }
        }
        return SafetyOracle(configuration, after: index, state)
    }
}
