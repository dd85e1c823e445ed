import VikClient
import VikCommandLine
import VikWire

/// Compares the inventory with the members that the leader reports.
extension Inventory {
    package enum Change: Equatable {
        case add(Node)
        case move(Node)
        case remove(String)
    }

    /// How a running cluster relates to the one on record.
    enum Descent {
        case same
        /// Or restored.
        case recovered
        /// It was founded again, or has been replaced by the one on record.
        case unrelated
    }

    /// A founded cluster counts from 1, and a recovered or restored one starts beyond this.
    private static let firstRecoveredVersion: UInt64 = 1 << 32

    func descent(of leader: NodeReport, hasTokens: Bool) -> Descent {
        let version = leader.commitIndex ?? 0
        let isRecovered = version > max(Self.firstRecoveredVersion, cluster?.version ?? 0)
        if let cluster, let id = leader.cluster {
            if id == cluster.id { return .same }
            return isRecovered ? .recovered : .unrelated
        }
        if isRecovered { return .recovered }
        // Without an id to compare, the access tokens are the only sign of the cluster that was set up.
        return isSecured && !hasTokens ? .unrelated : .same
    }

    /// Records the cluster and its members. A node that the same cluster no longer has was removed, and stays so unless
    /// an operator adds it again. One that a recovery has left behind is planned again.
    mutating func observe(_ leader: NodeReport, _ descent: Descent) {
        let members = leader.members ?? []
        if descent == .recovered, leader.cluster != nil { hasLostMachines = true }
        if let id = leader.cluster, id != cluster?.id { cluster = Cluster(id: id, version: leader.commitIndex ?? 0) }
        for (position, node) in nodes.enumerated() {
            if let entry = node.entry(in: members) {
                if HostPort.areSame(entry.address, node.replicationAddress) { nodes[position].formerAddress = nil }
                nodes[position].state = .member
                nodes[position].isLost = nil
            } else if node.state == .member || node.state == .founder {
                nodes[position].state = descent == .recovered ? .planned : .removed
                nodes[position].isLost = descent == .recovered ? true : nil
                isRotationDue = true
            }
        }
        if moves.isEmpty {
            for position in nodes.indices { nodes[position].restartedWith = nil }
        }
        for member in members { adopt(member) }
        for node in current where node.entry(in: members)?.role == "voter" {
            for name in node.replaces where self[name]?.state != .member { completeReplacement(of: name) }
        }
    }

    /// Adds a member that the inventory lacks, once it has announced its API.
    private mutating func adopt(_ member: NodeReport.Member) {
        guard self[member.nodeId] == nil, let address = try? HostPort.parse(member.address),
            let api = try? APITarget(url: member.apiUrl ?? ""), api.isSecure
        else { return }
        let hosts = api.host == address.host ? [address.host] : [address.host, api.host]
        nodes.append(
            Node(name: member.nodeId, hosts: hosts, apiPort: api.port, replicationPort: address.port, state: .member))
        // Not every name can be part of a bundle's path.
        if problem != nil { nodes.removeLast() }
    }

    /// A member that has the name of a planned node, but another address.
    func namesakeOfPlannedNode(in members: [NodeReport.Member]) -> NodeReport.Member? {
        members.first { member in
            guard let node = self[member.nodeId], node.state == .planned, node.isLost != true else { return false }
            return !HostPort.areSame(member.address, node.replicationAddress)
        }
    }

    /// Records that a node which another replaces is not a member, so that it is never added or removed again.
    mutating func completeReplacement(of name: String) {
        if self[name]?.state != .removed { isRotationDue = true }
        for position in nodes.indices {
            nodes[position].replaces.removeAll { $0 == name }
            if nodes[position].name == name { nodes[position].state = .removed }
        }
    }

    /// The next change to make; nil if there is none, or if all must wait.
    ///
    /// - Parameters:
    ///   - members: as the leader reports them.
    ///   - waiting: the nodes that run and have never been members. Nothing is changed for a node that has not started,
    ///     and a node that has been a member was removed on purpose.
    ///   - responding: the nodes that run at their addresses.
    ///   - needed: the nodes that must not be removed yet.
    func nextChange(
        _ members: [NodeReport.Member], waiting: Set<String>, responding: Set<String> = [], keeping needed: Set<String>
    ) -> Change? {
        for node in wanted {
            // The cluster moves a member by its name. Without one, it would get a second member.
            let canMove: Bool = node.state == .member && node.entry(in: members)?.nodeId != ""
            if node.formerAddress != nil, canMove, responding.contains(node.name) { return .move(node) }
            let predecessors = node.replaces.compactMap { self[$0] }.filter { $0.state == .member }
            if node.state == .planned, waiting.contains(node.name) {
                // Two members cannot share an address. The new node answers there, so the old one is gone.
                if let former = predecessors.first(where: node.collides) { return .remove(former.name) }
                return .add(node)
            }
            guard node.entry(in: members)?.role == "voter" else { continue }
            if let former = predecessors.first(where: { !needed.contains($0.name) }) { return .remove(former.name) }
        }
        return nil
    }
}

extension Inventory.Node {
    /// A founder has no name among the members until the leader has heard from it.
    func entry(in members: [NodeReport.Member]) -> NodeReport.Member? {
        members.first { member in
            guard member.nodeId.isEmpty else { return member.nodeId == name }
            let wasMember = state == .founder || state == .member
            return wasMember
                && [replicationAddress, formerAddress ?? ""].contains { HostPort.areSame(member.address, $0) }
        }
    }
}
