import ArgumentParser
import VikCommandLine
import VikPlatform

/// `vikdb setup rotate`: replaces the credentials that all nodes share.
struct SetupRotateCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "rotate", abstract: "Replaces the cluster secret and the root token on all nodes.",
        discussion: """
            It writes new ones into the directory, and installs the bundles as apply does, in three rounds. No node is \
            restarted. A node drops the old secret only once every member has the new one, so all must be running.

            Without ssh, install the bundles that it names yourself, and run it again until it succeeds.

            It can be interrupted and repeated.
            """)

    @Argument(
        help: ArgumentHelp("The cluster's directory.", valueName: "directory"), completion: .directory,
        transform: FlagValues.directory)
    var directory: String

    @OptionGroup var waiting: SetupTimeoutFlags

    @Flag(name: .both("wiped"), help: "After a recovery: the lost machines' data is wiped, so do not ask.")
    var isWipeConfirmed: Bool = false

    @OptionGroup var client: ClientCertificateFlags

    private static let name: String = "setup rotate"

    func execute() -> Int32 {
        CommandFailure.report(as: Self.name) { () throws(CommandFailure) in
            try blockingWait { () async throws(CommandFailure) in
                var cluster = try ClusterCompletion(try SetupDirectory(directory), client: client, cancelling: nil)
                guard cluster.inventory.hasStarted else {
                    throw CommandFailure("the cluster has not run yet: run vikdb setup apply \(directory.shellQuoted)")
                }
                let run = SetupRun(command: Self.name, timeout: waiting.timeout)
                try await run.rotate(&cluster, isWipeConfirmed: isWipeConfirmed)
            }
        }
    }
}

extension SetupRun {
    /// Finishes any rotation that has begun. Its credentials may have leaked since, so another follows, unless the
    /// operator installs the bundles by hand and would never get to an end.
    func rotate(_ cluster: inout ClusterCompletion, isWipeConfirmed: Bool) async throws(CommandFailure) {
        var isResumed: Bool
        repeat {
            isResumed = cluster.inventory.rotation != nil
            try await repeatStep(&cluster) { try await takeRotationStep(&$0, isWipeConfirmed: isWipeConfirmed) }
        } while cluster.inventory.isRotationDue == true || (isResumed && hasReachedMachine)
        try cluster.directory.updateBundles(for: cluster.inventory)
        let token: String = try cluster.directory.rootToken() == nil ? ", and no root token" : " and root token"
        try StandardOutput.write(
            line: """
                All nodes have the new cluster secret\(token). Back up the directory again.
                If the old root token has leaked, check vikdb token list for access tokens that are not yours.
                """)
        guard isResumed else { return }
        StandardError.warn(command, "this only finished an earlier rotation; after a leak since then, rotate again")
    }

    /// - Returns: what the rotation waits for; empty once it is over.
    private func takeRotationStep(_ cluster: inout ClusterCompletion, isWipeConfirmed: Bool) async throws -> [String] {
        let directory: SetupDirectory = cluster.directory
        let (planner, tokens) = try await cluster.survey()
        func sentence(_ obstacle: SetupObstacle) -> String {
            obstacle.sentence(in: directory, serving: planner.nodesWithLeader)
        }
        let credentials: SharedCredentials = try directory.credentials(for: cluster.inventory)
        let step: SetupPlanner.RotationStep = planner.nextRotationStep(
            hasTokens: !tokens.isEmpty, own: credentials.fingerprints,
            reported: await cluster.reportedCredentials(of: cluster.inventory.current))
        switch step {
        case .wait(let obstacles): return obstacles.map(sentence)
        case .stop(let obstacle): throw CommandFailure(sentence(obstacle))
        case .record(let inventory): try cluster.record(inventory)
        case .confirmWipe:
            if !isWipeConfirmed { try Self.confirmWipe() }
            try cluster.update { $0.hasLostMachines = false }
        case .replaceClusterSecret: try directory.replaceClusterSecret(after: credentials.secretsOfNewNode)
        case .replaceRootToken:
            try directory.replaceRootToken()
            if let token = try directory.rootToken() { cluster.use(token) }
        case .install(let nodes, let stage, let obstacles):
            try install(nodes, of: cluster)
            let round: Int = (RotationStage.allCases.firstIndex(of: stage) ?? 0) + 1
            return obstacles.map(sentence) + ["the nodes load their files within ten seconds (round \(round) of 3)"]
        case .finish(let inventory):
            directory.forgetFormerCredentials()
            try cluster.record(inventory)
            return []
        }
        return try await takeRotationStep(&cluster, isWipeConfirmed: isWipeConfirmed)
    }

    private static func confirmWipe() throws(CommandFailure) {
        let risk =
            "A lost machine that comes back with its data retires only while it shares the cluster secret. With a new "
            + "one, the lost machines could accept writes as a second cluster."
        guard Confirmation.canAsk else {
            throw CommandFailure("the cluster was recovered. \(risk) Once their data is wiped, add -wiped")
        }
        StandardError.write(line: risk)
        do throws(CommandFailure) {
            try Confirmation.require("Is the data of all lost machines wiped?")
        } catch {
            throw CommandFailure(error.sentence)
        }
    }
}
