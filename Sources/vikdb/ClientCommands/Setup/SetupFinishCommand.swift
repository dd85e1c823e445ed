import ArgumentParser
import VikCommandLine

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

struct SetupTimeoutFlags: ParsableArguments {
    private static let timeouts: ClosedRange<Duration> = .seconds(1) ... .seconds(86_400)

    @Option(
        name: .both("timeout"), help: .time("How long to wait.", in: timeouts, default: "5m"),
        transform: FlagValues.duration(timeouts))
    var timeout: Duration = .seconds(300)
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
            It also records the current members and secrets in the bundles. It fails if a node has another cluster \
            secret or root token than the directory.

            It can be interrupted and repeated.
            """)

    @Argument(
        help: ArgumentHelp("The cluster's directory.", valueName: "directory"), completion: .directory,
        transform: FlagValues.directory)
    var directory: String

    @OptionGroup var waiting: SetupTimeoutFlags

    @Option(
        name: .both("cancel"), help: .value("node-id", "Forget this node of vikdb setup add, which has not joined."))
    var cancelled: String?

    @Flag(name: .both("adopt"), help: "Accept the cluster that runs on the machines, in place of the one on record.")
    var adopts: Bool = false

    @OptionGroup var client: ClientCertificateFlags

    private static let name: String = "setup finish"

    func execute() -> Int32 {
        CommandFailure.report(as: Self.name) { () throws(CommandFailure) in
            try blockingWait { () async throws(CommandFailure) in try await finish() }
        }
    }

    private func finish() async throws(CommandFailure) {
        var cluster = try ClusterCompletion(try SetupDirectory(directory), client: client, cancelling: cancelled)
        if adopts { cluster.adoptRunningCluster() }
        let run = SetupRun(command: Self.name, timeout: waiting.timeout)
        try await run.complete(&cluster)
        try await run.reportResult(of: cluster)
    }
}
