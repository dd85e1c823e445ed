import VikNode
import VikPlatform
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Checks promises about time while the faults last. They are measured in *available* time, during which some leader
/// could have accepted a renewal. Bound to its workload.
final class TimelinessCheck {
    /// A key or a lease, and the available time by which it must be gone, before allowances.
    private struct Promise {
        let deadline: UInt64
        /// ``TimelinessCheck/allowance`` when it was made.
        let allowance: UInt64
    }

    /// In microseconds, like the rest.
    private static let interval: UInt64 = 5_000
    /// How late anything may expire, and how much later a key may for each entry that its backlog fills.
    private static let lateness: UInt64 = 250_000
    private static let latenessPerEntry: UInt64 = 6_000
    /// The available time that the cluster's clock may lose when leadership is transferred, or its leader fails.
    private static let lossByTransfer: UInt64 = 30_000
    private static let lossByFailure: UInt64 = 150_000

    private unowned let workload: HTTPWorkload
    private var available: UInt64 = 0
    private var allowance: UInt64 = 0
    private var term: Term = 0
    private var checkedIndex: LogIndex = 0
    /// One key of each entry, with its version.
    private var keys: [(key: [UInt8], version: LogIndex, Promise)] = []
    private var leases: [LeaseID: Promise] = [:]

    init(_ workload: HTTPWorkload) {
        self.workload = workload
    }

    private var simulation: Simulation { workload.simulation }

    /// The node that can accept renewals now.
    var leader: SimulatedNode? {
        guard let node = simulation.leaderPosition.map({ simulation.nodes[$0] }), simulation.isUp(node),
            let core = node.process?.shell.core, core.leadsMajority, !core.isTransferringLeadership
        else { return nil }
        return node
    }

    func start() {
        simulation.schedule(after: Self.interval) { [self] in
            if let core = leader?.process?.shell.core {
                available += Self.interval
                let isPlanned = simulation.profile.faults == [.handOver] && !workload.profile.raisesLevel
                if core.term != term { allowance += isPlanned ? Self.lossByTransfer : Self.lossByFailure }
                term = core.term
                check()
            }
            start()
        }
    }

    private func check() {
        while checkedIndex < simulation.oracle.committedIndex {
            checkedIndex += 1
            notePromises(ofEntry: checkedIndex)
        }
        let backlog =
            UInt64(workload.profile.bulkKeys / simulation.profile.nodeOptions.maxRecordsPerEntry)
            * Self.latenessPerEntry
        let before = keys.count + leases.count
        keys.removeAll { workload.model.newest.values[$0.key]?.version != $0.version }
        leases = leases.filter { workload.model.newest.leases[$0.key] != nil }
        simulation.coverage[.timelyExpiries] += before - keys.count - leases.count
        for (key, _, promise) in keys where isBroken(promise, grace: backlog) {
            simulation.fail("\(String(decoding: key, as: UTF8.self)) is \(available - promise.deadline) us overdue")
        }
        if let (id, promise) = leases.filter({ isBroken($0.value, grace: 0) }).min(by: { $0.key < $1.key }) {
            simulation.fail("lease \(id) is \(available - promise.deadline) us overdue")
        }
    }

    private func isBroken(_ promise: Promise, grace: UInt64) -> Bool {
        available > promise.deadline + allowance - promise.allowance + Self.lateness + grace
    }

    private func notePromises(ofEntry index: LogIndex) {
        func promise(in ttl: ClusterDuration) -> Promise {
            Promise(deadline: available + ttl.milliseconds * 1_010, allowance: allowance)
        }
        guard let entry = simulation.oracle.committedEntry(at: index) else { return }
        if entry.kind == .transaction,
            case .put(let key, _, .limited(let ttl))? = try? Transaction(from: entry.payload).then.last
        {
            keys.append((key, index, promise(in: ttl)))
        }
        if let decision = workload.model.decisions[index], decision.outcome == .then,
            case .touch(let key, let ttl, let version?)? = try? Transaction(from: entry.payload).then.last
        {
            keys.removeAll { $0.key == key }
            keys.append((key, version, promise(in: ttl)))
        }
        guard entry.kind == .lease else { return }
        var renewed = [LeaseID(grantedAt: index)]
        if case .renew(let ids)? = try? LeaseCommand(from: entry.payload) { renewed = ids }
        for id in renewed { leases[id] = workload.model.newest.leases[id].map { promise(in: $0.ttl) } }
    }
}

/// A client that holds a lock: it attaches a key to a lease, renews that for a while, and then revokes it or dies. A
/// renewal that it sends in time to a running node must keep the lease. Bound to its workload.
final class LeaseHolder {
    /// How long a renewal may wait at a running node that follows one and the same available leader, in microseconds.
    private static let maxWait: UInt64 = 1_000_000

    private let number: Int
    private unowned let workload: HTTPWorkload
    private var lease: LeaseID = 0
    /// Whether every request since the last renewal was answered, by a node that never paused.
    private var isUndisturbed = true

    init(number: Int, _ workload: HTTPWorkload) {
        self.number = number
        self.workload = workload
    }

    private var simulation: Simulation { workload.simulation }

    func acquire() {
        workload.after(0...300_000) { [self] in
            let grant = HTTPCall("POST", "/lease", #"{"ttl":2}"#)
            workload.call(grant, at: workload.anyNode()) { [self] response in
                guard response?.status == 200, let id = response?.leaseID else { return acquire() }
                lease = id
                isUndisturbed = false
                let attach = HTTPCall("PUT", "/raw/lock/\(number)?lease=\(id)", "held")
                workload.call(attach, at: workload.anyNode()) { [self] _ in renew() }
            }
        }
    }

    private func renew() {
        var call = HTTPCall("POST", "/lease/renew", #"{"ids":[\#(lease)]}"#)
        call.mayBreak = false
        let node = workload.anyNode()
        let pauses = node.isPaused ? -1 : node.pauseCount
        let term = simulation.oracle.committed.last?.term
        var isPending = true
        workload.call(call, at: node) { [self] response in
            isPending = false
            if node.pauseCount != pauses { isUndisturbed = false }
            guard response?.status == 200, let response else {
                return workload.after(1_000...20_000) { [self] in renew() }
            }
            guard response.body.contains(#""gone":[]"#) else {
                if isUndisturbed, workload.profile.isTimely { workload.fail(call, response, "although it was in time") }
                return acquire()
            }
            simulation.coverage[.httpRenewals] += 1
            if simulation.oracle.committed.last?.term != term { simulation.coverage[.renewalsAcrossTerms] += 1 }
            isUndisturbed = node.pauseCount == pauses
            workload.after(100_000...600_000) { [self] in workload.chance(85) ? renew() : release() }
        }
        if workload.profile.isTimely { watch(node, while: { isPending }, waited: 0, for: nil) }
    }

    private func watch(_ node: SimulatedNode, while isPending: @escaping () -> Bool, waited: UInt64, for term: Term?) {
        simulation.schedule(after: 10_000) { [self] in
            guard isPending() else { return }
            let leader = workload.timeliness.leader?.process?.shell.core
            let isServed = simulation.isUp(node) && leader != nil && node.process?.shell.core.leader == leader?.id
            let waited = isServed && leader?.term == term ? waited + 10_000 : 0
            if waited > Self.maxWait { simulation.fail("a renewal waits at \(node.nodeName), which knows the leader") }
            watch(node, while: isPending, waited: waited, for: leader?.term)
        }
    }

    private func release() {
        guard workload.chance(50) else { return acquire() }
        let call = HTTPCall("DELETE", "/lease/\(lease)").withKey("end\(lease)")
        workload.call(call, at: workload.anyNode()) { [self] _ in acquire() }
    }
}
