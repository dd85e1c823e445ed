import ArgumentParser
import NIOCore
import VikClient
import VikDB
import VikWire

/// `vikdb members`: lists the members of the cluster.
struct MembersCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "members", abstract: "Prints the names of the members, a line each.")

    @Flag(name: .both("json"), help: "Print what the node answers to GET /cluster/members.")
    var json = false

    @OptionGroup var cluster: ClusterFlags

    func run(_ client: ClusterClient) throws(CommandFailure) {
        let answer = try client.ask(APIRequest(.get, "/cluster/members"))
        if json { return try StandardOutput.write(line: String(buffer: answer)) }
        for member in try ClusterClient.decode(MembersAnswer.self, from: answer).members.sorted() {
            try StandardOutput.write(line: LogText.escaped(member.nodeId))
        }
    }
}

/// The answer to `GET /cluster/members`.
private struct MembersAnswer: Decodable {
    let members: [ClusterAnswer.Member]
}

/// The commands below change the cluster. Nodes take that from callers on their own machine, or at their -admin-addr.
private let whoMay = """
    Nodes take this from callers on their own machine, or at their -admin-addr. Any node will do: it passes the change on \
    to the leader.
    """

/// `vikdb add`: adds a member, or gives one a new address.
struct AddCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "add", abstract: "Adds a member, or gives one a new address.",
        discussion: """
            Start the new node with -join first: its log has the arguments for this command. \(whoMay)
            """)

    @Argument(help: ArgumentHelp("Its -node-id.", valueName: "node-id"), transform: FlagValues.nodeName)
    var nodeName: String

    @Argument(
        help: ArgumentHelp("Its replication address.", valueName: "host:port"), transform: FlagValues.address)
    var address: HostPort

    @Flag(name: .both("learner"), help: "It gets the log and serves reads, but does not count for a majority.")
    var isLearner = false

    @OptionGroup var cluster: ClusterFlags

    private struct Body: Encodable {
        let nodeId: String
        let address: String
        let voter: Bool
    }

    func run(_ client: ClusterClient) throws(CommandFailure) {
        let before = try client.ask(APIRequest(.get, "/cluster/members"), for: MembersAnswer.self)
            .members.first { $0.nodeId == nodeName }
        let body = Body(nodeId: nodeName, address: "\(address)", voter: !isLearner)
        _ = try client.ask(APIRequest(.post, "/cluster/members?forward=true", json: body))
        if let before, !HostPort.areSame(before.address, "\(address)") {
            try StandardOutput.write(
                line: "\(nodeName) was a member at \(LogText.escaped(before.address)), and now belongs at \(address)")
        }
    }
}

/// `vikdb promote`: makes a learner a voter.
struct PromoteCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "promote", abstract: "Makes a learner a voter, once it has caught up.", discussion: whoMay)

    @Argument(help: ArgumentHelp("Its -node-id.", valueName: "node-id"), transform: FlagValues.nodeName)
    var nodeName: String

    @OptionGroup var cluster: ClusterFlags

    func run(_ client: ClusterClient) throws(CommandFailure) {
        _ = try client.ask(
            APIRequest(.post, ClusterAnswer.Member.path(of: nodeName) + "/promote?forward=true"))
    }
}

/// `vikdb remove`: removes a member.
struct RemoveCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove", abstract: "Removes a member.",
        discussion: "Stop its node afterwards. \(whoMay)")

    @Argument(help: ArgumentHelp("Its -node-id.", valueName: "node-id"), transform: FlagValues.nodeName)
    var nodeName: String

    @OptionGroup var cluster: ClusterFlags

    func run(_ client: ClusterClient) throws(CommandFailure) {
        _ = try client.ask(APIRequest(.delete, ClusterAnswer.Member.path(of: nodeName) + "?forward=true"))
    }
}

/// `vikdb transfer`: lets another member lead.
struct TransferCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "transfer", abstract: "Lets another member lead.",
        discussion: "Without a name it is the voter that has most of the log. \(whoMay)")

    @Argument(
        help: ArgumentHelp("The -node-id of the next leader.", valueName: "node-id"), transform: FlagValues.nodeName)
    var nodeName: String?

    @Flag(name: .both("from-self"), help: "Only if the node that is asked leads; for scripts that stop it next.")
    var isFromSelf = false

    @OptionGroup var cluster: ClusterFlags

    private struct Body: Encodable {
        let nodeId: String
    }

    func run(_ client: ClusterClient) throws(CommandFailure) {
        if isFromSelf {
            let status = try client.ask(APIRequest(.get, "/cluster/status"), for: ClusterAnswer.self)
            guard status.isLeader == true else { return }
        }
        let path = "/cluster/leader?forward=true"
        _ = try client.ask(
            nodeName.map { APIRequest(.post, path, json: Body(nodeId: $0)) } ?? APIRequest(.post, path))
        try StandardOutput.write(line: LogText.escaped(try client.clusterStatus().leaderId ?? "no leader yet"))
    }
}
