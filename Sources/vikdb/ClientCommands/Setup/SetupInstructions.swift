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

    /// Nodes on loopback addresses are not reached through ssh, and run without the service.
    func commands(toInstall nodes: [Inventory.Node]) -> String {
        let name: String = directory.name.shellQuoted
        guard nodes.contains(where: { HostList.isLoopback($0.hosts[0]) }) else {
            return "    vikdb setup apply \(name)"
        }
        let commands: [String] =
            nodes.map { Self.localInstallCommand(for: $0, in: directory) } + ["vikdb setup finish \(name)"]
        return commands.map { "    " + $0 }.joined(separator: "\n")
    }

    static func localInstallCommand(for node: Inventory.Node, in directory: SetupDirectory) -> String {
        "vikdb setup install \(directory.bundlePath(of: node).shellQuoted) "
            + "-into \(directory.path(node.name).shellQuoted)"
    }

    /// - Parameter told: the nodes whose bundles had a move of this node before.
    func steps(afterMoving node: Inventory.Node, correcting told: [Inventory.Node]) -> String {
        if node.formerAddress == nil, !told.isEmpty {
            return "Called off the move of \(node.name). Run this, and restart any node that ran with the "
                + "move:\n\n\(commands(toInstall: told))"
        }
        guard node.formerAddress != nil else {
            return "Wrote the bundle of \(node.name). Install it:\n\n\(commands(toInstall: [node]))"
        }
        let moving: [Inventory.Node] = inventory.members.filter { $0.formerAddress != nil }
        let restarted: [Inventory.Node] = inventory.toldOfMoves
        return """
            Wrote the bundle of \(node.name). The cluster will have these nodes:

            \(nodeTable)

            \(firewall)

            Stop \(moving.map(\.name).joined(separator: ", ")), and move the machine, or its /var/lib/vikdb, leaving no copy.
            These nodes need a restart with their new bundles: \(restarted.map(\.name).joined(separator: ", ")). Run:

            \(commands(toInstall: restarted))

            Then give \(node.endpoint) to your clients, the archiver and Prometheus.
            """
    }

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
