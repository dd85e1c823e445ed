import VikClient
import VikCommandLine
import VikWire

/// Decides the next step of `vikdb setup finish`, `apply` and `rotate`. It does no I/O.
///
/// The inventory is a record of intentions, and may be out of date. Facts come from the survey.
package struct SetupPlanner {
    package enum Step: Equatable {
        case wait([SetupObstacle])
        /// Waiting would not help.
        case stop(SetupObstacle)
        /// Save this inventory, and plan again.
        case record(Inventory)
        case change(Inventory.Change)
        /// The members are complete, which leaves the access tokens.
        case complete(warnings: [String])
    }

    let inventory: Inventory
    let survey: ClusterSurvey
    private let waitsForLostNodes: Bool
    /// By node name. Each current node has either a report or a failure.
    private var reports: [String: NodeReport] = [:]
    private var failures: [String: SetupObstacle] = [:]

    package init(_ inventory: Inventory, _ survey: ClusterSurvey, waitsForLostNodes: Bool = true) {
        self.waitsForLostNodes = waitsForLostNodes
        self.inventory = inventory
        self.survey = survey
        for node in inventory.current {
            switch survey.responses.first(where: { $0.endpoint == node.target })?.result {
            case .success(let report) where report.nodeId == node.name: reports[node.name] = report
            case .success(let report): failures[node.name] = .otherNodeResponds(node, name: report.nodeId)
            case .failure(let error): failures[node.name] = .unreachable(node, error)
            case nil: failures[node.name] = .notServing(node, "it has not reported yet")
            }
        }
    }

    /// The nodes to send requests to.
    var nodesWithLeader: [Inventory.Node] { inventory.current.filter { reports[$0.name]?.leaderId != nil } }

    /// The nodes that run without data.
    private var waiting: Set<String> { Set(reports.filter(\.value.isEmpty).keys) }

    /// - Parameter hasTokens: whether the cluster of ``nodesWithLeader`` has any access token.
    package func nextStep(hasTokens: Bool) -> Step {
        firstStep(hasTokens: hasTokens) ?? step(for: survey.leader?.members ?? [])
    }

    /// What must happen before anything is changed; nil if the inventory describes the cluster that runs.
    func firstStep(hasTokens: Bool) -> Step? {
        if let conflict = survey.conflict { return .wait([.severalClusters(conflict)]) }
        guard let leader = survey.leader, let members = leader.members, leader.commitIndex != 0,
            !nodesWithLeader.isEmpty
        else { return .wait(obstaclesToElection) }
        let descent = inventory.descent(of: leader, hasTokens: hasTokens)
        guard descent != .unrelated else { return .stop(.unrelatedCluster(members: members.map(\.label))) }
        if let namesake = inventory.namesakeOfPlannedNode(in: members) {
            return .stop(.nameTaken(namesake.nodeId, address: namesake.address))
        }
        // Dropping these would call a cluster ready that has lost its redundancy.
        let excluded = inventory.wanted.filter {
            $0.state == .member && $0.entry(in: members) == nil && waiting.contains($0.name)
        }
        if descent == .same, !excluded.isEmpty { return .wait(excluded.map(SetupObstacle.removed)) }
        var observed = inventory
        observed.observe(leader, descent)
        return observed == inventory ? nil : .record(observed)
    }

    /// The node that `apply` restarts next, or what it waits for; nil if no node needs a restart.
    ///
    /// - Parameters:
    ///   - restarting: the node that was restarted last, unless it has responded since.
    ///   - recentIndex: was committed a moment before the survey.
    package func nextRestart(after restarting: String?, recentIndex: UInt64) -> Result<Inventory.Node, SetupObstacle>? {
        let due: [Inventory.Node] = inventory.members.filter { inventory.restartReason(for: $0) != nil }
        guard let first = due.first else { return nil }
        if let restarting, let failure = failures[restarting] { return .failure(failure) }
        guard survey.leader != nil else {
            // Without a leader there is no majority to lose, and nodes that all learn the moves find a new one.
            let isLeaderless: Bool = !reports.isEmpty && nodesWithLeader.isEmpty
            if isLeaderless || inventory.toldOfMoves.count == inventory.members.count { return .success(first) }
            return .failure(inventory.members.compactMap { failures[$0.name] }.first ?? .noLeader)
        }
        let free: Inventory.Node? = due.first { !survey.links.isNeeded($0.name, recentIndex: recentIndex) }
        return free.map { .success($0) } ?? .failure(.restartCostsMajority(first.name))
    }

    private func step(for members: [NodeReport.Member]) -> Step {
        let problems = survey.problems
        let areLinksUp = problems.isEmpty && survey.links.isComplete
        // While a link is down, the cluster may depend on every node that runs.
        let needed: Set<String> = areLinksUp ? [] : Set(reports.keys)
        if let change = inventory.nextChange(members, waiting: waiting, responding: Set(reports.keys), keeping: needed)
        {
            return .change(change)
        }
        var obstacles = expected.compactMap { failures[$0.name] ?? obstacle(for: $0, members) }
        obstacles += problems.map(SetupObstacle.links)
        if !problems.isEmpty, case .remove(let name)? = inventory.nextChange(members, waiting: [], keeping: []) {
            obstacles.append(.removalPostponed(name))
        }
        if obstacles.isEmpty, !areLinksUp { obstacles.append(.links("not every member has reported its links yet")) }
        return obstacles.isEmpty ? .complete(warnings: warnings(members)) : .wait(obstacles)
    }

    /// A machine that was lost may never return.
    private var expected: [Inventory.Node] {
        inventory.wanted.filter { waitsForLostNodes || $0.isLost != true || reports[$0.name] != nil }
    }

    private func warnings(_ members: [NodeReport.Member]) -> [String] {
        var warnings = survey.links.notes + survey.links.warnings
        for node in inventory.wanted where node.isLost == true {
            warnings.append(
                "\(node.name) was lost, and does not respond. Run this again once it is installed or has moved its "
                    + "store aside, or use vikdb setup add DIRECTORY NEW-HOST -replace \(node.name)")
        }
        if members.count(where: { $0.role == "voter" }) < 3, inventory.nodes.count >= 3 {
            warnings.append("with fewer than three voters, the cluster tolerates no failure")
        }
        return warnings
    }

    /// Why a node that responds does not yet serve as a member.
    private func obstacle(for node: Inventory.Node, _ members: [NodeReport.Member]) -> SetupObstacle? {
        guard let member = node.entry(in: members) else { return .removed(node) }
        if member.nodeId.isEmpty, node.formerAddress != nil { return .movedBeforeJoining(node, from: member.address) }
        if waiting.contains(node.name) {
            // A restored member gets its name at its first start, and a joining node is looked up by name.
            if member.nodeId.isEmpty, inventory.isSecured { return .lacksRestoredData(node) }
            return .notJoined(node, others: members.map(\.address).filter { $0 != member.address })
        }
        if member.role == "learner-to-voter" { return .notServing(node, "it is catching up") }
        if member.role == "learner", !node.replaces.isEmpty { return .needsPromotion(node.name) }
        if let trouble = reports[node.name]?.trouble { return .notServing(node, trouble) }
        return reports[node.name]?.leaderId == nil ? .notServing(node, "it knows no leader") : nil
    }

    // MARK: Without a leader

    private var obstaclesToElection: [SetupObstacle] {
        let unreachable = expected.compactMap { failures[$0.name] }
        if !inventory.moves.isEmpty { return unreachable + [.movesWithoutMajority] }
        if let missing = missingMajority { return unreachable + [.noMajority(missing: missing)] }
        // The links to a node that does not respond at all are down too, which would add nothing.
        guard unreachable.isEmpty else { return unreachable }
        let joining = reports.filter(\.value.isJoining).keys.sorted()
        if !inventory.hasStarted, waiting.count == reports.count, !joining.isEmpty { return [.cannotFound(joining)] }
        return survey.problems.isEmpty ? [.noLeader] : survey.problems.map(SetupObstacle.links)
    }

    /// The voters that are empty or do not respond, if there is no majority without them.
    private var missingMajority: [String]? {
        guard inventory.hasStarted, let view = survey.view, view.leaderId == nil else { return nil }
        guard !view.isEmpty else {
            // A planned node may have joined since the inventory was last updated.
            return inventory.current.filter { $0.state == .member || !waiting.contains($0.name) }.map(\.name)
        }
        let voters = (view.members ?? []).filter { $0.role == "voter" }
        // A restored member has only an address at first.
        let names = voters.map { voter in inventory.current.last { $0.entry(in: [voter]) != nil }?.name ?? voter.label }
        let survivors = survey.reports.filter { !$0.isEmpty }.map(\.nodeId)
        let missing = names.filter { !survivors.contains($0) }
        return 2 * missing.count >= voters.count ? missing.sorted() : nil
    }
}
