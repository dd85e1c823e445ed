import VikWire

/// Explains a cluster that has no leader because too many voters are empty or do not respond.
///
/// Nobody can see what is on their disks, so it may be newer than any backup. The advice therefore always begins with
/// those disks, and includes a restore only if every node is known to be empty.
enum MissingMajority {
    /// Nil if the probes show no such cluster.
    static func advice(for inventory: Inventory, _ probes: NodeProbes) -> String? {
        guard inventory.isSecured, !probes.responding.isEmpty, probes.withLeader.isEmpty else { return nil }
        let survivors = probes.statuses.filter { !probes.waiting.contains($0.key) }
        let newest = survivors.values.max { $0.commitIndex ?? 0 < $1.commitIndex ?? 0 }
        guard let voters = newest?.members?.filter({ $0.role == "voter" }) else {
            // A planned node may have joined since the inventory was last updated.
            let owners = inventory.current.filter { $0.state == .member || !probes.waiting.contains($0.name) }
            guard probes.failures.isEmpty else { return advice(without: owners.map(\.name)) }
            return "no node has the cluster's data: mount their disks. Only if all of those are lost, restore a backup"
        }
        let missing = voters.compactMap { name(of: $0, in: inventory) }.filter { survivors[$0] == nil }
        return 2 * missing.count >= voters.count ? advice(without: missing) : nil
    }

    private static func advice(without names: [String]) -> String {
        "there is no majority without the data of \(names.sorted().joined(separator: ", ")): start those nodes with "
            + "their own disks. If that is impossible, or you have begun a restore or a recovery, follow "
            + "\"A lost majority\" in docs/backup-and-recovery.md"
    }

    /// Nil for a member that was added by hand, and so was not probed. A restored member has only an address at first.
    private static func name(of member: ClusterAnswer.Member, in inventory: Inventory) -> String? {
        guard member.nodeId.isEmpty else { return inventory.current.first { $0.name == member.nodeId }?.name }
        return inventory.current.last { HostPort.areSame($0.replicationAddress, member.address) }?.name
    }
}
