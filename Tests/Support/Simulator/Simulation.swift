import VikTestSupport
import VikWire

/// A cluster of real node shells, logs and engines in an environment generated from a seed. Time, network, disks,
/// threads and clients are simulated, and every step is checked against the guarantees of Raft and the API.
///
/// Owns all of these and runs on one thread. A run depends only on its seed.
package final class Simulation {
    package let profile: SimulationProfile
    package internal(set) var coverage = Coverage()
    /// The first violation, which ends the run.
    package internal(set) var violation: String?
    /// The client history of the most recent cluster.
    package var history: History { oracle.history }
    /// The client history of the previous cluster, if one lost its majority.
    package var formerHistory: History { otherOracle.history }

    var random: SplitMix64
    var trace: Trace
    var queue = EventQueue()
    /// Microseconds.
    package internal(set) var now: UInt64 = 0
    package let nodes: [SimulatedNode]
    var network: SimulatedNetwork
    /// The oracle of the cluster currently being checked; see ``judging(_:_:)``.
    var oracle = SafetyOracle()
    /// The oracle of the other cluster: either the one that lost its majority or its successor.
    private(set) var otherOracle = SafetyOracle()
    private(set) var isJudgingFormer = false
    /// Receives the responses to operator requests.
    let operatorSink = SimulatedSink()
    /// The index of the last configuration applied to the machines, by starting added ones and retiring removed ones.
    var staffedIndex: LogIndex = 0
    /// Each member's last seen role, and the removed members.
    var roles: [MemberID: MemberRole] = [:]
    var removed: Set<MemberID> = []
    var drills: [Drill] = []
    var clients: ClientState
    /// The current network and disk fault settings: the profile's, or none.
    var hostility: SimulationProfile
    var isFaulty = false
    /// Whether Raft's assumptions are broken on purpose, so that the oracle must not look.
    var isUnchecked: Bool = false
    /// Whether addresses get corrected by hand. A scenario does that itself.
    var hasOperator: Bool = false
    /// Whether a scenario has given the checks of the copies something to find.
    var hasPlantedFault: Bool = false
    /// Whether the checks of the copies may have found a damaged file.
    var hasHadReadFault: Bool = false
    private var nextProcessNumber = 1
    /// The port for the next member that moves.
    var nextPort = 7_001
    var nextLinkNumber = 0
    /// All snapshot chunks sent so far, to detect retransmissions.
    var chunksSent: Set<ChunkKey> = []

    struct ChunkKey: Hashable {
        let transfer: UInt64
        let sequence: UInt64
    }

    package init(_ profile: SimulationProfile, isPrinted: Bool = false) {
        self.profile = profile
        hostility = profile
        random = SplitMix64(seed: profile.seed)
        trace = Trace(isPrinted: isPrinted)
        nodes = (0..<profile.nodeCount + profile.spareCount).map {
            SimulatedNode(position: $0, isFounder: $0 < profile.nodeCount)
        }
        network = SimulatedNetwork(nodeCount: nodes.count)
        clients = ClientState(profile)
        if profile.nodeCount == 1 { coverage[.quorumOfOne] += 1 }
    }

    package var traceHash: UInt64 { trace.hash }
    var cluster: [String] { nodes.prefix(profile.nodeCount).map(\.address) }

    /// The machines that belong to, or may join, the cluster currently being checked.
    var machines: [SimulatedNode] {
        nodes.filter { $0.isFormer == isJudgingFormer }
    }

    /// The voters of a configuration, and its quorum size.
    func voters(of configuration: Configuration?) -> (nodes: [SimulatedNode], quorum: Int) {
        guard let voters = configuration?.voters else {
            let founders = machines.filter(\.isFounder)
            return (founders, founders.count / 2 + 1)
        }
        return (machines.filter { node in voters.contains { $0.id == node.member } }, voters.count / 2 + 1)
    }

    /// The nodes that belong to the cluster at present.
    var members: [SimulatedNode] {
        guard let configuration = oracle.configuration else { return machines.filter(\.isFounder) }
        return machines.filter { configuration.member($0.member) != nil }
    }

    /// Checks a node's actions against the history of its own cluster. There are two clusters if one member was
    /// recovered as a new cluster and other members have come back.
    func judging(_ node: SimulatedNode, _ body: () -> Void) {
        let isOther = node.isFormer != isJudgingFormer
        if isOther { judgeOther() }
        body()
        if isOther { judgeOther() }
    }

    private func judgeOther() {
        swap(&oracle, &otherOracle)
        isJudgingFormer.toggle()
    }

    /// Assigns `survivor` to a new cluster, and all other nodes to the former cluster.
    func begin(_ successor: SafetyOracle, with survivor: SimulatedNode) {
        for node in nodes where node !== survivor && node.member != .none { node.isFormer = true }
        otherOracle = oracle
        oracle = successor
        // Each history starts with its own clients' writes.
        clients.repeatable = []
    }

    func makeProcessNumber() -> Int {
        defer { nextProcessNumber += 1 }
        return nextProcessNumber
    }

    // MARK: Time

    func schedule(after delay: UInt64, _ action: @escaping () -> Void) {
        queue.push(at: now + delay, action)
    }

    /// Runs until `time` has passed or a violation occurs.
    package func run(for time: UInt64) {
        run(until: now + time) { false }
    }

    /// - Returns: whether `condition` became true within `time`.
    @discardableResult
    package func run(within time: UInt64, until condition: () -> Bool) -> Bool {
        run(until: now + time, condition)
        return violation == nil && condition()
    }

    private func run(until end: UInt64, _ condition: () -> Bool) {
        while violation == nil, !condition(), let next = queue.nextTime, next <= end {
            let (time, action) = queue.pop()!
            now = time
            trace.now = time
            action()
        }
        now = max(now, violation == nil && !condition() ? end : now)
    }

    // MARK: Checks

    func fail(_ text: String) {
        guard violation == nil, !isUnchecked else { return }
        violation = "at \(now) us: \(text)"
        trace.note(1, text: "VIOLATION \(text)")
    }

    /// Runs a check; a thrown violation ends the run.
    func check(_ body: () throws(Violation) -> Void) {
        do throws(Violation) { try body() } catch { fail(error.description) }
    }

    func chance(_ percent: Int) -> Bool {
        Int.random(in: 0..<100, using: &random) < percent
    }

    func draw(_ range: ClosedRange<UInt64>) -> UInt64 {
        UInt64.random(in: range, using: &random)
    }
}
