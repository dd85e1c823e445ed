import ArgumentParser
import VikCommandLine
import VikPlatform

/// For a cluster whose operator has since made it require client certificates.
struct ClientCertificateFlags: ParsableArguments {
    @Option(
        name: .both("tls-cert-file"), help: .value("path", "Client certificate, if the nodes require one."),
        completion: .file(), transform: FlagValues.file)
    var certificateFile: String?

    @Option(
        name: .both("tls-key-file"), help: .value("path", "The key of that certificate."), completion: .file(),
        transform: FlagValues.file)
    var keyFile: String?

    func validate() throws {
        guard (certificateFile == nil) != (keyFile == nil) else { return }
        throw ValidationError("-tls-cert-file and -tls-key-file must be given together")
    }
}

/// `vikdb setup finish`: waits for the cluster, makes the planned changes, and creates the admin token.
struct SetupFinishCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "finish", abstract: "Waits for all nodes and links, and creates the admin token.",
        discussion: """
            The first time, it creates an admin token. After vikdb setup add, it adds the \
            new node and removes the one that it replaces. After vikdb setup move, it records the node's new \
            address, once the node runs there. After vikdb recover, it adds the lost nodes again, once \
            they are running with empty disks. It makes no other changes to the members.

            Every run writes the file admin.env in the directory, which sets the variables that other commands need. \
            It also records the current members in the bundles.

            It can be interrupted and repeated.
            """)

    @Argument(
        help: ArgumentHelp("The cluster's directory.", valueName: "directory"), completion: .directory,
        transform: FlagValues.directory)
    var directory: String

    @Option(
        name: .both("timeout"), help: .time("How long to wait.", in: timeouts, default: "5m"),
        transform: FlagValues.duration(timeouts))
    var timeout: Duration = .seconds(300)

    @Option(
        name: .both("cancel"), help: .value("node-id", "Forget this node of vikdb setup add, which has not joined."))
    var cancelled: String?

    @Flag(name: .both("adopt"), help: "Accept the cluster that runs on the machines, in place of the one on record.")
    var adopts: Bool = false

    @OptionGroup var client: ClientCertificateFlags

    private static let name: String = "setup finish"
    private static let timeouts: ClosedRange<Duration> = .seconds(1) ... .seconds(86_400)
    private static let pollInterval: Duration = .milliseconds(300)
    /// Obstacles that pass sooner, such as an election, are not worth a line.
    private static let patience: Duration = .seconds(2)
    /// A lost node may have been started just before this command, or may never return.
    private static let lostNodeWait: Duration = .seconds(15)

    func execute() -> Int32 {
        CommandFailure.report(as: Self.name) { () throws(CommandFailure) in
            try blockingWait { () async throws(CommandFailure) in try await finish() }
        }
    }

    private func finish() async throws(CommandFailure) {
        let start = ContinuousClock.now
        let directory = try SetupDirectory(directory)
        var cluster = try ClusterCompletion(directory, client: client, cancelling: cancelled)
        if adopts { cluster.adoptRunningCluster() }
        var reported: Set<String> = []
        while true {
            cluster.waitsForLostNodes = .now - start < min(Self.lostNodeWait, timeout)
            let obstacles = try await cluster.advance()
            if obstacles.isEmpty { break }
            let isWaitingForLostNode =
                cluster.waitsForLostNodes && cluster.inventory.wanted.contains { $0.isLost == true }
            if .now - start >= timeout, !isWaitingForLostNode { throw timedOut(obstacles, cluster.inventory) }
            for obstacle in obstacles where .now - start >= Self.patience && reported.insert(obstacle).inserted {
                StandardError.warn(Self.name, "waiting: \(obstacle)")
            }
            try? await Task.sleep(for: Self.pollInterval)
        }
        try directory.updateBundles(for: cluster.inventory)
        try directory.writeEnvironment(for: cluster.inventory)
        let names = cluster.inventory.members.map(\.name).joined(separator: ", ")
        let state = cluster.inventory.members.count == 1 ? "is up" : "and all links between them are up"
        let environment = directory.path(SetupDirectory.environmentFile)
        try StandardOutput.write(
            line: """
                The cluster is ready: \(names) \(state). To use it as its admin:

                    . \(environment.shellQuoted)
                    vikdb status
                """)
        for warning in cluster.warnings { StandardError.warn(Self.name, warning) }
    }

    private func timedOut(_ obstacles: [String], _ inventory: Inventory) -> CommandFailure {
        StandardError.warn(Self.name, "the cluster is not ready after \(FlagValues.text(ofTime: timeout)):")
        for obstacle in obstacles { StandardError.write(line: "  " + LogText.escaped(obstacle)) }
        return CommandFailure("correct that, and run this command again", status: SetupStatus.unfinished)
    }
}
