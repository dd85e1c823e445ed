/// Whether a node may stop. A voter takes its place only on the evidence of its own report, so knowing less never
/// allows more.
///
/// `recentIndex` was committed a moment before the reports were made.
extension LinkMap {
    /// Whether stopping this node may take away the majority, or the majority with disk space.
    package func isNeeded(_ name: String, recentIndex: UInt64 = 0) -> Bool {
        let live = nodes.filter { $0.isVoter && !isDown($0) }
        let withSpace = live.filter { $0.report?.diskFull != true }
        return [live, withSpace].contains { voters in
            let substitutes = voters.filter { $0.name != name && weakness(of: $0, recentIndex) == nil }
            return voters.contains { $0.name == name } && hasMajority(voters) && !hasMajority(substitutes)
        }
    }

    /// One sentence for each voter that runs, but cannot take another's place.
    package func weaknesses(recentIndex: UInt64) -> [String] {
        nodes.filter { $0.isVoter && !isDown($0) }.compactMap { node in
            let reason = node.report?.diskFull == true ? "its disk is full" : weakness(of: node, recentIndex)
            return reason.map { "\(node.label): \($0)." }
        }
    }

    private func weakness(of node: Node, _ recentIndex: UInt64) -> String? {
        guard let report = node.report, report.stale != true else { return "its state is unknown" }
        if let trouble = report.trouble { return trouble }
        return report.commitIndex ?? 0 < recentIndex ? "it is catching up" : nil
    }

    private func hasMajority(_ voters: [Node]) -> Bool {
        voters.contains { leader in voters.count { !isBroken(between: leader, and: $0) } > voterCount / 2 }
    }
}
