import VikPlatform
import VikWire

/// The next steps that `vikdb setup` prints. Indented lines can be copied into a shell or a firewall as they are.
struct SetupInstructions {
    let directory: SetupDirectory
    let inventory: Inventory

    var nodeTable: String {
        var table = TextTable(["NODE", "API", "REPLICATION", "HOSTS"])
        for node in inventory.wanted {
            table.append([node.name, node.endpoint, node.replicationAddress, node.hosts.joined(separator: ",")])
        }
        return table.text
    }

    /// Rules that suit every machine. A node that is being replaced or moved keeps its access, because the others
    /// still need it.
    var firewall: String {
        let nodes = inventory.current
        let apiPorts = Self.set(nodes.map { String($0.apiPort) })
        let replicationPorts = Self.set(nodes.map { String($0.replicationPort) })
        let hosts = nodes.map { $0.hosts[0] } + inventory.moves.map(\.old.host)
        let sources: [(family: String, hosts: [String])] = [
            ("ip", hosts.filter { !$0.contains(":") }), ("ip6", hosts.filter { $0.contains(":") }),
        ]
        var lines = [
            "On every machine, open the API to clients and replication to the other nodes. For nftables' input chain:",
            "", "    tcp dport \(apiPorts) accept",
        ]
        for source in sources where !source.hosts.isEmpty {
            lines.append("    \(source.family) saddr \(Self.set(source.hosts)) tcp dport \(replicationPorts) accept")
        }
        lines += [
            "", "If the chain's policy is accept, as on Debian, close replication to everybody else with a last rule:",
            "",
            "    iifname != lo tcp dport \(replicationPorts) drop",
        ]
        if !hosts.allSatisfy({ HostList.isAddress($0) }) {
            lines += ["", "Replace the names with addresses: at boot nftables cannot look them up, and loads no rule."]
        }
        return lines.joined(separator: "\n")
    }

    func installCommands(for nodes: [Inventory.Node]) -> String {
        let commands = nodes.map { node in
            let bundle = directory.bundlePath(of: node).shellQuoted
            guard HostList.isLoopback(node.hosts[0]) else {
                return "    ssh \(node.hosts[0]) sudo vikdb setup install - < \(bundle)"
            }
            return "    vikdb setup install \(bundle) -into \(directory.path(node.name).shellQuoted)"
        }
        return commands.joined(separator: "\n")
    }

    /// - Parameter told: the nodes whose bundles had a move of this node before.
    func steps(afterMoving node: Inventory.Node, correcting told: [Inventory.Node]) -> String {
        if node.formerAddress == nil, !told.isEmpty {
            return "Called off the move of \(node.name). Install these bundles, and restart any node that ran with the "
                + "move:\n\n\(installCommands(for: told))\n\(finishCommand)"
        }
        guard node.formerAddress != nil else {
            return "Wrote the bundle of \(node.name). Install it:\n\n\(installCommands(for: [node]))\n\(finishCommand)"
        }
        let moving: [Inventory.Node] = inventory.members.filter { $0.formerAddress != nil }
        let restarted: [Inventory.Node] = inventory.toldOfMoves
        return """
            Wrote the bundle of \(node.name). The cluster will have these nodes:

            \(nodeTable)

            \(firewall)

            Stop \(moving.map(\.name).joined(separator: ", ")), and move the machine, or its /var/lib/vikdb, leaving no copy.
            Then run:

            \(installCommands(for: restarted))

            Restart \(restarted.map(\.name).joined(separator: ", ")), and run:

            \(finishCommand)

            Then give \(node.endpoint) to your clients, the archiver and Prometheus.
            """
    }

    var finishCommand: String { "    vikdb setup finish \(directory.name.shellQuoted)" }

    /// Nil if the number of nodes is a good one.
    var sizeWarning: String? {
        let count = inventory.wanted.count
        if count == 1 { return "one node tolerates no failure. To name several machines, separate them by spaces" }
        guard count.isMultiple(of: 2) else { return nil }
        return "\(count) nodes tolerate no more failures than \(count - 1); use an odd number"
    }

    /// In the notation of nftables.
    private static func set(_ elements: [String]) -> String {
        var unique: [String] = []
        for element in elements where !unique.contains(element) { unique.append(element) }
        return unique.count == 1 ? unique[0] : "{ \(unique.joined(separator: ", ")) }"
    }
}
