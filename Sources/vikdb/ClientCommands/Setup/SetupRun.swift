import VikCommandLine
import VikPlatform

/// The waiting, the installing and the messages that `finish`, `apply` and `rotate` share.
final class SetupRun {
    let command: String
    private let timeout: Duration
    private let isBehindNAT: Bool
    /// By node name, the bundle that this run has installed last.
    private var installed: [String: [UInt8]] = [:]
    /// Whether ssh has worked in this run.
    private(set) var hasReachedMachine: Bool = false

    private static let pollInterval: Duration = .milliseconds(300)
    /// Obstacles that pass sooner, such as an election, are not worth a line.
    private static let patience: Duration = .seconds(2)
    /// A lost node may have been started just before this command, or may never return.
    private static let lostNodeWait: Duration = .seconds(15)

    init(command: String, timeout: Duration, isBehindNAT: Bool = false) {
        self.command = command
        self.timeout = timeout
        self.isBehindNAT = isBehindNAT
    }

    /// Repeats a step until it returns no obstacles.
    func repeatStep(
        _ cluster: inout ClusterCompletion, _ step: (inout ClusterCompletion) async throws -> [String]
    ) async throws(CommandFailure) {
        let start = ContinuousClock.now
        var reported: Set<String> = []
        while true {
            cluster.waitsForLostNodes = .now - start < min(Self.lostNodeWait, timeout)
            let obstacles = try await cluster.attempt(step)
            if obstacles.isEmpty { return }
            let isWaitingForLostNode =
                cluster.waitsForLostNodes && cluster.inventory.wanted.contains { $0.isLost == true }
            if .now - start >= timeout, !isWaitingForLostNode { throw timedOut(obstacles) }
            for obstacle in obstacles where .now - start >= Self.patience && reported.insert(obstacle).inserted {
                StandardError.warn(command, "waiting: \(obstacle)")
            }
            try? await Task.sleep(for: Self.pollInterval)
        }
    }

    private func timedOut(_ obstacles: [String]) -> CommandFailure {
        StandardError.warn(command, "the cluster is not ready after \(FlagValues.text(ofTime: timeout)):")
        for obstacle in obstacles { StandardError.write(line: "  " + LogText.escaped(obstacle)) }
        return CommandFailure("correct that, and run this command again", status: SetupStatus.unfinished)
    }

    /// Waits for the cluster, and makes the planned changes of its members.
    func complete(_ cluster: inout ClusterCompletion) async throws(CommandFailure) {
        try await repeatStep(&cluster) { try await $0.takeNextStep() }
        try cluster.directory.updateBundles(for: cluster.inventory)
        try cluster.directory.writeEnvironment(for: cluster.inventory)
    }

    // MARK: Machines

    /// Installs the current bundle on each machine, unless this run has done so. One failure does not stop the others.
    ///
    /// - Returns: the nodes that were not installed before.
    @discardableResult
    func install(_ nodes: [Inventory.Node], of cluster: ClusterCompletion) throws(CommandFailure) -> [Inventory.Node] {
        try cluster.directory.updateBundles(for: cluster.inventory)
        var failed: [String] = []
        var new: [Inventory.Node] = []
        for node in nodes {
            let bundle: [UInt8] = try cluster.directory.bundle(of: node)
            guard installed.updateValue(bundle, forKey: node.name) != bundle else { continue }
            try StandardOutput.write(line: "\(node.name): installing its bundle on \(node.hosts[0])")
            do throws(CommandFailure) {
                let machine = RemoteMachine(node: node, directory: cluster.directory)
                let lines = try machine.install(bundle, isBehindNAT: isBehindNAT).split(whereSeparator: \.isNewline)
                hasReachedMachine = true
                if lines.contains(where: { $0.hasPrefix("Installed ") }) { new.append(node) }
                for line in lines { try StandardOutput.write(line: "  " + LogText.escaped(String(line))) }
            } catch {
                StandardError.warn(command, "\(node.name): \(error.sentence)")
                // A machine that a recovery has left behind may never return.
                if node.isLost != true { failed.append(node.name) }
            }
        }
        guard !failed.isEmpty else { return new }
        throw CommandFailure(
            "no bundle was installed for \(failed.joined(separator: ", ")); correct that, and run this command again")
    }

    // MARK: Results

    /// - Throws: if a running node has other credentials than the directory, and no rotation explains that.
    func requireSameCredentials(in cluster: ClusterCompletion) async throws(CommandFailure) {
        guard cluster.inventory.rotation == nil else { return }
        let own: CredentialFingerprints = try cluster.directory.credentials(for: cluster.inventory).fingerprints
        let reported = await cluster.reportedCredentials(of: cluster.inventory.members)
        let sentences: [String] = cluster.inventory.members.compactMap { node in
            guard let names = reported[node.name]?.differences(from: own), !names.isEmpty else { return nil }
            return "\(node.name) has another \(names.joined(separator: " and "))"
        }
        guard !sentences.isEmpty else { return }
        let name: String = cluster.directory.name
        throw CommandFailure(
            "the credentials in \(name) are not those in use: \(sentences.joined(separator: ", ")). To give all nodes "
                + "new ones, run: vikdb setup rotate \(name.shellQuoted)")
    }

    func reportResult(of cluster: ClusterCompletion) async throws(CommandFailure) {
        for warning in cluster.warnings + rotationWarnings(cluster) { StandardError.warn(command, warning) }
        try await requireSameCredentials(in: cluster)
        let names = cluster.inventory.members.map(\.name).joined(separator: ", ")
        let state = cluster.inventory.members.count == 1 ? "is up" : "and all links between them are up"
        let environment = cluster.directory.path(SetupDirectory.environmentFile)
        try StandardOutput.write(
            line: """
                The cluster is ready: \(names) \(state). To use it as its admin:

                    . \(environment.shellQuoted)
                    vikdb status
                """)
    }

    private func rotationWarnings(_ cluster: ClusterCompletion) -> [String] {
        let rotate = "vikdb setup rotate \(cluster.directory.name.shellQuoted)"
        if cluster.inventory.rotation != nil { return ["a rotation of the credentials is unfinished; run: \(rotate)"] }
        guard cluster.inventory.isRotationDue == true else { return [] }
        let condition = cluster.inventory.hasLostMachines == true ? "once the lost machines are wiped, " : ""
        return ["a former member's disk has the cluster secret and the root token; \(condition)run: \(rotate)"]
    }
}
