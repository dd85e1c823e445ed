import ArgumentParser
import NIOCore
import VikClient
import VikCommandLine
import VikPlatform
import VikWire

/// `vikdb members`: lists the members of the cluster.
struct MembersCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "members", abstract: "Lists the names of the members, one per line.",
        discussion: """
            A node that was named in -cluster, but has never started, has no name yet. It is listed by its replication \
            address, which vikdb remove accepts.

            With -output json, the command prints the node's response to GET /cluster/members.
            """)

    @OptionGroup var format: JSONFlags

    @OptionGroup var cluster: ClusterFlags

    func run(_ db: VikClient) async throws {
        let request = APIRequest(.get, "/cluster/members")
        if format.isJSON { return try StandardOutput.write(line: await db.send(request).jsonLine) }
        for member in try await db.send(request, for: MemberListResponse.self).members.sorted() {
            let name = member.nodeId.isEmpty ? member.address : member.nodeId
            try StandardOutput.write(line: LogText.escaped(name))
        }
    }
}

/// The response to `GET /cluster/members`.
private struct MemberListResponse: Decodable {
    let members: [NodeReport.Member]
}

extension VikClient {
    /// Adds a member, or changes a member's address.
    func addMember(_ nodeName: String, at address: String, isVoter: Bool) async throws {
        struct Body: Encodable {
            let nodeId: String
            let address: String
            let voter: Bool
        }
        let body = Body(nodeId: nodeName, address: address, voter: isVoter)
        try await send(APIRequest(.post, "/cluster/members?forward=true", json: body))
    }

    func removeMember(_ nodeName: String) async throws {
        try await send(APIRequest(.delete, NodeReport.Member.path(of: nodeName) + "?forward=true"))
    }
}

/// Help text shared by the commands that only the leader serves.
let accessHelp: String = """
    You can send this command to any node, which forwards it to the leader. If that node has an -admin-addr, \
    send it there. If not, run it on that node's own machine, or from any machine with an admin token. While access \
    tokens are enforced, it always needs an admin token.
    """

/// `vikdb add`: adds a member, or changes a member's address.
struct AddCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "add", abstract: "Adds a member, or changes a member's address.",
        discussion: """
            Start the new node with -join first; it logs the arguments to use for this command.

            \(accessHelp)
            """)

    @Argument(help: ArgumentHelp("The member's -node-id.", valueName: "node-id"), transform: FlagValues.nodeName)
    var nodeName: String

    @Argument(
        help: ArgumentHelp("The member's replication address.", valueName: "host:port"), transform: FlagValues.address)
    var address: HostPort

    @Flag(name: .both("learner"), help: "Add a learner, which replicates the log and serves reads but does not vote.")
    var isLearner = false

    @OptionGroup var cluster: ClusterFlags

    func run(_ db: VikClient) async throws {
        let members = try await db.send(APIRequest(.get, "/cluster/members"), for: MemberListResponse.self).members
        let before = members.first { $0.nodeId == nodeName }
        try await db.addMember(nodeName, at: "\(address)", isVoter: !isLearner)
        if let before, !HostPort.areSame(before.address, "\(address)") {
            try StandardOutput.write(
                line: "\(nodeName) was a member at \(LogText.escaped(before.address)); its address is now \(address)")
        }
    }
}

/// `vikdb promote`: makes a learner a voter.
struct PromoteCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "promote", abstract: "Promotes a learner to voter once it has caught up.", discussion: accessHelp)

    @Argument(help: ArgumentHelp("The member's -node-id.", valueName: "node-id"), transform: FlagValues.nodeName)
    var nodeName: String

    @OptionGroup var cluster: ClusterFlags

    func run(_ db: VikClient) async throws {
        try await db.send(
            APIRequest(.post, NodeReport.Member.path(of: nodeName) + "/promote?forward=true"))
    }
}

/// `vikdb remove`: removes a member.
struct RemoveCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove", abstract: "Removes a member.",
        discussion: "Stop the node after removing it.\n\n\(accessHelp)")

    @Argument(help: ArgumentHelp("The member's -node-id.", valueName: "node-id"), transform: FlagValues.nodeName)
    var nodeName: String

    @OptionGroup var cluster: ClusterFlags

    func run(_ db: VikClient) async throws {
        try await db.removeMember(nodeName)
    }
}

/// `vikdb transfer`: transfers leadership to another member.
struct TransferCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "transfer", abstract: "Transfers leadership to another member.",
        discussion: "By default, the voter with the most up-to-date log becomes the leader.\n\n\(accessHelp)")

    @Argument(
        help: ArgumentHelp("The -node-id of the next leader.", valueName: "node-id"), transform: FlagValues.nodeName)
    var nodeName: String?

    @Flag(name: .both("from-self"), help: "Do nothing unless the contacted node is the leader. For shutdown scripts.")
    var isFromSelf = false

    @OptionGroup var cluster: ClusterFlags

    private struct Body: Encodable {
        let nodeId: String
    }

    func run(_ db: VikClient) async throws {
        if isFromSelf {
            let status = try await db.anyReport()
            guard status.isLeader == true else { return }
        }
        let path = "/cluster/leader?forward=true"
        if let nodeName {
            try await db.send(APIRequest(.post, path, json: Body(nodeId: nodeName)))
        } else {
            try await db.send(APIRequest(.post, path))
        }
        let leader = try await db.clusterStatus().leaderId
        try StandardOutput.write(line: LogText.escaped(leader ?? "no leader yet"))
    }
}
