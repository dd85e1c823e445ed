import Glibc
import VikNode
import VikPlatform
import VikStorage
import VikTestSupport
import VikWire

/// The faults injected during the fault phase of a run.
extension Simulation {
    func startFaults() {
        isFaulty = true
        hasOperator = true
        scheduleFault()
        if profile.requestsChecks { scheduleRequestedCheck() }
        if profile.failsReads { scheduleReadFault() }
        if profile.restoresBackups { scheduleBackup() }
    }

    func scheduleFault() {
        guard !hostility.faults.isEmpty else { return }
        schedule(after: draw(profile.faultPause)) { [unowned self] in
            guard isFaulty else { return }
            inject(hostility.faults.randomElement(using: &random)!)
            scheduleFault()
        }
    }

    private func inject(_ fault: SimulationProfile.Fault) {
        let node = nodes.randomElement(using: &random)!
        trace.note(13, UInt64(node.position), text: "fault: \(fault)")
        switch fault {
        case .crash:
            crash(node, restartAfter: draw(10_000...1_500_000))
            if chance(hasDrills ? 60 : 20) { judging(node) { recoverCopy(of: node) } }
        case .leave: crash(node, restartAfter: draw(1_000_000...6_000_000))
        case .cutAppends:
            coverage[.appendsCutOff] += 1
            for peer in nodes where peer !== node && chance(80) {
                network.cutAppends(from: node.position, to: peer.position)
            }
            schedule(after: draw(100_000...2_000_000)) { [unowned self] in network.healAppends() }
        case .crashMany:
            for node in nodes where chance(70) { crash(node, restartAfter: draw(10_000...800_000)) }
        case .stop:
            guard let process = node.process else { return }
            process.isStopping = true
            at(process, after: 0) { [unowned self] in
                process.gateway?.stop()
                arrive(.stop, at: process)
            }
        case .pause:
            pause(node)
            schedule(after: draw(profile.pauseTime)) { [unowned self] in resume(node) }
        case .slowDisk:
            coverage[.slowDisks] += 1
            node.slowness = draw(10...100)
            schedule(after: draw(100_000...1_500_000)) { node.slowness = 1 }
        case .hungLane:
            hang(Lane.allCases.randomElement(using: &random)!, of: node.position, for: draw(100_000...4_000_000))
        case .slowLane:
            let lane = Lane.allCases.randomElement(using: &random)!
            slowDown(lane, of: node.position, by: draw(10...100), for: draw(100_000...3_000_000))
        case .diskError:
            guard let process = node.process else { return }
            // Two errors may hit both attempts of a check to read a file.
            if process.hasHadDiskError { hasHadReadFault = true }
            process.hasHadDiskError = true
            node.expectsFailure = true
            node.disk.failCall(after: Int.random(in: 0..<20, using: &random), code: chance(70) ? EIO : ENOSPC)
        case .isolate: partition([[node.position], nodes.map(\.position).filter { $0 != node.position }])
        case .split:
            let side = nodes.map { _ in chance(50) }
            partition([true, false].map { value in nodes.map(\.position).filter { side[$0] == value } })
        case .bridge:
            let others = nodes.map(\.position).filter { $0 != node.position }
            let side = nodes.map { _ in chance(50) }
            partition([true, false].map { value in [node.position] + others.filter { side[$0] == value } })
        case .oneWay:
            coverage[.oneWayLinks] += 1
            for peer in nodes where peer !== node && chance(60) {
                if chance(50) {
                    network.cut(from: node.position, to: peer.position)
                } else {
                    network.cut(from: peer.position, to: node.position)
                }
            }
            scheduleHeal()
        case .changeMembers: changeMembers()
        case .replaceMember: replaceMember()
        case .moveMember: moveMember()
        case .clone: cloneMember(node)
        case .shrinkQuorum: shrinkQuorum()
        case .handOver: handOver()
        case .cutSnapshots:
            for node in nodes { if let process = node.process { cutSnapshotLinks(of: process) } }
        case .wipe:
            guard node.process != nil, mayLoseDisk(node) else { return }
            wipe(node, restartAfter: draw(10_000...1_000_000))
        case .zombie:
            guard let node = nodes.first(where: { $0.formerStore != nil && $0.rollback == nil }), mayLoseDisk(node)
            else { return }
            bringBack(node, restartAfter: draw(10_000...1_000_000))
        }
    }

    /// Whether a majority of the others can record another store for a node.
    func mayLoseDisk(_ node: SimulatedNode) -> Bool {
        let (voters, quorum) = voters(of: oracle.configuration)
        return voters.count { $0 !== node && remembers($0) && !isBeingReplaced($0) } >= quorum
    }

    /// Whether a node is trusted and its disk has the current configuration as committed. No leader can be elected
    /// without a majority of such nodes, because a member recognizes a replacement store only once it knows of the
    /// replacement.
    private func remembers(_ node: SimulatedNode) -> Bool {
        node.isTrusted && (durableLog(on: node.disk)?.hardState.commit ?? 0) >= oracle.configurationIndex
    }

    /// Whether a configuration that is or may yet be committed records another store for a node, whose vote then does
    /// not count. This happens if its former disk comes back just after the replacement was accepted.
    private func isBeingReplaced(_ node: SimulatedNode) -> Bool {
        guard let former = node.formerStore?.store else { return false }
        return nodes.contains { holder in
            guard let core = holder.process?.shell.core else {
                guard let entry = durableLog(on: holder.disk)?.configurations.last else { return false }
                return entry.index >= oracle.configurationIndex
                    && (try? Configuration(from: entry.payload))?.member(node.member)?.store == former
            }
            return core.lastIndex >= oracle.configurationIndex
                && core.configuration?.member(node.member)?.store == former
        }
    }

    private func partition(_ groups: [[Int]]) {
        coverage[.partitions] += 1
        network.split(groups)
        scheduleHeal()
    }

    private func scheduleHeal() {
        noticeCuts()
        schedule(after: draw(50_000...2_000_000)) { [unowned self] in network.heal() }
    }

    /// Ends the faults: heals the links, restores disk speed and, if `restarting`, starts the nodes that are down.
    func endFaults(restarting: Bool) {
        trace.note(14, text: "calm")
        isFaulty = false
        network.heal()
        network.healAppends()
        hostility.lossChance = 0
        hostility.duplicationChance = 0
        hostility.longDelayChance = 0
        hostility.delay = 50...400
        hostility.syncTime = 100...2_000
        for node in nodes {
            if node.original != nil { crash(node, restartAfter: nil) }
            node.slowness = 1
            for lane in node.process?.lanes ?? [] {
                lane.hangsUntil = 0
                lane.slowdown = (1, 0)
            }
            node.disk.failCall(after: 1 << 40, code: 0)
            node.disk.capacity = .max
            node.disk.readFault = nil
            resume(node)
            guard node.process == nil else { continue }
            node.isRestartDue = false
            if restarting { schedule(after: draw(0...100_000)) { [unowned self] in start(node) } }
        }
        staff()
    }
}
