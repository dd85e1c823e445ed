import VikClient
import VikWire

/// The machines of a cluster, as `vikdb setup` knows them. It records what the operator asked for and what has been
/// done, so that `finish` makes each change only once.
package struct Inventory: Codable, Equatable, Sendable {
    package struct Node: Codable, Equatable, Sendable {
        enum State: String, Codable {
            /// Named by `create`, in a cluster that `finish` has not yet seen running.
            case founder
            /// Named by `add`, and not yet a member.
            case planned
            case member
            case removed
        }

        package let name: String
        /// The names in its certificate. Other nodes and `finish` use the first.
        var hosts: [String]
        let apiPort: Int
        let replicationPort: Int
        var state: State
        /// The nodes to remove once this one votes.
        var replaces: [String] = []
        /// True for a planned node that was a member until the cluster was recovered without it.
        var isLost: Bool?
        /// Its replication address in the cluster, until `finish` has recorded a new one there.
        var formerAddress: String?
        /// The moves with which `apply` has last restarted it.
        package var restartedWith: String?

        var replicationAddress: String { Inventory.address(hosts[0], replicationPort) }
        var endpoint: String { "https://" + Inventory.address(hosts[0], apiPort) }
        package var target: APITarget { try! APITarget(url: endpoint) }

        /// Whether both would listen on the same address.
        func collides(with other: Node) -> Bool {
            let sharesHost = HostPort.areSame(Inventory.address(hosts[0], 1), Inventory.address(other.hosts[0], 1))
            return sharesHost
                && !Set([apiPort, replicationPort]).isDisjoint(with: [other.apiPort, other.replicationPort])
        }
    }

    struct Cluster: Codable, Equatable {
        /// As in `/cluster/status`.
        let id: String
        /// Its version when `finish` first saw it. A cluster that is recovered from it starts higher.
        let version: UInt64
    }

    /// A replacement of the cluster secret and the root token that has begun.
    package struct Rotation: Codable, Equatable, Sendable {
        package var stage: RotationStage = .accept
        /// The fingerprint of the secret that has reached this stage; nil until there is one.
        package var secret: String?
    }

    static let currentVersion: Int = 1

    private(set) var version: Int = currentVersion
    /// Whether `finish` has enforced access tokens. From then on the mode is the operator's to change.
    var isSecured: Bool = false
    /// Nil until `finish` has seen the cluster, and in an inventory of version 0.7.
    var cluster: Cluster?
    /// Removed nodes stay, so that no name is used twice.
    var nodes: [Node] = []
    package var rotation: Rotation?
    /// The fingerprints of the secrets and root tokens that the directory's may replace, oldest first.
    package var predecessors: [String]?
    /// True while a machine that is no longer a member has the credentials.
    package var isRotationDue: Bool?
    /// True after a recovery, until the operator has said that the machines which it left behind are wiped. They retire
    /// only while they share the cluster secret.
    package var hasLostMachines: Bool?

    /// The nodes that have not been removed.
    package var current: [Node] { nodes.filter { $0.state != .removed } }

    /// The nodes that the cluster has once all planned changes are made.
    var wanted: [Node] {
        let replaced = Set(current.flatMap(\.replaces))
        return current.filter { !replaced.contains($0.name) }
    }

    var members: [Node] { wanted.filter { $0.state == .member } }

    var hasStarted: Bool { !nodes.contains { $0.state == .founder } }

    subscript(name: String) -> Node? { nodes.first { $0.name == name } }

    /// Version 0.11.0 recorded lost and removed machines only in their nodes.
    package mutating func noteFormerMachines() {
        if hasLostMachines == nil, nodes.contains(where: { $0.isLost == true }) { hasLostMachines = true }
        if predecessors == nil, nodes.contains(where: { $0.state == .removed }) { isRotationDue = true }
    }

    /// Appends a node with the next name.
    ///
    /// - Throws: if it cannot run beside the other nodes.
    mutating func append(
        hosts: [String], apiPort: Int, replicationPort: Int, as state: Node.State, replacing replaced: Node? = nil
    ) throws(CommandFailure) -> Node {
        let name = (nodes.count + 1...Int.max).lazy.map { "node\($0)" }.first { [self] in self[$0] == nil }!
        var node = Node(name: name, hosts: hosts, apiPort: apiPort, replicationPort: replicationPort, state: state)
        // A node that is replaced before it has taken another's place passes that duty on.
        if let replaced, replaced.state != .removed { node.replaces = [replaced.name] + replaced.replaces }
        let others = wanted.filter { !node.replaces.contains($0.name) }
        if let other = others.first(where: node.collides) {
            let advice = state == .founder ? "name each machine once" : "to take its place, add -replace \(other.name)"
            throw CommandFailure("\(other.name) is at \(hosts[0]) already: \(advice)", status: SetupStatus.usage)
        }
        if let other = others.first(where: { HostList.isLoopback($0.hosts[0]) != HostList.isLoopback(hosts[0]) }) {
            throw CommandFailure(
                "\(other.hosts[0]) and \(hosts[0]) cannot reach each other, because one is a loopback address",
                status: SetupStatus.usage)
        }
        guard others.count < WireLimits.maxMembers else {
            throw CommandFailure("a cluster has at most \(WireLimits.maxMembers) nodes", status: SetupStatus.usage)
        }
        nodes.append(node)
        return node
    }

    /// Gives a node other hosts.
    ///
    /// - Throws: if it cannot run there.
    mutating func move(_ name: String, to hosts: [String]) throws(CommandFailure) -> Node {
        let position: Int = try position(of: name)
        var node: Node = nodes[position]
        let recorded: String = node.formerAddress ?? node.replicationAddress
        node.hosts = hosts
        let isMove: Bool = node.state == .member && !HostPort.areSame(recorded, node.replicationAddress)
        node.formerAddress = isMove ? recorded : nil
        let owner: Node? = current.first { other in
            let isFormer: Bool = HostPort.areSame(other.formerAddress ?? "", node.replicationAddress)
            return other.name != name && !node.replaces.contains(other.name) && (other.collides(with: node) || isFormer)
        }
        if let owner {
            throw CommandFailure(
                "\(owner.name) is at \(hosts[0]); first move it to an unused address, and run vikdb setup finish",
                status: SetupStatus.usage)
        }
        nodes[position] = node
        return node
    }

    /// Forgets a node that has never been a member.
    mutating func cancel(_ name: String) throws(CommandFailure) {
        let position: Int = try position(of: name)
        guard nodes[position].state == .planned else {
            throw CommandFailure("\(name) is a member: use vikdb remove", status: SetupStatus.usage)
        }
        nodes.remove(at: position)
        // Its bundle may have been installed.
        isRotationDue = true
        for position in nodes.indices { nodes[position].replaces.removeAll { $0 == name } }
    }

    private func position(of name: String) throws(CommandFailure) -> Int {
        guard let position = nodes.firstIndex(where: { $0.name == name && $0.state != .removed }) else {
            let names: String = current.map(\.name).joined(separator: ", ")
            throw CommandFailure("there is no such node, only \(names)", status: SetupStatus.usage)
        }
        return position
    }

    /// The moves that the cluster has yet to record.
    var moves: [NodeBundle.Move] {
        current.compactMap { node in
            guard let old = try? HostPort.parse(node.formerAddress ?? "") else { return nil }
            return NodeBundle.Move(old: old, new: try! HostPort.parse(node.replicationAddress))
        }
    }

    /// The nodes that must be told of the moves. That is all of them if no majority is left to record the moves.
    var toldOfMoves: [Node] {
        let moving: [Node] = members.filter { $0.formerAddress != nil }
        return 2 * moving.count < members.count ? moving : members
    }

    func moves(for node: Node) -> [NodeBundle.Move] { toldOfMoves.contains { $0.name == node.name } ? moves : [] }

    /// Nil unless the node has yet to be restarted for the moves. They then stand in this text.
    package func restartReason(for node: Node) -> String? {
        let text: String = moves(for: node).map { "\($0.old)=\($0.new)" }.joined(separator: ",")
        return text.isEmpty || node.restartedWith == text ? nil : text
    }

    /// What is wrong with an inventory that was edited by hand; nil if nothing is.
    var problem: String? {
        guard Set(nodes.map(\.name)).count == nodes.count else { return "two nodes have the same name" }
        guard !wanted.isEmpty else { return "it lists no node" }
        for node in nodes {
            // The name becomes part of a path.
            guard node.name.wholeMatch(of: /[A-Za-z0-9_-]{1,64}/) != nil else { return "\(node.name) is not a name" }
            guard (try? HostList.parse(node.hosts.joined(separator: ","))) == node.hosts else {
                return "the hosts of \(node.name) are not a list of host names and addresses"
            }
            guard [node.apiPort, node.replicationPort].allSatisfy((1...65_535).contains) else {
                return "the ports of \(node.name) are not from 1 to 65535"
            }
        }
        return nil
    }

    private static func address(_ host: String, _ port: Int) -> String {
        host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }
}

/// The exit statuses of `vikdb setup`, besides 1 for any other failure.
enum SetupStatus {
    static let unfinished: Int32 = 4
    static let usage: Int32 = 64
}
