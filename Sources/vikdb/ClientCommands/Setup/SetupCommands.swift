import ArgumentParser
import Glibc
import VikCommandLine
import VikNetwork
import VikPlatform

/// `vikdb setup`: creates, extends and renews a secure cluster on several machines.
struct SetupCommands: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "setup", abstract: "Sets up a secure cluster on several machines.",
        discussion: """
              vikdb setup create prod 10.0.0.1 10.0.0.2 10.0.0.3
              vikdb setup apply prod

            The cluster has HTTPS, encrypted replication and enforced access tokens. The directory, here prod, stays \
            on your own machine. Keep it private and back it up: it holds the CA's key, which no node gets.

            The exit status is 0 on success, 4 if a wait runs out of time, 64 for invalid arguments, and 1 for any \
            other failure.
            """,
        subcommands: [
            SetupCreateCommand.self, SetupApplyCommand.self, SetupAddCommand.self, SetupMoveCommand.self,
            SetupRenewCommand.self, SetupRotateCommand.self, SetupInstallCommand.self, SetupFinishCommand.self,
        ])
}

/// The validity of new certificates.
struct ValidityFlags: ParsableArguments {
    @Option(
        number: "days", in: 1...CertificateAuthority.maxValidDays - 1, valueName: "count",
        help: "Validity of the certificates.")
    var days: Int = 365
}

/// `vikdb setup create`: writes the files of a new cluster.
struct SetupCreateCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Writes a new cluster's credentials, and a bundle for each machine.",
        discussion: "It does not connect to the machines. It prints the firewall rules and the next steps.")

    @Argument(
        help: ArgumentHelp("A new or empty directory.", valueName: "directory"), completion: .directory,
        transform: FlagValues.directory)
    var directory: String

    @Argument(
        help: ArgumentHelp(
            "Each machine's name or address. Further names for its certificate may follow after commas.",
            valueName: "host,…"), transform: HostList.parseNew)
    var machines: [[String]]

    @Option(number: "api-port", in: 1...65_535, valueName: "port", help: "Port of the HTTP API.")
    var apiPort: Int = 8080

    @Option(number: "replication-port", in: 1...65_535, valueName: "port", help: "Port for the other nodes.")
    var replicationPort: Int = 8081

    @OptionGroup var validity: ValidityFlags

    func validate() throws {
        if HostList.isAddress(String(directory.prefix { $0 != "," })) {
            throw ValidationError(
                "expected a directory before the machines, as in vikdb setup create prod \(directory)")
        }
        guard apiPort != replicationPort else { throw ValidationError("-api-port and -replication-port must differ") }
    }

    func execute() -> Int32 {
        CommandFailure.report(as: "setup create") { () throws(CommandFailure) in
            var inventory = Inventory()
            for hosts in machines {
                _ = try inventory.append(hosts: hosts, apiPort: apiPort, replicationPort: replicationPort, as: .founder)
            }
            let directory = try SetupDirectory.create(directory)
            try directory.writeBundles(for: inventory.nodes, of: inventory, validDays: validity.days)
            try directory.save(inventory)
            let instructions = SetupInstructions(directory: directory, inventory: inventory)
            print(
                """
                Created \(LogText.escaped(directory.name)). Keep it private, and back it up.

                \(instructions.nodeTable)

                \(instructions.firewall)

                Install VikDB on each machine, and run:

                \(instructions.commands(toInstall: inventory.nodes))
                """)
            if let warning = instructions.sizeWarning { StandardError.warn("setup create", warning) }
        }
    }
}

/// `vikdb setup add`: plans another node.
struct SetupAddCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "add", abstract: "Writes the bundle for another machine.",
        discussion: "vikdb setup apply then makes the node a member.")

    @Argument(
        help: ArgumentHelp("The cluster's directory.", valueName: "directory"), completion: .directory,
        transform: FlagValues.directory)
    var directory: String

    @Argument(
        help: ArgumentHelp("The machine's name or address, and any further names.", valueName: "host,…"))
    var machine: String

    @Option(name: .both("replace"), help: .value("node-id", "The node that is removed once the new one votes."))
    var replace: String?

    @Option(
        name: .both("api-port"), help: .value("port", "Port of the HTTP API.", default: "that of the first node"),
        transform: FlagValues.number(1...65_535))
    var apiPort: Int?

    @Option(
        name: .both("replication-port"),
        help: .value("port", "Port for the other nodes.", default: "that of the first node"),
        transform: FlagValues.number(1...65_535))
    var replicationPort: Int?

    @OptionGroup var validity: ValidityFlags

    func validate() throws {
        _ = try HostList.parseNew(machine)
    }

    func execute() -> Int32 {
        CommandFailure.report(as: "setup add") { () throws(CommandFailure) in
            let directory = try SetupDirectory(directory)
            var inventory = try directory.inventory()
            let node = try plan(in: &inventory, directory)
            try directory.writeBundles(for: [node], of: inventory, validDays: validity.days)
            try directory.save(inventory)
            let instructions = SetupInstructions(directory: directory, inventory: inventory)
            print(
                """
                Wrote the bundle of \(node.name). The cluster will have these nodes:

                \(instructions.nodeTable)

                \(instructions.firewall)

                Replace the old rules with these. Rules that follow an old drop have no effect.

                Install VikDB on the new machine, and run:

                \(instructions.commands(toInstall: [node]))

                Then add \(node.endpoint) to your clients, the archiver and Prometheus.
                """)
            if inventory.wanted.count > 1, let warning = instructions.sizeWarning {
                StandardError.warn("setup add", warning)
            }
        }
    }

    private func plan(in inventory: inout Inventory, _ directory: SetupDirectory) throws(CommandFailure)
        -> Inventory.Node
    {
        guard inventory.hasStarted else {
            throw CommandFailure(
                "the cluster must run before it can grow; first run vikdb setup apply \(directory.name.shellQuoted)")
        }
        let replaced = replace.flatMap { inventory[$0] }
        if let replace, replaced == nil {
            let names = inventory.wanted.map(\.name).joined(separator: ", ")
            throw CommandFailure("-replace: there is no \(replace), only \(names)", status: SetupStatus.usage)
        }
        if let replace, let successor = inventory.wanted.first(where: { $0.replaces.contains(replace) }) {
            throw CommandFailure(
                "\(successor.name) is to replace \(replace) already; to change that, use -replace \(successor.name)",
                status: SetupStatus.usage)
        }
        let apiPort = apiPort ?? inventory.nodes[0].apiPort
        let replicationPort = replicationPort ?? inventory.nodes[0].replicationPort
        guard apiPort != replicationPort else {
            throw CommandFailure("-api-port and -replication-port must differ", status: SetupStatus.usage)
        }
        return try inventory.append(
            hosts: try! HostList.parse(machine), apiPort: apiPort, replicationPort: replicationPort, as: .planned,
            replacing: replaced)
    }
}

/// `vikdb setup move`: plans a node's new address.
struct SetupMoveCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "move", abstract: "Writes a node's bundle for a new address, or with other host names.",
        discussion: """
            vikdb setup apply then restarts the node with that bundle, and records the address in the cluster. If \
            several machines move together, first run this command for each of them.
            """)

    @Argument(
        help: ArgumentHelp("The cluster's directory.", valueName: "directory"), completion: .directory,
        transform: FlagValues.directory)
    var directory: String

    @Argument(help: ArgumentHelp("The node.", valueName: "node-id"))
    var nodeName: String

    @Argument(
        help: ArgumentHelp("The machine's new name or address, and any further names.", valueName: "host,…"))
    var machine: String

    @OptionGroup var validity: ValidityFlags

    func validate() throws {
        _ = try HostList.parseNew(machine)
    }

    func execute() -> Int32 {
        CommandFailure.report(as: "setup move") { () throws(CommandFailure) in
            let directory = try SetupDirectory(directory)
            var inventory: Inventory = try directory.inventory()
            guard inventory.hasStarted else {
                throw CommandFailure(
                    "the cluster has not run yet: run vikdb setup apply \(directory.name.shellQuoted), or create "
                        + "it anew")
            }
            let wasMoving: Bool = inventory.members.contains { $0.name == nodeName && $0.formerAddress != nil }
            let told: [String] = wasMoving ? inventory.toldOfMoves.map(\.name) : []
            let node: Inventory.Node = try inventory.move(nodeName, to: try! HostList.parse(machine))
            try directory.writeBundles(for: [node], of: inventory, validDays: validity.days)
            try directory.updateBundles(for: inventory)
            try directory.save(inventory)
            let instructions = SetupInstructions(directory: directory, inventory: inventory)
            print(
                instructions.steps(afterMoving: node, correcting: inventory.members.filter { told.contains($0.name) }))
        }
    }
}

/// `vikdb setup renew`: writes bundles with new certificates.
struct SetupRenewCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "renew", abstract: "Writes each node's bundle again, with a new certificate.",
        discussion: """
            The CA stays the same, so clients need no change. Installing the bundles restarts no node.
            """)

    @Argument(
        help: ArgumentHelp("The cluster's directory.", valueName: "directory"), completion: .directory,
        transform: FlagValues.directory)
    var directory: String

    @OptionGroup var validity: ValidityFlags

    func execute() -> Int32 {
        CommandFailure.report(as: "setup renew") { () throws(CommandFailure) in
            let directory = try SetupDirectory(directory)
            let inventory = try directory.inventory()
            let wantedEnd = time(nil) + validity.days * 86_400
            let end = try directory.writeBundles(for: inventory.wanted, of: inventory, validDays: validity.days)
            let instructions = SetupInstructions(directory: directory, inventory: inventory)
            print(
                """
                The new certificates are valid until \(CertificateValidity.date(end)). Install them:

                \(instructions.commands(toInstall: inventory.wanted))
                """)
            // The longest validity is a second short of whole days.
            if end < wantedEnd - 1 {
                StandardError.warn(
                    "setup renew",
                    "the CA expires then; before you renew again, run: \(directory.renewAuthorityCommand)")
            }
        }
    }
}
