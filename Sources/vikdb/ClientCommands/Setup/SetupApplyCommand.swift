import ArgumentParser
import VikCommandLine

/// `vikdb setup apply`: makes the machines and the cluster what the directory says.
struct SetupApplyCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "apply", abstract: "Installs each node's bundle through ssh, and completes the cluster.",
        discussion: """
            Run it after create, add, move and renew. It logs in to each node's first host with your own ssh \
            configuration, as root or as a user who may use sudo without a password. VikDB must be installed there, \
            and the firewall must be open.

            It restarts a node only after a move, and never while that would cost the majority. Then it does what \
            finish does. After a removal or a move, it also does what rotate does, except after a recovery.

            It can be interrupted and repeated.
            """)

    @Argument(
        help: ArgumentHelp("The cluster's directory.", valueName: "directory"), completion: .directory,
        transform: FlagValues.directory)
    var directory: String

    @OptionGroup var waiting: SetupTimeoutFlags

    @Flag(name: .both("behind-nat"), help: "New nodes' addresses belong to routers, which forward both ports.")
    var isBehindNAT: Bool = false

    @OptionGroup var client: ClientCertificateFlags

    private static let name: String = "setup apply"

    func execute() -> Int32 {
        CommandFailure.report(as: Self.name) { () throws(CommandFailure) in
            try blockingWait { () async throws(CommandFailure) in try await apply() }
        }
    }

    private func apply() async throws(CommandFailure) {
        var cluster = try ClusterCompletion(try SetupDirectory(directory), client: client, cancelling: nil)
        let run = SetupRun(command: Self.name, timeout: waiting.timeout, isBehindNAT: isBehindNAT)
        if cluster.inventory.hasStarted {
            // A machine that was removed by hand must get no bundle, and a new one no secret that the others lack.
            _ = try await cluster.attempt { try await Self.recordMembers(of: &$0) }
            try await run.requireSameCredentials(in: cluster)
        }
        // The machine that a node has left may keep a copy of its files.
        if !cluster.inventory.moves.isEmpty { try cluster.update { $0.isRotationDue = true } }
        for node in try run.install(cluster.inventory.wanted, of: cluster) { try Self.noteRestart(of: node, &cluster) }
        try await restartMovedNodes(&cluster, run)
        try await run.complete(&cluster)
        let inventory: Inventory = cluster.inventory
        if inventory.hasLostMachines != true, inventory.isRotationDue == true || inventory.rotation != nil {
            try await run.rotate(&cluster, isWipeConfirmed: false)
        }
        // The bundles now name the members, which a node needs if it ever loses its disk.
        try run.install(cluster.inventory.members, of: cluster)
        try await run.reportResult(of: cluster)
    }

    private static func recordMembers(of cluster: inout ClusterCompletion) async throws -> [String] {
        let (planner, tokens) = try await cluster.survey()
        switch planner.firstStep(hasTokens: !tokens.isEmpty) {
        case .record(let observed): try cluster.record(observed)
        case .stop(let obstacle):
            throw CommandFailure(obstacle.sentence(in: cluster.directory, serving: planner.nodesWithLeader))
        case .wait, .change, .complete, nil: break
        }
        return []
    }

    private func restartMovedNodes(_ cluster: inout ClusterCompletion, _ run: SetupRun) async throws(CommandFailure) {
        var restarting: String?
        var recentIndex: UInt64?
        try await run.repeatStep(&cluster) { cluster in
            guard !cluster.inventory.moves.isEmpty else { return [] }
            let planner: SetupPlanner = try await cluster.survey().planner
            // Only a node that has reached an earlier survey's index can stand in for another.
            guard let index = exchange(&recentIndex, with: planner.survey.leader?.commitIndex ?? 0) else {
                return ["the nodes are being checked"]
            }
            switch planner.nextRestart(after: restarting, recentIndex: index) {
            case nil: return []
            case .failure(let obstacle):
                return [obstacle.sentence(in: cluster.directory, serving: planner.nodesWithLeader)]
            case .success(let node):
                try StandardOutput.write(line: "\(node.name): restarting it with the new addresses")
                try RemoteMachine(node: node, directory: cluster.directory).restart()
                try Self.noteRestart(of: node, &cluster)
                restarting = node.name
                recentIndex = nil
                // Until the service has stopped, the old process would pass for the new one.
                try await Task.sleep(for: .seconds(2))
                return ["\(node.name) is restarting"]
            }
        }
    }

    private static func noteRestart(of node: Inventory.Node, _ cluster: inout ClusterCompletion) throws(CommandFailure)
    {
        try cluster.update { inventory in
            guard let reason = inventory.restartReason(for: node),
                let position = inventory.nodes.firstIndex(where: { $0.name == node.name })
            else { return }
            inventory.nodes[position].restartedWith = reason
        }
    }
}
