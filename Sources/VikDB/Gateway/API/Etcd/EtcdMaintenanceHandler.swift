import NIOCore
import VikService
import VikWire

/// `alarm`, `defragment` and `hash` under `/v3/maintenance`. As in etcd, the last two concern only this node.
enum EtcdMaintenanceHandler: RequestHandler {
    case alarm, defragment, hash

    /// In the order of etcd's numbers.
    private enum AlarmAction: String, CaseIterable {
        case get = "GET"
        case activate = "ACTIVATE"
        case deactivate = "DEACTIVATE"
    }

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        var action = AlarmAction.get
        try ProtoJSONReader.read(body) { reader throws(HTTPFailure) in
            try reader.object { name, reader throws(HTTPFailure) in
                switch name {
                case "action": action = try reader.enumeration(name, of: AlarmAction.self)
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
                return .respond(try .etcd(at: read.index, context) { $0.field("hash", hash) })
            }
        }
    }

    /// A full disk is the only alarm. It follows the free space, so it can be neither raised nor cleared.
    private static func alarms(action: AlarmAction, _ context: RequestContext) throws(HTTPFailure) -> Response {
        let status = context.host.status
        if action == .activate { throw .etcdUnsupported("raising an alarm") }
        if action == .deactivate, status.isDiskFull {
            throw .etcd(.failedPrecondition, "the disk is still full; the alarm ends by itself once there is space")
        }
        return try .etcd(at: status.appliedIndex, context) { json in
            guard status.isDiskFull else { return }
            json.objects("alarms", [status.memberID]) { json, member in
                json.field("memberID", quoted: member.rawValue)
                json.field("alarm", "NOSPACE")
            }
        }
    }
}
