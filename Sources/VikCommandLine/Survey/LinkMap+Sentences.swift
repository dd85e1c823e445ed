/// What operators are told about the links.
extension LinkMap {
    /// Causes that prove that a process responded at the address.
    private static let rejections: Set<String?> = ["secret", "certificate", "other_cluster", "rejected"]

    /// Who cannot reach whom, and why. The last sentence ends with what follows for the cluster. Empty if all is well.
    package var problems: [String] {
        guard !hasOnlyOutsiders else { return outsiderSentences }
        var sentences = nodes.flatMap { isDown($0) ? [outage(of: $0)] : failures(toReach: $0) }
        if !sentences.isEmpty, let consequence { sentences[sentences.count - 1] += " " + consequence }
        return nodes.compactMap(silence) + sentences
    }

    /// What could not be checked, although nothing is known to be wrong with it.
    package var notes: [String] { hasOnlyOutsiders ? [] : outsiderSentences }

    private var outsiderSentences: [String] { outsiders.map { "\($0) is not a member, so it has no links to check." } }

    /// The nodes' own warnings. One that several nodes share appears once.
    package var warnings: [String] { warnings(except: []) }

    package func warnings(except known: Set<String>) -> [String] {
        let warnings = nodes.flatMap { node in (node.report?.warnings ?? []).map { (key: $0, label: node.label) } }
        return Self.grouped(warnings.filter { !known.contains($0.key) }).map { "\(Self.list($0.labels)): \($0.key)" }
    }

    /// Why a node's links are missing from the map, unless a broken link explains that.
    private func silence(of node: Node) -> String? {
        if let report = node.report {
            return report.currentPeers == nil ? report.trouble.map { "\(node.label): \($0)" } : nil
        }
        guard !others(than: node).contains(where: { isBroken(between: node, and: $0) }) else { return nil }
        let isConnected = others(than: node).contains { link(from: $0, to: node) != nil }
        let cause = isConnected ? "it hangs, or a link has just broken" : "it is down, or cannot be reached"
        return "\(node.label) does not report its status: \(cause)."
    }

    private func outage(of node: Node) -> String {
        let failures = others(than: node).compactMap { sender in link(from: sender, to: node).map { (sender, $0) } }
        let senders = Self.list(failures.map(\.0.label))
        if let rejected = failures.first(where: { Self.rejections.contains($0.1.cause) }) {
            return "\(senders) cannot reach \(Self.destination(node))\(Self.reason(rejected.1))."
        }
        if node.isJoining { return "\(node.label) has no data and is waiting to join; its log says why." }
        // A restored member gets its name at its first start, so its machine's report cannot be matched to it.
        if node.name == nil, node.isVoter, !outsiders.isEmpty {
            return "\(node.label) is down, or is \(Self.list(outsiders, "or")) without data: "
                + "see docs/disaster-recovery.md."
        }
        let place = node.name == nil ? "" : node.address.map { " at \($0)" } ?? ""
        return "\(node.label) is down or cut off: \(senders) cannot reach it\(place)\(Self.reason(failures.first?.1))."
    }

    /// One sentence for each reason why `receiver` cannot be reached.
    private func failures(toReach receiver: Node) -> [String] {
        let failures = others(than: receiver).compactMap { sender -> (key: String, label: String)? in
            guard let link = link(from: sender, to: receiver), !link.connected, !isDown(sender),
                !isCoveredByReverse(from: sender, to: receiver)
            else { return nil }
            let reverse = isCoveredByReverse(from: receiver, to: sender) ? ", nor the reverse" : ""
            return (reverse + Self.reason(link), sender.label)
        }
        return Self.grouped(failures).map {
            "\(Self.list($0.labels)) cannot reach \(Self.destination(receiver))\($0.key)."
        }
    }

    /// A node that is isolated for one reason, such as a wrong secret, gets one sentence instead of one for each peer.
    private func isCoveredByReverse(from sender: Node, to receiver: Node) -> Bool {
        isIsolated(sender) && !isIsolated(receiver)
            && link(from: sender, to: receiver) == link(from: receiver, to: sender)
    }

    /// Nil if the cluster can lose as many voters as with all links up.
    private var consequence: String? {
        guard voterCount > 0 else { return nil }
        let losses = smallestFatalLosses
        let spare = losses[0].count - 1
        let usual = (voterCount - 1) / 2
        if spare == usual { return nil }
        if spare < 0 { return "The voters that respond cannot elect a leader." }
        if spare == 0 { return "Losing \(Self.list(losses.map { $0[0].label }, "or")) would stop the cluster." }
        return "The cluster can lose \(spare) voter\(spare == 1 ? "" : "s") instead of \(usual)."
    }

    private static func destination(_ node: Node) -> String {
        [node.name, node.address].compactMap { $0 }.joined(separator: " at ")
    }

    private static func reason(_ link: NodeReport.Link?) -> String { link?.diagnosis.map { " (\($0))" } ?? "" }

    private static func list(_ words: [String], _ conjunction: String = "and") -> String {
        guard let last = words.last, words.count > 1 else { return words.joined() }
        return "\(words.dropLast().joined(separator: ", ")) \(conjunction) \(last)"
    }

    /// The labels of each key, in the order of first appearance.
    private static func grouped(_ items: [(key: String, label: String)]) -> [(key: String, labels: [String])] {
        var seen: Set<String> = []
        return items.filter { seen.insert($0.key).inserted }.map { first in
            (first.key, items.filter { $0.key == first.key }.map(\.label))
        }
    }
}
