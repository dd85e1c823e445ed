import NIOCore
import VikWire

/// `alarm`, `defragment` and `hash` under `/v3/maintenance`. As in etcd, the last two concern only this node.
enum EtcdMaintenanceHandler: RequestHandler {
    case alarm, defragment, hash

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        var action = 0
        try ProtoJSONReader.read(body) { reader throws(HTTPFailure) in
            try reader.object { name, reader throws(HTTPFailure) in
                switch name {
                case "action": action = try reader.enumeration(name, ["GET", "ACTIVATE", "DEACTIVATE"])
                case "revision": if try reader.integer(name) > 0 { throw .etcdUnsupported("the hash of a revision") }
                default: try reader.skip()
                }
            }
        }
        switch self {
        case .alarm: return .respond(try Self.alarms(action: action, context))
        case .defragment:
            return .administer(.mergeTables, forwards: false) { outcome, context throws(HTTPFailure) in
                .respond(try .etcd(at: try outcome.index(context), context))
            }
        case .hash:
            return .read(.stateHash, .linearizable) { read, context throws(HTTPFailure) in
                let hash = UInt32(truncatingIfNeeded: read.value)
                return .respond(try .etcd(at: read.index, context) { $0.writeString(#","hash":\#(hash)"#) })
            }
        }
    }

    /// A full disk is the only alarm. It follows the free space, so it can be neither raised nor cleared.
    private static func alarms(action: Int, _ context: RequestContext) throws(HTTPFailure) -> Response {
        let status = context.host.status
        if action == 1 { throw .etcdUnsupported("raising an alarm") }
        if action == 2, status.isDiskFull {
            throw .etcd(.failedPrecondition, "the disk is still full; the alarm ends by itself once there is space")
        }
        return try .etcd(at: status.appliedIndex, context) { bytes in
            bytes.writeProtoList("alarms", status.isDiskFull ? [status.memberID.rawValue] : []) {
                $1.writeString(#"{"memberID":"\#($0)","alarm":"NOSPACE"}"#)
            }
        }
    }
}
