import NIOCore
import VikWire

/// The routes under `/v3/lease`.
struct EtcdLeaseHandler: RequestHandler {
    enum Route {
        case grant, revoke, keepAlive, timeToLive, list
    }

    /// etcd lists all leases in one response.
    private static let maxListed = 100_000

    private let route: Route
    private(set) var subject: AuditRecord.Subject?

    init(_ route: Route) {
        self.route = route
    }

    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        var (id, seconds, listsKeys) = (Int64(0), Int64(0), false)
        try ProtoJSONReader.read(body) { reader throws(HTTPFailure) in
            try reader.object { name, reader throws(HTTPFailure) in
                switch name {
                case "id": id = try reader.integer("ID")
                case "ttl": seconds = try reader.integer("TTL")
                case "keys": listsKeys = try reader.boolean()
                default: try reader.skip()
                }
            }
        }
        try context.requireEtcdSupport()
        if id != 0 { subject = .leases([LogIndex(etcdLease: id)]) }
        return switch route {
        case .grant: try Self.grant(id, seconds, context)
        case .revoke: Self.revoke(id, context)
        case .keepAlive: Self.keepAlive(id, context)
        case .timeToLive: Self.timeToLive(id, listsKeys: listsKeys)
        case .list: Self.list()
        }
    }

    private static func grant(_ id: Int64, _ seconds: Int64, _ context: RequestContext) throws(HTTPFailure)
        -> RequestStep
    {
        if id != 0 { try context.require(.leaseIDs) }
        let seconds = max(UInt64(clamping: seconds), WireLimits.lifetimes.lowerBound / 1_000)
        guard seconds <= WireLimits.lifetimes.upperBound / 1_000 else {
            throw .etcd(.outOfRange, "etcdserver: too large lease TTL")
        }
        let command: LeaseCommand =
            id == 0
            ? .grant(milliseconds: seconds * 1_000)
            : .grantChosen(etcdID: UInt64(bitPattern: id), milliseconds: seconds * 1_000)
        return .write(context.forwarding(Proposal(command))) { written, context throws(HTTPFailure) in
            guard let granted = written.grantedLease else {
                throw .etcd(.failedPrecondition, "etcdserver: lease already exists")
            }
            return .respond(
                try .etcd(at: written.version, context) { bytes in
                    bytes.writeLeaseID(id == 0 ? Int64(granted.rawValue) : id)
                    bytes.writeProtoField("TTL", seconds)
                })
        }
    }

    private static func revoke(_ id: Int64, _ context: RequestContext) -> RequestStep {
        let lease = LogIndex(etcdLease: id)
        return .write(context.forwarding(Proposal(LeaseCommand.end(lease)))) { written, context throws(HTTPFailure) in
            if case .leased(.forbidden(let lease)) = written.result { throw .leaseForbidden(lease) }
            guard case .leased(.ended(_?)) = written.result else { throw .leaseNotFound(lease) }
            return .respond(try .etcd(at: written.version, context))
        }
    }

    /// The response is the one message of a stream. It has no `TTL` if the lease has ended.
    private static func keepAlive(_ id: Int64, _ context: RequestContext) -> RequestStep {
        let command = LeaseCommand.renew([LogIndex(etcdLease: id)])
        return .write(context.forwarding(Proposal(command))) { written, context throws(HTTPFailure) in
            if case .leased(.forbidden(let lease)) = written.result { throw .leaseForbidden(lease) }
            guard case .leased(.renewed(let milliseconds, _)) = written.result else { throw .unexpectedResult }
            var response = Response(.ok, bodyCapacity: 256)
            response.write(#"{"result":"#)
            EtcdHeader(context.host.service.status, revision: written.version).open(&response.body)
            response.body.writeLeaseID(id)
            response.body.writeProtoField("TTL", milliseconds / 1_000)
            response.write("}}\n")
            return .respond(response)
        }
    }

    private static func timeToLive(_ id: Int64, listsKeys: Bool) -> RequestStep {
        .read(.lease(LogIndex(etcdLease: id)), .linearizable) { read, context throws(HTTPFailure) in
            .respond(
                try .etcd(at: read.index, context) { bytes in
                    bytes.writeLeaseID(id)
                    guard let lease = read.value else {
                        _ = bytes.writeStaticString(#","TTL":"-1""#)
                        return
                    }
                    // 0 would be left out, and some clients require the field.
                    bytes.writeProtoField("TTL", max(1, lease.left / 1_000))
                    bytes.writeProtoField("grantedTTL", lease.milliseconds / 1_000)
                    bytes.writeProtoList("keys", listsKeys ? lease.keys ?? [] : []) { key, bytes in
                        bytes.writeStaticString("\"")
                        Base64.encode(key.span, into: &bytes)
                        bytes.writeStaticString("\"")
                    }
                })
        }
    }

    private static func list() -> RequestStep {
        LeaseListing.read(from: 0, limit: maxListed, .linearizable) { read, context throws(HTTPFailure) in
            guard read.next == nil else {
                throw .etcd(.resourceExhausted, "there are more than \(maxListed) leases; page through GET /lease")
            }
            return .respond(
                try .etcd(at: read.index, context) { bytes in
                    bytes.writeProtoList("leases", read.leases) {
                        $1.writeString(#"{"ID":"\#(Int64(bitPattern: $0.etcdID))"}"#)
                    }
                })
        }
    }
}

extension ByteBuffer {
    /// Echoes the client's id, which may be negative.
    fileprivate mutating func writeLeaseID(_ id: Int64) {
        if id != 0 { writeString(#","ID":"\#(id)""#) }
    }
}
