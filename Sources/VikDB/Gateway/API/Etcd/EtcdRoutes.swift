import NIOCore
import VikService
import VikWire

/// The routes of etcd's JSON gateway, served from the same keys, leases and change stream as the native ones.
/// docs/etcd.md lists where they differ from etcd.
enum EtcdRoutes {
    private static let prefixes = ["/v3/", "/v3beta/", "/v3alpha/"]
    private static let keepAlive = "lease/keepalive"
    /// etcd's clients cannot follow redirects, and send JSON with any `Content-Type`.
    private static let write: Endpoint.Traits = [.isNeverRedirected, .ignoresContentType]

    /// The key is the path after the prefix. Endpoints are named under `/v3` in logs.
    private static let endpoints: [Substring: Endpoint] = {
        var endpoints: [Substring: Endpoint] = [:]
        func add(
            _ path: String, _ access: Endpoint.Access, _ kind: Endpoint.Kind = .read,
            _ traits: Endpoint.Traits = .ignoresContentType,
            body: @escaping Endpoint.BodyRule = {
                BodyLimit(bytes: $0.maxRangeBodyBytes, cause: GatewayLimits.readKey)
            },
            _ handler: @escaping @Sendable () -> any RequestHandler
        ) {
            let endpoint = Endpoint(
                "/v3/" + path, [.post], access, kind, traits, preconditions: kind == .write ? .rejected : .ignored,
                body: body
            ) { _, _, _ in handler() }
            endpoints[path[...]] = endpoint
            // etcd serves these under `kv/` too.
            if ["lease/revoke", "lease/timetolive", "lease/leases"].contains(path) {
                endpoints["kv/\(path)"] = endpoint
            }
        }
        add("kv/range", .token) { EtcdRangeHandler() }
        add(
            "kv/put", .token, .write, write,
            body: { BodyLimit(bytes: $0.maxPutBodyBytes + $0.maxRangeBodyBytes, cause: $0.value) }
        ) {
            EtcdTransactionHandler(.put)
        }
        add("kv/deleterange", .token, .write, write) { EtcdTransactionHandler(.deleteRange) }
        add(
            "kv/txn", .token, .write, write.union(.mayOnlyRead),
            body: { BodyLimit(bytes: $0.maxTransactionBodyBytes, cause: $0.batch) }
        ) { EtcdTransactionHandler(.transaction) }
        add("kv/compaction", .admin(HTTPFailure.forgettingForbidden), .write, write.union(.isAudited)) {
            EtcdCompactionHandler()
        }
        add("lease/grant", .token, .write, write) { EtcdLeaseHandler(.grant) }
        add("lease/revoke", .token, .write, write) { EtcdLeaseHandler(.revoke) }
        add(keepAlive, .token, .write, write) { EtcdLeaseHandler(.keepAlive) }
        add("lease/timetolive", .token) { EtcdLeaseHandler(.timeToLive) }
        add("lease/leases", .token) { EtcdLeaseHandler(.list) }
        add(
            "watch", .token,
            body: { BodyLimit(bytes: 2 * $0.maxRangeBodyBytes, cause: GatewayLimits.readKey) }
        ) { EtcdWatchHandler() }
        add("cluster/member/list", .open) { EtcdClusterHandler.members }
        add("maintenance/status", .token) { EtcdClusterHandler.status }
        add("maintenance/alarm", .token) { EtcdMaintenanceHandler.alarm }
        add("maintenance/defragment", .admin(HTTPFailure.maintenanceForbidden), .maintenance) {
            EtcdMaintenanceHandler.defragment
        }
        add("maintenance/hash", .admin(HTTPFailure.stateHashForbidden), .read, [.readsEverything, .ignoresContentType])
        {
            EtcdMaintenanceHandler.hash
        }
        add("lock/lock", .token, .write, write) { EtcdLockHandler(.lock) }
        add("lock/unlock", .token, .write, write) { EtcdLockHandler(.unlock) }
        add("auth/status", .open) { EtcdClusterHandler.authenticationStatus }
        add("auth/authenticate", .open) { EtcdAuthenticationHandler() }
        return endpoints
    }()

    private static let version = Endpoint("/version", [.get, .head], .open) { _, _, _ in EtcdClusterHandler.version }

    /// Each endpoint once, without its aliases.
    static var all: [Endpoint] {
        let primary = endpoints.filter { name, endpoint in "/v3/" + name == endpoint.path }
        return Array(primary.values) + [version]
    }

    /// Whether a request's target is etcd's, in either origin or absolute form. Called for every request.
    static func contains(_ target: String) -> Bool {
        let bytes = target.utf8.span
        guard bytes.count > 1, bytes[0] == UInt8(ascii: "/") else {
            guard let absolute = try? RequestTarget.originForm(target), absolute.authority != nil else { return false }
            return contains(absolute.target)
        }
        guard bytes[1] == UInt8(ascii: "v") else { return false }
        return path(of: target) == version.path || prefixes.contains { target.utf8.starts(with: $0.utf8) }
    }

    /// - Parameter target: in origin form. Its query is ignored, as it is by etcd.
    static func find(_ method: RequestMethod, _ target: String) throws(HTTPFailure) -> Endpoint {
        let path = path(of: target)
        // The name follows the path's second slash, which ends any of the prefixes.
        let name = path.utf8.dropFirst().drop { $0 != UInt8(ascii: "/") }.dropFirst()
        guard let endpoint = path == version.path ? version : endpoints[Substring(name)] else {
            throw .etcdUnsupported("this route")
        }
        guard endpoint.methods.contains(method) else { throw .methodNotAllowed(endpoint.methods) }
        return endpoint
    }

    /// - Parameter endpoint: the route that has failed, if it is known.
    static func response(to failure: HTTPFailure, of endpoint: Endpoint?) -> Response {
        var failure = failure
        // Clients retry a renewal only if the node is unavailable, so it never gets "resource exhausted".
        if endpoint?.path == "/v3/" + keepAlive { failure.markAsUnavailable() }
        return .etcdFailed(failure)
    }

    private static func path(of target: String) -> Substring {
        Substring(target.utf8.prefix { $0 != UInt8(ascii: "?") })
    }
}

extension RequestContext {
    /// The node's status, for a request that needs the metadata of keys.
    ///
    /// - Throws: the response if the cluster does not record it yet.
    @discardableResult
    func requireEtcdSupport() throws(HTTPFailure) -> NodeStatus {
        try require(.counters)
    }
}
