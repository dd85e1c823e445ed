import Glibc
import NIOCore
import VikNode
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// Actions for directed tests on an otherwise fault-free cluster. Nodes are identified by position.
extension Simulation {
    /// Starts all nodes and waits for a leader that can serve.
    ///
    /// - Returns: its position; nil if there is none in time.
    package func startCluster() -> Int? {
        startAll()
        return awaitLeader()
    }

    /// Starts a node that is down.
    package func restart(_ position: Int) {
        start(nodes[position])
    }

    /// Asks the leader for a membership change and waits until it is committed.
    package func change(_ request: AdminRequest, at leader: Int) -> Bool {
        let before = oracle.configurationIndex
        ask(request, at: leader)
        return run(within: 5_000_000) { oracle.configurationIndex > before }
    }

    /// A node's role in the newest committed configuration.
    package func role(of position: Int) -> MemberRole? {
        oracle.configuration?.member(nodes[position].member)?.role
    }

    /// Blocks entries from `sender` to `receivers`; heartbeats still get through.
    package func cutAppends(from sender: Int, to receivers: [Int]) {
        for receiver in receivers { network.cutAppends(from: sender, to: receiver) }
    }

    package func healAppends() { network.healAppends() }

    package func listeningAddress(of node: SimulatedNode) -> String? { node.process?.address }

    /// From now on, large frames are lost if one of these nodes sends them.
    package func loseLargeFrames(from senders: Set<Int>) { network.sendersWithSmallMTU = senders }

    /// How many different chunks of snapshots have been sent.
    package var sentChunkCount: Int { chunksSent.count }

    /// Breaks the connections on which a node sends snapshots, and loses the chunks that are under way.
    package func cutSnapshots(from sender: Int) {
        if let process = nodes[sender].process { cutSnapshotLinks(of: process) }
    }

    /// Waits for a leader that is not in `others` and has committed an entry in its own term.
    package func awaitLeader(otherThan others: [Int] = [], within time: UInt64 = 5_000_000) -> Int? {
        run(within: time) { servingLeader(otherThan: others) != nil }
        return servingLeader(otherThan: others)
    }

    private func servingLeader(otherThan others: [Int]) -> Int? {
        nodes.first { node in
            guard !others.contains(node.position), !node.isPaused, let core = node.process?.shell.core else {
                return false
            }
            return core.isLeader && core.termOfEntry(at: core.commit) == core.term
        }?.position
    }

    package func core(of position: Int) -> RaftCore? {
        nodes[position].process?.shell.core
    }

    package func status(of position: Int) -> NodeStatus? {
        nodes[position].process?.board.status
    }

    /// Sets the node's `-cluster` for its next start.
    package func listFounders(_ founders: [Int], at position: Int) {
        nodes[position].listedFounders = founders.map { nodes[$0].address }
    }

    /// Proposes a write of a fresh value at a node.
    package func put(_ key: String, at position: Int) -> UInt64 {
        issueWrite([key], client: .max, at: nodes[position])
    }

    package func put(_ key: String, bytes: Int, at position: Int) -> UInt64 {
        let request = makePut(key, bytes: bytes)
        return issue(request.kind, client: .max, at: nodes[position], requestID: request.requestID)
    }

    func makePut(_ key: String, bytes: Int) -> (kind: SimulatedRequest.Kind, requestID: UInt64) {
        let requestID = clients.makeRequestID()
        var command = ByteBuffer()
        Command.writeHeader(operationCount: 1, into: &command)
        Command.writePut(
            key: Array(key.utf8), value: SimulatedValue.bytes("\(requestID)", padding: bytes), into: &command)
        return (.write(command: command, items: [(key, "\(requestID)")]), requestID)
    }

    package func get(_ key: String, at position: Int) -> UInt64 {
        issue(.get(key: key, .linearizable), client: .max, at: nodes[position])
    }

    package func renew(_ lease: LeaseID, at position: Int) -> UInt64 {
        issue(.lease(.renew([lease])), client: .max, at: nodes[position])
    }

    /// The outcome of a request; nil while it is pending.
    package func outcome(of requestID: UInt64) -> AnyOutcome? {
        clients.outcomes[requestID]
    }

    /// Waits for a request to complete.
    package func awaitOutcome(of requestID: UInt64, within time: UInt64 = 5_000_000) -> AnyOutcome? {
        run(within: time) { clients.pending[requestID] == nil }
        // Advance the clock, so that the next request starts strictly after this one ended.
        run(for: 1)
        return outcome(of: requestID)
    }

    /// Whether the store that a node has now is on record for it, as far as the node at `position` knows.
    package func isOnRecord(_ node: SimulatedNode, at position: Int) -> Bool {
        core(of: position)?.isOnRecord(node.store, of: node.member) ?? false
    }

    /// Starts a node that is down.
    package func restart(_ node: SimulatedNode) {
        schedule(after: 10_000) { [unowned self] in start(node) }
    }

    /// Partitions the network so that nodes communicate only within a group; a node may be in several groups.
    package func split(_ groups: [[Int]]) {
        network.split(groups)
    }

    package func cut(from sender: Int, to receiver: Int) {
        network.cut(from: sender, to: receiver)
    }

    package func heal() {
        network.heal()
    }

    /// Syncs at this node take `factor` times as long.
    package func slowDown(_ position: Int, by factor: UInt64) {
        nodes[position].slowness = factor
    }

    /// Limits a node's disk to the space it already uses.
    package func fillDisk(of position: Int) {
        nodes[position].disk.capacity = nodes[position].disk.usedBytes
    }

    /// Removes the limits on a node's disk.
    package func makeRoom(on position: Int) {
        nodes[position].disk.capacity = .max
        nodes[position].disk.fileCapacity = .max
    }

    /// Prevents new files on a node's disk, regardless of free space.
    package func useUpFiles(of position: Int) {
        nodes[position].disk.fileCapacity = nodes[position].disk.fileCount
    }

    /// The node will stop at that error, and be started again.
    package func failNextSync(of position: Int) {
        nodes[position].expectsFailure = true
        nodes[position].disk.failNext("sync", code: EIO)
    }

    /// Issues the profile's mixed load until ``proveLiveness()``.
    package func startLoad() {
        startClients()
    }

    /// Proves liveness, then checks the client history.
    package func finish() {
        proveLiveness()
        judgeHistory()
    }

    /// Delivers all committed entries that a node lacks, in one append that `sender` could send as its leader.
    package func deliverCommitted(from sender: Int, to receiver: Int) {
        guard let process = nodes[receiver].process, let leader = core(of: sender), let core = core(of: receiver) else {
            return
        }
        let request = AppendRequest(
            term: leader.term, previousIndex: core.commit, previousTerm: core.termOfEntry(at: core.commit)!,
            commit: oracle.committedIndex, entries: oracle.committed.filter { $0.index > core.commit })
        let input = NodeInput.peer(.message(.append(request), from: nodes[sender].member, store: nodes[sender].store))
        at(process, after: 0) { [unowned self] in arrive(input, at: process) }
    }
}
