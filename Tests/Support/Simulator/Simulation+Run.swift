import VikNode
import VikService
import VikServiceTestSupport
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// A complete run: a fault phase with all checks, a calm phase that proves liveness and durability, and a check of the
/// client history.
extension Simulation {
    /// The key that ``proveMajorityServes()`` writes. It sorts before the clients' keys, where no range delete reaches.
    private static let probeKey = "a-probe"

    /// Far longer than it takes to elect a leader and for the slowest node to catch up.
    static let livenessBound: UInt64 = 15_000_000
    /// The clients of seeds with this bit speak HTTP.
    package static let httpSeeds: UInt64 = 1 << 32
    /// Seeds with this bit run the ``AvailabilityWorkload``.
    package static let availabilitySeeds: UInt64 = 1 << 33

    /// Runs the simulation for a seed. The results are in ``violation``, ``coverage`` and ``history``.
    package static func run(seed: UInt64, isPrinted: Bool = false) -> Simulation {
        CrashNote.running(seed)
        defer { CrashNote.running(nil) }
        if seed & availabilitySeeds != 0 {
            let simulation = Simulation(SimulationProfile(availabilitySeed: seed), isPrinted: isPrinted)
            AvailabilityWorkload(in: simulation).run()
            return simulation
        }
        let speaksHTTP = seed & httpSeeds != 0
        let simulation = Simulation(
            speaksHTTP ? SimulationProfile(httpSeed: seed) : SimulationProfile(seed: seed), isPrinted: isPrinted)
        if let http = simulation.profile.http { HTTPWorkload(http, in: simulation).run() } else { simulation.runAll() }
        return simulation
    }

    /// Runs clients that speak HTTP, with all their checks, while every disk fills up.
    package static func runWithFullDisks(seed: UInt64) -> Simulation {
        runHTTP(SimulationProfile(httpSeed: seed, clients: HTTPProfile(fullDiskChance: 100)))
    }

    /// Runs clients that speak HTTP, with all their checks of time, while expiry is behind.
    package static func runWithExpiryBacklog(seed: UInt64) -> Simulation {
        let clients = HTTPProfile(watchers: 2, bulkKeys: 2_000, isTimely: true, outrunsExpiry: true)
        var profile = SimulationProfile(httpSeed: seed, clients: clients)
        // Expiring the keys then takes more than 1.5 s.
        profile.nodeOptions.maxRecordsPerEntry = 2
        profile.syncTime = 1_500...1_600
        profile.faultyTime = 3_000_000
        return runHTTP(profile)
    }

    private static func runHTTP(_ profile: SimulationProfile) -> Simulation {
        let simulation = Simulation(profile)
        if let http = profile.http { HTTPWorkload(http, in: simulation).run() }
        return simulation
    }

    private func runAll() {
        if profile.seed % 4 == 2 { installFounders() }
        startAll()
        startClients()
        if profile.isBootstrapCalm {
            run(within: Self.livenessBound) { oracle.committedIndex > 0 }
        }
        startFaults()
        run(for: profile.faultyTime)
        if profile.losesMajority { loseMajority() }
        if chance(75) { proveMajorityServes() }
        proveLiveness()
        proveMergesResume()
        if chance(50) {
            // Cut power to the whole cluster, to show that no acknowledged write was only in memory.
            for node in nodes { crash(node, restartAfter: draw(10_000...100_000)) }
            proveLiveness()
        }
        proveEndings()
        judgeHistory()
        if profile.logsTime { splitHistory() }
    }

    /// Ends all faults without restarting the nodes that are down. If a sufficiently up-to-date majority is running, it
    /// must elect a leader and accept a write, and each of its nodes must serve a linearizable read.
    package func proveMajorityServes() {
        endFaults(restarting: false)
        clients.isIssuing = false
        if chance(60) { leaveMajorityAlone() }
        guard mustServe else { return }
        var written: UInt64?
        let isWritten = run(within: Self.livenessBound) {
            if let requestID = written {
                if case .written? = clients.outcomes[requestID] { return true }
                guard clients.pending[requestID] == nil else { return false }
            }
            written = leaderPosition.map { issueWrite([Self.probeKey], client: .max, at: nodes[$0]) }
            return false
        }
        var reads: [Int: UInt64] = [:]
        let isRead =
            isWritten
            && run(within: Self.livenessBound) {
                for node in members where isUp(node) {
                    if let requestID = reads[node.position] {
                        if case .served? = clients.outcomes[requestID] { continue }
                        guard clients.pending[requestID] == nil else { return false }
                    }
                    reads[node.position] = issue(.get(key: Self.probeKey, .linearizable), client: .max, at: node)
                    return false
                }
                return true
            }
        // A pending membership change may have been committed in the meantime.
        guard violation == nil, mustServe else { return }
        coverage[.majorityServed] += 1
        if machines.contains(where: { !isUp($0) && $0.member != .none }) { coverage[.majorityServedAlone] += 1 }
        if !isWritten || !isRead {
            fail(
                "a majority is up and \(isWritten ? "does not read" : "takes no write"): "
                    + nodes.map(describe).joined(separator: "; "))
        }
    }

    /// Leaves a bare majority of voters running. One knows the current configuration, and is an added member if
    /// possible. The rest are preferably voters that were down, since they are furthest behind.
    private func leaveMajorityAlone() {
        guard let configuration = oracle.configuration else { return }
        var (left, quorum) = voters(of: configuration)
        left.shuffle(using: &random)
        left = left.filter { !$0.isFounder } + left.filter(\.isFounder)
        guard
            let knowing = left.first(where: { node in
                isUp(node)
                    && node.process!.shell.core.committedConfiguration?.index ?? 0 >= oracle.configurationIndex
            })
        else { return }
        left.removeAll { $0 === knowing }
        left = [knowing] + left.filter { !isUp($0) } + left.filter(isUp)
        let chosen = left.prefix(quorum)
        for node in nodes where !chosen.contains(where: { $0 === node }) {
            if node.process != nil { crash(node, restartAfter: nil) }
            node.isRestartDue = false
        }
        for node in chosen where node.process == nil { start(node) }
    }

    func isUp(_ node: SimulatedNode) -> Bool {
        node.process.map { !node.isPaused && !$0.isStopping } ?? false
    }

    /// Whether the running nodes must be able to elect a leader: the running voter with the most up-to-date log knows
    /// the committed configuration, and a quorum of its own newest configuration is running.
    private var mustServe: Bool {
        guard oracle.committedIndex > 0, violation == nil, let committed = oracle.configuration else { return false }
        func isUp(_ voter: Member) -> Bool {
            machines.contains { node in
                node.member == voter.id && node.store == voter.store && self.isUp(node)
                    && node.process!.shell.core.mayVote
            }
        }
        func hasQuorum(_ configuration: Configuration) -> Bool {
            configuration.voters.count(where: isUp) >= configuration.voterCount / 2 + 1
        }
        let up = machines.filter { self.isUp($0) }.compactMap { $0.process?.shell.core }
        let voters = up.filter { core in
            [committed, core.configuration].contains { $0?.member(core.id)?.role == .voter }
        }
        guard hasQuorum(committed),
            let most = voters.map({ ($0.termOfEntry(at: $0.lastIndex)!, $0.lastIndex) }).max(by: <)
        else { return false }
        return voters.contains { core in
            (core.termOfEntry(at: core.lastIndex)!, core.lastIndex) == most
                && core.committedConfiguration?.index ?? 0 >= oracle.configurationIndex
                && core.configuration.map(hasQuorum) ?? false && !core.isRemoved
        }
    }

    /// Ends all faults. Within a bounded time there must be one leader, and all nodes must agree and serve requests.
    package func proveLiveness() {
        endFaults(restarting: true)
        clients.isIssuing = false
        // Disks that the profile makes slow stay so, and a node may have a snapshot to install and merge on them.
        let settlingBound: UInt64 = profile.nanosecondsPerByte.isEmpty ? Self.livenessBound : 2 * Self.livenessBound
        guard run(within: settlingBound, until: { isSettled }) else {
            // A bootstrap interrupted by a power loss on several nodes may need an operator.
            if oracle.committedIndex == 0, violation == nil, !profile.isBootstrapCalm { return }
            return fail("the cluster does not settle: \(nodes.map(describe).joined(separator: "; "))")
        }
        var write = issueWrite(["final"], client: .max, at: nodes[leaderPosition!])
        var reads: [UInt64] = []
        // A node rejects a larger burst of reads that need the disk.
        var keys = Array(oracle.model.allKeys)[...]
        repeat {
            reads += members.flatMap { node in
                keys.prefix(500).map { issue(.get(key: $0, .linearizable), client: .max, at: node) }
            }
            keys = keys.dropFirst(500)
            run(within: Self.livenessBound) { clients.pending.isEmpty }
        } while !keys.isEmpty
        // The last fault may have had a transfer of leadership as its aftermath.
        if case .notApplied(.notLeader)? = clients.outcomes[write],
            run(within: Self.livenessBound, until: { isSettled })
        {
            write = issueWrite(["final"], client: .max, at: nodes[leaderPosition!])
            run(within: Self.livenessBound) { clients.pending.isEmpty }
        }
        guard violation == nil else { return }
        for read in reads {
            guard case .served? = clients.outcomes[read] else {
                return fail("a calm cluster does not read: \(String(describing: clients.outcomes[read]))")
            }
        }
        guard case .written? = clients.outcomes[write] else {
            return fail("a calm cluster does not take a write: \(String(describing: clients.outcomes[write]))")
        }
        // A request that reached a paused node after its client gave up may still be waiting to time out.
        guard run(within: Self.livenessBound, until: { clients.unanswered.isEmpty }) else {
            return fail("requests \(clients.unanswered.keys.sorted()) got no answer")
        }
        guard run(within: Self.livenessBound, until: { isSettled }) else {
            return fail("the cluster does not settle again: \(nodes.map(describe).joined(separator: "; "))")
        }
        checkStates()
    }

    /// Checks that everything with a TTL expires once it is no longer renewed.
    private func proveEndings() {
        guard violation == nil, oracle.committedIndex > 0 else { return }
        let hasEnded = run(within: Self.livenessBound) {
            let model = oracle.model.newest
            return model.leases.isEmpty && !model.values.values.contains { $0.expiration != nil }
        }
        guard hasEnded, run(within: Self.livenessBound, until: { isSettled }) else {
            return fail("keys or leases do not end: \(nodes.map(describe).joined(separator: "; "))")
        }
        checkStates()
    }

    /// All nodes follow one leader, all entries are committed and applied everywhere, and every store is on record.
    var isSettled: Bool {
        guard clients.pending.isEmpty, network.isThrough(at: now + 20_000), let leader = leaderPosition,
            let core = nodes[leader].process?.shell.core, core.commit == core.lastIndex
        else { return false }
        return members.allSatisfy { node in
            guard let process = node.process, !node.isPaused, !process.isStopping, isIdle(process) else { return false }
            // Entries get through before their connection is reported open, but a leader without one steps down.
            guard node.position == leader || nodes[leader].process?.appendLinks.contains(node.position) == true else {
                return false
            }
            let own = process.shell.core
            return own.term == core.term && own.leader == core.id && own.lastIndex == core.lastIndex
                && own.commit == core.commit && process.shell.applied == core.commit
                && oracle.configuration?.member(node.member)?.store == node.store && own.mayServeReads
                && oracle.configuration?.member(node.member)?.address == process.address
        }
    }

    /// Whether the process has cleared the backlog caused by a slow disk.
    private func isIdle(_ process: SimulatedProcess) -> Bool {
        process.lanes.allSatisfy { $0.busyUntil <= now + 20_000 && $0.queued.count < 3 } && !process.engine.isStalled
            && !process.shell.core.isBehind
    }

    /// The leader with the highest term.
    package var leaderPosition: Int? {
        machines.filter { $0.process?.shell.core.isLeader ?? false }
            .max { $0.process!.shell.core.term < $1.process!.shell.core.term }?.position
    }

    private func describe(_ node: SimulatedNode) -> String {
        guard let process = node.process else { return "\(node.nodeName) down" }
        let core = process.shell.core
        return "\(node.nodeName) \(core.role) term \(core.term) leader \(core.leader.map { "\($0)" } ?? "none") last "
            + "\(core.lastIndex) commit \(core.commit) applied \(process.shell.applied) may vote \(core.mayVote), "
            + "stalled \(process.engine.isStalled), in background \(process.shell.isInBackground), "
            + "log full \(core.isLogFull), "
            + "members \(core.configuration.map { "\($0.members.map { "\($0.nodeName) \($0.role)" })" } ?? "none")"
    }

    func checkStates() {
        let index = oracle.committedIndex
        let model = oracle.model.newest
        var hashes: [UInt64] = []
        for node in members {
            guard let view = node.process?.engine.view(), view.index == index, let hash = try? view.stateHash() else {
                return fail("\(node.nodeName)'s engine is not at \(index)")
            }
            hashes.append(hash)
            let leases = try? view.execute(.leases(from: 0, limit: .max))
            guard case .leases(let leases, next: nil)? = leases, Set(leases.map(\.id)) == Set(model.leases.keys) else {
                return fail("\(node.nodeName) has other leases")
            }
            for key in oracle.model.allKeys {
                let found = try? view.execute(.get(key: Array(key.utf8)))
                if found != .value(oracle.model.get(key, at: index)) {
                    fail("\(node.nodeName) has another value of \(key)")
                }
            }
        }
        if Set(hashes).count > 1 { fail("the engines' states differ at \(index)") }
    }

    /// Checks the client history of each cluster.
    func judgeHistory() {
        for oracle in [otherOracle, oracle] where violation == nil { judgeHistory(of: oracle) }
    }

    private func judgeHistory(of oracle: SafetyOracle) {
        // The write that arrived last among those in the log so far, by process, term and key (invariant 45).
        var latest: [String: (requestID: UInt64, position: Int)] = [:]
        for entry in oracle.committed where entry.kind == .command {
            _ = try? Command.forEachOperation(in: entry.payload) { _, key, value in
                let name = value.map { SimulatedValue.name(Array($0.prefix(30))).prefix { $0 != "-" } }
                guard let requestID = name.flatMap({ UInt64($0) }) else { return }
                if clients.rejected.contains(requestID) {
                    fail("write \(requestID) was refused, and is entry \(entry.index)")
                }
                guard let (process, position) = clients.arrivals[requestID] else { return }
                let queue = "\(process) \(entry.term) \(String(decoding: key, as: UTF8.self))"
                if let other = latest.updateValue((requestID, position), forKey: queue), other.position > position {
                    fail(
                        "write \(other.requestID) has overtaken write \(requestID) to the same key"
                    )
                }
            }
        }
        switch LinearizabilityChecker.check(oracle.history) {
        case .linearizable: break
        case .violation(let key, let reason): fail("key \(key) is not linearizable: \(reason)")
        case .undecided(let key): fail("the history of key \(key) is too complex to judge")
        }
    }
}
