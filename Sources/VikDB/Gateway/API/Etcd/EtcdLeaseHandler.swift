import NIOCore
import VikService
import VikWire

/// The routes under `/v3/lease`.
struct EtcdLeaseHandler: RequestHandler {
    enum Route {
        case grant, revoke, keepAlive, timeToLive, list
    }

    /// etcd lists all leases in one response.
    private static let maxListed = 100_000
    /// The TTL that etcd reports for a lease that does not exist.
    private static let missingLeaseTTL: Int64 = -1

    private let route: Route
    private(set) var subject: AuditRecord.Subject?

    init(_ route: Route) {
        self.route = route
    }

    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        var id = Int64(0)
        var seconds = Int64(0)
        var listsKeys = false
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
        if id != 0 { subject = .leases([LeaseID(etcdLease: id)]) }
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
        let seconds = max(UInt64(clamping: seconds), WireLimits.lifetimes.lowerBound.seconds)
        guard seconds <= WireLimits.lifetimes.upperBound.seconds else {
            throw .etcd(.outOfRange, "etcdserver: too large lease TTL")
        }
        let ttl = ClusterDuration.seconds(seconds)
        let command: LeaseCommand = id == 0 ? .grant(ttl: ttl) : .grantChosen(etcdID: UInt64(bitPattern: id), ttl: ttl)
        return .write(context.forwarding(.lease(command))) { written, context throws(HTTPFailure) in
            guard let granted = written.grantedLease else {
                throw .etcd(.failedPrecondition, "etcdserver: lease already exists")
            }
            let response = try Response.etcd(at: written.version, context) { json in
                json.protoField("ID", id == 0 ? Int64(granted.rawValue) : id)
                json.protoField("TTL", seconds)
            }
            return .respond(response)
        }
    }

    private static func revoke(_ id: Int64, _ context: RequestContext) -> RequestStep {
        let lease = LeaseID(etcdLease: id)
        return .write(context.forwarding(.lease(.end(lease)))) { written, context throws(HTTPFailure) in
            if case .leased(.forbidden(let lease)) = written.result { throw .leaseForbidden(lease) }
            guard case .leased(.ended(_?)) = written.result else { throw .leaseNotFound(lease) }
            return .respond(try .etcd(at: written.version, context))
        }
    }

    /// The response is the one message of a stream. It has no `TTL` if the lease has ended.
    private static func keepAlive(_ id: Int64, _ context: RequestContext) -> RequestStep {
        let command = LeaseCommand.renew([LeaseID(etcdLease: id)])
        return .write(context.forwarding(.lease(command))) { written, context throws(HTTPFailure) in
            if case .leased(.forbidden(let lease)) = written.result { throw .leaseForbidden(lease) }
            guard case .leased(.renewed(let ttl, _)) = written.result else { throw .unexpectedResult }
            var json = JSONWriter(capacity: 256)
            json.beginObject()
            json.object("result") { json in
                EtcdHeader(context.host.service.status, revision: written.version).write(to: &json)
                json.protoField("ID", id)
                json.protoField("TTL", ttl.seconds)
            }
            json.endObject()
            json.endLine()
            return .respond(Response(.ok, json: json))
        }
    }

    private static func timeToLive(_ id: Int64, listsKeys: Bool) -> RequestStep {
        .read(.lease(LeaseID(etcdLease: id)), .linearizable) { read, context throws(HTTPFailure) in
            let response = try Response.etcd(at: read.index, context) { json in
                json.protoField("ID", id)
                guard let lease = read.value else { return json.protoField("TTL", missingLeaseTTL) }
                // 0 would be left out, and some clients require the field.
                json.protoField("TTL", max(1, lease.left.seconds))
                json.protoField("grantedTTL", lease.ttl.seconds)
                guard listsKeys, let keys = lease.keys, !keys.isEmpty else { return }
                json.array("keys", keys) { json, key in json.element(base64: key.span) }
            }
            return .respond(response)
        }
    }

    private static func list() -> RequestStep {
        LeaseListing.read(from: 0, limit: maxListed, .linearizable) { read, context throws(HTTPFailure) in
            guard read.next == nil else {
                throw .etcd(.resourceExhausted, "there are more than \(maxListed) leases; page through GET /lease")
            }
            let response = try Response.etcd(at: read.index, context) { json in
                guard !read.leases.isEmpty else { return }
                json.objects("leases", read.leases) { json, lease in
                    json.field("ID", quoted: Int64(bitPattern: lease.etcdID))
                }
            }
            return .respond(response)
        }
    }
}
