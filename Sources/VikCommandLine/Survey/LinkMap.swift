/// The links of a cluster, combined from the reports of any of its nodes. Both ends see a link, so one report is
/// enough to know its state. The web page has the same rules in `links.js`, and the same test cases.
package struct LinkMap: Sendable {
    package struct Node: Sendable {
        let id: String
        /// Nil for a founder that nobody has heard from.
        var name: String?
        /// Nil for a founder that no other report mentions.
        var address: String?
        var isVoter: Bool = false
        var report: NodeReport?

        package var label: String { name ?? address ?? id }
        var isJoining: Bool { report?.isJoining == true }
    }

    /// Ordered by label.
    package private(set) var nodes: [Node] = []
    /// The names of nodes that reported, but are not members.
    private(set) var outsiders: [String] = []

    package init(_ reports: [NodeReport]) {
        let reports = reports.filter(\.replication)
        let newest = reports.filter { $0.members?.isEmpty == false }.max { $0.commitIndex ?? 0 < $1.commitIndex ?? 0 }
        for member in newest?.members ?? [] {
            let name = member.nodeId.isEmpty ? nil : member.nodeId
            nodes.append(
                Node(id: member.memberId, name: name, address: member.address, isVoter: member.role == "voter"))
        }
        // Until a founder's log names the members, its own flags do, and those may differ from the others'.
        for report in reports where report.members?.isEmpty != false {
            if let id = report.memberId { add(Node(id: id, name: report.nodeId)) }
            for peer in report.currentPeers ?? [] {
                add(Node(id: peer.memberId, name: peer.nodeId, address: peer.address))
            }
        }
        for report in reports { attach(report) }
        nodes.sort { $0.label < $1.label }
    }

    private mutating func add(_ node: Node) {
        guard let position = nodes.firstIndex(where: { $0.id == node.id }) else { return nodes.append(node) }
        nodes[position].name = nodes[position].name ?? node.name
        nodes[position].address = nodes[position].address ?? node.address
    }

    private mutating func attach(_ report: NodeReport) {
        let position = nodes.firstIndex { report.memberId == nil ? $0.name == report.nodeId : $0.id == report.memberId }
        guard let position else { return outsiders.append(report.nodeId ?? "") }
        nodes[position].report = report
        nodes[position].name = nodes[position].name ?? report.nodeId
    }

    /// Whether nothing is known, because the nodes that reported were removed or are waiting to be added.
    var hasOnlyOutsiders: Bool { !outsiders.isEmpty && nodes.allSatisfy { $0.report == nil } }

    /// Whether every node has reported its links, and all of them are up.
    package var isComplete: Bool {
        guard !hasOnlyOutsiders else { return false }
        return nodes.allSatisfy { node in
            node.report?.currentPeers != nil
                && others(than: node).allSatisfy { link(from: node, to: $0)?.connected == true }
        }
    }

    /// Whether a node knows a leader, or is running without having reported.
    package var mayHaveLeader: Bool {
        nodes.contains { node in node.report.map { $0.leaderId != nil } ?? !isDown(node) }
    }

    /// For each missing report, the name of a node that has reported and may be able to fetch it.
    package var relays: [(target: String, relay: String)] {
        nodes.filter { $0.report == nil }.compactMap { target in
            let candidates = nodes.filter { $0.report != nil && !isBroken(between: $0, and: target) }
            let relay = candidates.first { link(from: $0, to: target) != nil } ?? candidates.first
            guard let name = target.name, let relayName = relay?.report?.nodeId else { return nil }
            return (name, relayName)
        }
    }

    func others(than node: Node) -> [Node] { nodes.filter { $0.id != node.id } }

    /// Nil if neither end has reported it. It is down if either end says so, and the sender knows best why.
    func link(from sender: Node, to receiver: Node) -> NodeReport.Link? {
        let sent = sender.report?.currentPeers?.first { $0.memberId == receiver.id }?.outgoing
        let received = receiver.report?.currentPeers?.first { $0.memberId == sender.id }?.incoming
        return sent?.connected == false ? sent : received ?? sent
    }

    func isBroken(between one: Node, and other: Node) -> Bool {
        link(from: one, to: other)?.connected == false || link(from: other, to: one)?.connected == false
    }

    /// Whether all of the node's known links are down, in both directions.
    func isIsolated(_ node: Node) -> Bool {
        let links = others(than: node).flatMap { [link(from: node, to: $0), link(from: $0, to: node)] }
        let states = links.compactMap { $0?.connected }
        return !states.isEmpty && !states.contains(true)
    }

    /// Whether there is no sign that the node takes part in replication.
    package func isDown(_ node: Node) -> Bool { (node.report == nil || node.isJoining) && isIsolated(node) }

    package var voterCount: Int { nodes.count(where: \.isVoter) }

    /// The smallest sets of voters whose loss would leave no candidate that can exchange messages with a majority. If
    /// there is none already, that is the empty set. Unknown links count as working.
    package var smallestFatalLosses: [[Node]] {
        let voters = nodes.filter(\.isVoter)
        let live = voters.filter { !isDown($0) }
        // A cluster has at most 15 members, so all subsets can be tried. Bit n stands for `live[n]`.
        let supporters: [Int] = live.map { candidate in
            live.indices.reduce(0) { isBroken(between: candidate, and: live[$1]) ? $0 : $0 | 1 << $1 }
        }
        func canElect(without lost: Int) -> Bool {
            live.indices.contains { lost & 1 << $0 == 0 && (supporters[$0] & ~lost).nonzeroBitCount > voters.count / 2 }
        }
        let fatal = (0..<1 << live.count).filter { !canElect(without: $0) }
        let fewest = fatal.map(\.nonzeroBitCount).min()
        return fatal.filter { $0.nonzeroBitCount == fewest }.map { lost in
            live.indices.filter { lost & 1 << $0 != 0 }.map { live[$0] }
        }
    }
}
