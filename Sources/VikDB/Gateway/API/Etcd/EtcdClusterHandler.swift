import NIOCore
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
            var response = Response(.ok)
            response.body.writeString(#"{"etcdserver":"\#(Self.release)","etcdcluster":"\#(Self.release)"}"#)
            return .respond(response)
        case .members:
            // A client would forget the addresses that it has.
            guard node.members.contains(where: { $0.apiAddress != nil }) else {
                throw .tryAgain(.notReady, "the node does not know the members yet")
            }
            return .respond(try .etcd(at: 0, context) { $0.writeProtoList("members", node.members, Self.write) })
        case .status:
            return .respond(
                try .etcd(at: node.appliedIndex, context) { bytes in
                    bytes.writeString(#","version":"\#(Self.release)""#)
                    bytes.writeProtoField(
                        "dbSize", context.host.service.metrics.tableBytes.reduce(UInt64(node.memtableBytes), +))
                    bytes.writeProtoField("leader", node.members.first(where: \.isLeader)?.id.rawValue ?? 0)
                    bytes.writeProtoField("raftIndex", node.commitIndex)
                    bytes.writeProtoField("raftTerm", node.term)
                    bytes.writeProtoField("raftAppliedIndex", node.appliedIndex)
                })
        case .authenticationStatus:
            let policy = context.host.service.tokens.policy
            return .respond(
                try .etcd(at: node.appliedIndex, context) { bytes in
                    bytes.writeProtoField("enabled", policy.mode == .enforce)
                    bytes.writeProtoField("authRevision", max(1, policy.version))
                })
        }
    }

    /// Patroni uses only the `clientURLs` from then on. Like etcd, this lists none for a member not yet seen.
    private static func write(_ member: MemberStatus, into bytes: inout ByteBuffer) {
        bytes.writeString(#"{"ID":"\#(member.id.rawValue)","name":"#)
        bytes.writeQuoted(member.nodeName)
        bytes.writeProtoList("peerURLs", member.address.isEmpty ? [] : ["tcp://" + member.address]) {
            $1.writeQuoted($0)
        }
        bytes.writeProtoList("clientURLs", member.apiAddress.map { [$0.url] } ?? []) { $1.writeQuoted($0) }
        bytes.writeProtoField("isLearner", member.role != .voter)
        bytes.writeStaticString("}")
    }
}
