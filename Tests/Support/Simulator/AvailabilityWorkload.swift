import NIOCore
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

extension SimulationProfile {
    /// The profile for a seed of the ``AvailabilityWorkload``. Its timeouts are a fifth of those in production, and its
    /// disks are so slow that a few clients overload them.
    init(availabilitySeed seed: UInt64) {
        var random = SplitMix64(seed: seed ^ 0xa7a1_ab1e)
        self.init(seed: seed, nodeCount: [3, 3, 5].randomElement(using: &random)!)
        func pick<Value>(_ values: Value...) -> Value { values.randomElement(using: &random)! }
        clientCount = 2
        thinkTime = 10_000...100_000
        maxPaddingBytes = 200
        usesCodec = pick(false, true)
        // Any of the three may be the bottleneck.
        nanosecondsPerByte = [.log: pick(20, 400), .apply: pick(20, 400), .background: pick(100, 400, 1_000)]
        nodeOptions.requestWait = 100
        nodeOptions.laneStallTime = 100
        nodeOptions.writeStallTime = 40
        nodeOptions.successorLag = 20
        nodeOptions.stallCalmTime = 200
        nodeOptions.windowBytes = 64 << 10...512 << 10
        nodeOptions.maxApplyEntries = 64
        nodeOptions.maxApplyBytes = 128 << 10
        nodeOptions.logTailBytes = 1 << 20
        nodeOptions.snapshotChunkBytes = 64 << 10
        nodeOptions.raft.electionTimeouts = 20...40
        nodeOptions.raft.appendBytes = 64 << 10
        nodeOptions.raft.maxInflightBytes = 1 << 20
        nodeOptions.raft.entryCacheBytes = 512 << 10
        nodeOptions.raft.maxInflightAppends = 64
        logOptions = LogOptions(segmentBytes: 256 << 10)
        engineOptions.memtableMaxBytes = 256 << 10
        engineOptions.maxUnflushedLogBytes = 1 << 20
        engineOptions.maxTableBytes = 256 << 10
        engineOptions.level1Bytes = 1 << 20
        engineOptions.mergeSliceBytes = 64 << 10
        engineOptions.level0MergeTables = 4
        engineOptions.level0SlowdownTables = 12
        engineOptions.level0StallTables = 20
        switch AvailabilityWorkload.Load(seed: seed) {
        case .largeValues, .touches: break
        // With slower merges these writers would take even the part of the pace that is kept for small writes.
        case .mixedSizes: nanosecondsPerByte = [.log: 400, .apply: 20, .background: 100]
        case .coldBatches:
            readTime = pick(2_000, 4_000)
            engineOptions.blockCacheBytes = 512 << 10
            nanosecondsPerByte = [.log: 20, .apply: 20, .background: 100]
        case .tokenChanges: syncTime = 5_000...10_000
        }
    }
}

/// A run that checks availability while the faults last (invariants 45 and 46). A ``Load`` overloads the cluster, and
/// other clients give up early. Then one lane of one node hangs or is slow, or the logs of any set of nodes, or the
/// leader's large frames are lost, or one node cannot read its tables. Bound to its simulation.
///
/// Without a fault, no renewal, small write or read may be rejected or take longer than ``healthyBound``, no node may
/// report a stall, and the leader must stay. With one in a minority, each must succeed at the other nodes within
/// ``faultyBound``. No node may stay ready for that long unless a renewal is committed.
///
/// One bulk write can use up most of the room that these tiny memtables keep for small writes. At the very low pace
/// that follows, a transaction of a few keys costs seconds, so writes then have the ``faultyBound`` too.
final class AvailabilityWorkload {
    /// In microseconds, like the rest.
    private static let healthyBound: UInt64 = 400_000
    /// A majority sets the pace, so a read at another follower may have to wait for a whole flush there.
    private static let healthyReadBound: UInt64 = 900_000
    static let faultyBound: UInt64 = 3_000_000
    /// How long a fault may still have effects after it has ended.
    private static let recovery: UInt64 = 4_000_000
    /// The pause after reads have failed for twice the ``faultyBound``.
    private static let longestRetryPause: UInt64 = 6_400_000
    static let bulkBytes = 40_000

    unowned let simulation: Simulation
    private var faulty: [SimulatedNode] = []
    /// Until then a majority is faulty or recovering, so that nothing has to succeed.
    private var outageEnd: UInt64 = 0
    /// The cluster is healthy from then on, until the next fault.
    private(set) var healthySince: UInt64 = 0
    /// When the leader's pace was last seen to be very low.
    private var lowPaceAt: UInt64 = 0
    private var nextClient = 1_000

    init(in simulation: Simulation) {
        self.simulation = simulation
    }

    var now: UInt64 { simulation.now }

    func run() {
        guard simulation.startCluster() != nil else { return simulation.fail("the cluster does not start") }
        simulation.run(for: 500_000)
        simulation.startClients()
        start(Load(seed: simulation.profile.seed))
        for _ in 0..<4 { probe("a write to a popular key") { [self] in put("hot", bytes: 10) } }
        // Other clients delete ranges from "k" on, behind which a write would have to wait.
        probe("a small write") { [self] in put("flag", bytes: 100) }
        probe("a read") { (.get(key: "flag", .linearizable), nil) }
        for _ in 0..<4 { giveUpEarly() }
        holdLease()
        abandonLease()
        checkReadiness(notReadyAt: simulation.nodes.map { _ in now })

        checkHealthy(for: 3_000_000)
        injectFault()
        simulation.run(for: healthySince - now)
        simulation.finish()
    }

    // MARK: Faults

    /// Overload alone is no fault.
    private func checkHealthy(for time: UInt64) {
        let term = simulation.oracle.committed.last?.term
        simulation.run(within: time) {
            for node in simulation.nodes where now % 16 == 0 {
                let status = node.process!.board.status
                if let stall = status.diskStall ?? status.applyStall { simulation.fail("\(node.nodeName): \(stall)") }
            }
            return false
        }
        if simulation.oracle.committed.last?.term != term { simulation.fail("a busy leader was replaced") }
    }

    private func injectFault() {
        guard let leader = simulation.leaderPosition else { return simulation.fail("a busy cluster has no leader") }
        if simulation.profile.seed % 7 == 3 { return loseLargeFrames(of: leader) }
        if simulation.profile.seed % 7 == 6 { return failTableReads(leader: leader) }
        if simulation.chance(30) { return delayLogs(leader: leader) }
        let position =
            simulation.chance(75) ? leader : Int.random(in: simulation.nodes.indices, using: &simulation.random)
        let lane = Lane.allCases.randomElement(using: &simulation.random)!
        let time = 2 * Self.faultyBound
        if simulation.chance(65) {
            simulation.hang(lane, of: position, for: time)
        } else {
            simulation.slowDown(lane, of: position, by: pick(5, 30, 200), for: time)
        }
        faulty = [simulation.nodes[position]]
        healthySince = now + time + Self.recovery
        simulation.run(for: time)
        if position == leader, simulation.leaderPosition != leader { simulation.coverage[.stalledLeaders] += 1 }
    }

    private func failTableReads(leader: Int) {
        let time = 2 * Self.faultyBound
        let position = pick(leader, Int.random(in: simulation.nodes.indices, using: &simulation.random))
        faulty = [simulation.nodes[position]]
        healthySince = now + time + Self.recovery + Self.longestRetryPause
        simulation.failTableReads(of: position, for: time)
        simulation.run(for: time)
    }

    private func loseLargeFrames(of leader: Int) {
        let time = 2 * Self.faultyBound
        faulty = [simulation.nodes[leader]]
        healthySince = now + time + Self.recovery
        simulation.loseLargeFrames(from: [leader])
        simulation.run(for: time)
        simulation.loseLargeFrames(from: [])
        simulation.coverage[.leadersWithSmallMTU] += 1
    }

    /// The leader's log is slow, or every log, or those of a random set of nodes are slow or hang.
    private func delayLogs(leader: Int) {
        let nodes = simulation.nodes
        let time = 2 * Self.faultyBound
        faulty = pick([nodes[leader]], nodes, nodes.filter { _ in simulation.chance(60) })
        healthySince = now + time + Self.recovery
        if 2 * faulty.count > nodes.count { outageEnd = healthySince }
        let hangs = simulation.chance(25)
        let term = simulation.oracle.committed.last?.term
        for node in faulty where hangs { simulation.hang(.log, of: node.position, for: time) }
        for node in faulty where !hangs { simulation.delaySyncs(of: node.position, by: 250_000, for: time) }
        simulation.run(for: time)
        simulation.coverage[.slowLogs] += 1
        if faulty.map(\.position) == [leader], simulation.leaderPosition == leader {
            simulation.fail("the only node with a slow log still leads")
        }
        if faulty.count == nodes.count, !hangs, simulation.oracle.committed.last?.term != term {
            simulation.fail("the leader was replaced although all logs are equally slow")
        }
    }

    /// - Parameter notReadyAt: when each node was last seen not to be ready.
    private func checkReadiness(notReadyAt: [UInt64], renewal: (index: LogIndex, at: UInt64)? = nil) {
        guard simulation.clients.isIssuing else { return }
        let index = simulation.oracle.committed.last { $0.kind == .lease }?.index ?? 0
        let renewedAt = renewal.flatMap { $0.index == index ? $0.at : nil } ?? now
        var notReadyAt = notReadyAt
        for node in simulation.nodes {
            let status = node.process!.board.status
            if node.position == simulation.leaderPosition, node.process!.shell.isPaceVeryLow { lowPaceAt = now }
            if status.leaderID == nil || status.complaint != nil { notReadyAt[node.position] = now }
            guard now - max(renewedAt, notReadyAt[node.position]) > Self.faultyBound else { continue }
            return simulation.fail("\(node.nodeName) is ready, but no renewal is committed")
        }
        after(50_000...50_000) { [self] in checkReadiness(notReadyAt: notReadyAt, renewal: (index, renewedAt)) }
    }

    // MARK: Clients

    typealias Request = (kind: SimulatedRequest.Kind, requestID: UInt64?)

    func pick<Value>(_ values: Value...) -> Value { values.randomElement(using: &simulation.random)! }

    func healthyNode() -> SimulatedNode {
        let healthy = simulation.nodes.filter { node in !faulty.contains { $0 === node } }
        return (healthy.isEmpty ? simulation.nodes : healthy).randomElement(using: &simulation.random)!
    }

    func put(_ key: String, bytes: Int) -> Request {
        let (kind, requestID) = simulation.makePut(key, bytes: bytes)
        return (kind, requestID)
    }

    func send(
        _ request: Request, to node: SimulatedNode, timeout: UInt64? = nil, then: @escaping (AnyOutcome?) -> Void
    ) {
        guard simulation.clients.isIssuing else { return }
        nextClient += 1
        let requestID = simulation.issue(
            request.kind, client: nextClient, at: node, requestID: request.requestID, forwards: true, timeout: timeout)
        simulation.clients.continuations[requestID] = then
    }

    func after(_ pause: ClosedRange<UInt64>, _ action: @escaping () -> Void) {
        simulation.schedule(after: simulation.draw(pause), action)
    }

    /// Abandons a large write and at once sends a small one to the same key, which must not be overwritten by it; or
    /// abandons a read from a table.
    private func giveUpEarly() {
        let node = simulation.nodes.randomElement(using: &simulation.random)!
        let key = "bulk\(simulation.draw(0...39))"
        let next: (AnyOutcome?) -> Void = { [self] _ in after(0...100_000, giveUpEarly) }
        guard simulation.chance(10) else {
            return send((.get(key: key, .stale), nil), to: node, timeout: simulation.draw(500...20_000), then: next)
        }
        send(put(key, bytes: Self.bulkBytes), to: node, timeout: pick(1_000, 30_000)) { [self] _ in
            send(put(key, bytes: 10), to: node, then: next)
        }
        // Some do not even wait for that.
        if simulation.chance(50) { after(500...1_000) { [self] in send(put(key, bytes: 10), to: node) { _ in } } }
    }

    /// Repeats a request until it succeeds, and checks how long that takes.
    private func insist(
        _ what: String, _ request: @escaping () -> Request, since: UInt64? = nil, then: @escaping (AnyOutcome) -> Void
    ) {
        let start = since ?? now
        let node = healthyNode()
        let sent = request()
        send(sent, to: node, timeout: Self.faultyBound / 3) { [self] outcome in
            let isHealthy = start >= healthySince && (start > lowPaceAt || !sent.kind.isPaced)
            let waited = now - min(now, max(start, outageEnd))
            let isAtFollower = simulation.leaderPosition != node.position
            let bound = if case .get = sent.kind, isAtFollower { Self.healthyReadBound } else { Self.healthyBound }
            // Beside 120 small writers, a small write has only a 120th of their share.
            let slack = Load(seed: simulation.profile.seed) == .mixedSizes ? Self.healthyBound : 0
            if waited > (isHealthy ? bound + slack : Self.faultyBound) {
                return simulation.fail("\(what) at \(node.nodeName) has waited for \(now - start) us")
            }
            switch outcome {
            case .written, .served:
                simulation.coverage[.probesBesideBulk] += 1
                if !isHealthy { simulation.coverage[.probesBesideFault] += 1 }
                then(outcome!)
            case _ where isHealthy:
                simulation.fail(
                    "\(what) at \(node.nodeName) of a healthy cluster ends as \(String(describing: outcome))")
            default: after(10_000...30_000) { [self] in insist(what, request, since: start, then: then) }
            }
        }
    }

    private func probe(_ what: String, _ request: @escaping () -> Request) {
        insist(what, request) { [self] _ in after(20_000...200_000) { [self] in probe(what, request) } }
    }

    private func grantLease(for time: UInt64, then: @escaping (LeaseID) -> Void) {
        insist("a grant", { (.lease(.grant(ttl: .milliseconds(time / 1_000))), nil) }) { outcome in
            if case .written(let index, .leased(.granted(let lease))) = outcome {
                then(lease ?? LeaseID(grantedAt: index))
            }
        }
    }

    private func holdLease() {
        func renew(_ lease: LeaseID) {
            insist("a renewal", { (.lease(.renew([lease])), nil) }) { [self] outcome in
                guard case .written(_, .leased(.renewed(_, gone: []))) = outcome else {
                    return simulation.fail("lease \(lease) has ended although it was renewed in time")
                }
                after(50_000...200_000) { renew(lease) }
            }
        }
        grantLease(for: Self.faultyBound + 500_000, then: renew)
    }

    private func abandonLease() {
        let lifetime: UInt64 = 1_000_000
        // A new leader finds due leases only in its first scan of the due keys, which takes a second on that disk.
        let bound = lifetime + Self.faultyBound + (Load(seed: simulation.profile.seed) == .coldBatches ? 1_000_000 : 0)
        grantLease(for: lifetime) { [self] lease in
            after(300_000...600_000, abandonLease)
            simulation.schedule(after: bound) { [self] in
                guard now > outageEnd + bound || outageEnd == 0 else { return }
                guard simulation.oracle.model.newest.leases[lease] == nil else {
                    return simulation.fail("lease \(lease) of a dead holder has not expired")
                }
                simulation.coverage[.leasesOfDeadHolders] += 1
            }
        }
    }
}

extension SimulatedRequest.Kind {
    fileprivate var isPaced: Bool {
        switch self {
        case .get, .lease(.renew): false
        default: true
        }
    }
}
