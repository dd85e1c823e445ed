import NIOCore
import VikService
import VikWire

/// What etcd's clients ask before they begin. These need only the node's status.
enum EtcdClusterHandler: RequestHandler {
    case version, members, status, authenticationStatus

    /// Clients choose their routes by it, and some parse every part as a number.
    private static let release = "3.5.0"

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        try ProtoJSONReader.read(body) { reader throws(HTTPFailure) in
            try reader.object { _, reader throws(HTTPFailure) in try reader.skip() }
        }
        let node = context.host.status
        switch self {
        case .version:
            let response = Response.json { json in
                json.field("etcdserver", Self.release)
                json.field("etcdcluster", Self.release)
            }
            return .respond(response)
        case .members:
            // A client would forget the addresses that it has.
            guard node.members.contains(where: { $0.apiAddress != nil }) else {
                throw .tryAgain(.notReady, "the node does not know the members yet")
            }
            return .respond(try .etcd(at: 0, context) { $0.objects("members", node.members, Self.writeMember) })
        case .status:
            let storedBytes = context.host.service.metrics.tableBytes.reduce(UInt64(node.memtableBytes), +)
            let leader = node.members.first(where: \.isLeader)
            let response = try Response.etcd(at: node.appliedIndex, context) { json in
                json.field("version", Self.release)
                json.protoField("dbSize", storedBytes)
                if let leader { json.protoField("leader", leader.id.rawValue) }
                json.protoField("raftIndex", node.commitIndex)
                json.protoField("raftTerm", node.term)
                json.protoField("raftAppliedIndex", node.appliedIndex)
            }
            return .respond(response)
        case .authenticationStatus:
            let policy = context.host.service.tokens.policy
            let response = try Response.etcd(at: node.appliedIndex, context) { json in
                json.protoField("enabled", policy.mode == .enforce)
                json.protoField("authRevision", max(1, policy.version.rawValue))
            }
            return .respond(response)
        }
    }

    /// Once it has the list, Patroni connects only to its `clientURLs`. Like etcd, this lists none for a member that
    /// has not been seen yet.
    private static func writeMember(_ json: inout JSONWriter, _ member: MemberStatus) {
        json.field("ID", quoted: member.id.rawValue)
        json.field("name", member.nodeName)
        if !member.address.isEmpty { json.field("peerURLs", strings: ["tcp://" + member.address]) }
        if let address = member.apiAddress { json.field("clientURLs", strings: [address.url]) }
        json.protoField("isLearner", member.role != .voter)
    }
}
