import VikService
import VikWire

/// All endpoints that VikDB serves. A new endpoint needs a row here and a ``RequestHandler``.
enum EndpointTable {
    private static let reading: [RequestMethod] = [.get, .head]

    /// Literal paths come first, because `:key` matches anything.
    private static let keys = [
        Endpoint("/kv/range", reading, .token, .read, .takesConsistency, preconditions: .rejected) {
            _, query, limits throws(HTTPFailure) in RangeHandler(try RangeRequest(query: query, limits))
        },
        Endpoint(
            "/kv/range", [.post], .token, .read, .takesConsistency, preconditions: .rejected,
            body: { BodyLimit(bytes: $0.maxRangeBodyBytes, cause: GatewayLimits.readKey) }
        ) { _, query, _ throws(HTTPFailure) in RangeHandler(inBody: try ReadParameters(query)) },
        Endpoint("/kv/range", [.delete], .token, .write, .hasParameters, preconditions: .rejected) {
            _, query, limits throws(HTTPFailure) in RangeDeletionHandler(try RangeRequest(ofDeletion: query, limits))
        },
        Endpoint("/kv/watch", reading, .token, .read, preconditions: .rejected) { _, query, _ throws(HTTPFailure) in
            WatchHandler(try WatchRequest(query: query))
        },
        Endpoint(
            "/kv/batch", [.post], .token, .write, preconditions: .rejected,
            body: { BodyLimit(bytes: $0.maxBatchBodyBytes, cause: $0.batch) }
        ) { _, _, _ in BatchHandler() },
        Endpoint(
            "/kv/txn", [.post], .token, .write, [.mayOnlyRead, .mayBeGrouped], preconditions: .rejected,
            body: { BodyLimit(bytes: $0.maxTransactionBodyBytes, cause: $0.batch) }
        ) { _, _, _ in TransactionHandler() },
        Endpoint(
            "/kv/multi", [.post], .token, .write, .isGroup, preconditions: .rejected,
            body: { _ in BodyLimit(bytes: GatewayLimits.groupBody.value, cause: GatewayLimits.groupBody) }
        ) { _, _, _ in MultiHandler() },
        Endpoint(
            "/kv/:key", [.put], .token, .write, .mayBeGrouped, preconditions: .ofOneKey,
            body: { BodyLimit(bytes: $0.maxPutBodyBytes, cause: $0.value) }
        ) { name, _, _ throws(HTTPFailure) in
            PutHandler(key: try RequestTarget.key(inBase64: name))
        },
        Endpoint("/kv/:key", reading, .token, .read, .takesConsistency, preconditions: .ofOneKey) {
            name, query, _ throws(HTTPFailure) in
            try GetHandler(key: try RequestTarget.key(inBase64: name), query: query, isRaw: false)
        },
        Endpoint("/kv/:key", [.delete], .token, .write, .mayBeGrouped, preconditions: .ofOneKey) {
            name, _, _ throws(HTTPFailure) in
            DeleteHandler(key: try RequestTarget.key(inBase64: name), isRaw: false)
        },
        Endpoint(
            "/raw/:key", [.put], .token, .write, [.isForwarded, .hasParameters], preconditions: .ofOneKey,
            body: { BodyLimit(bytes: $0.maxValueBytes, cause: $0.value, isJSON: false) }
        ) { name, query, _ throws(HTTPFailure) in
            try PutHandler(key: try RequestTarget.key(asItIs: name), query: query)
        },
        Endpoint("/raw/:key", reading, .token, .read, .takesConsistency, preconditions: .ofOneKey) {
            name, query, _ throws(HTTPFailure) in
            if let prefix = try RequestTarget.folder(name) { return try FolderHandler(prefix: prefix, query: query) }
            return try GetHandler(key: try RequestTarget.key(asItIs: name), query: query, isRaw: true)
        },
        Endpoint("/raw/:key", [.post], .token, .write, [.isForwarded, .hasParameters], preconditions: .ofOneKey) {
            name, query, _ throws(HTTPFailure) in
            try IncrementHandler(key: try RequestTarget.key(asItIs: name), query: query)
        },
        Endpoint("/raw/:key", [.delete], .token, .write, .isForwarded, preconditions: .ofOneKey) {
            name, _, _ throws(HTTPFailure) in
            guard try RequestTarget.folder(name) == nil else {
                throw .malformed(
                    "the path ends with a slash, so it names a folder; to delete its keys, send "
                        + "DELETE /kv/range?prefix=FOLDER/")
            }
            return DeleteHandler(key: try RequestTarget.key(asItIs: name), isRaw: true)
        },
    ]

    private static let history = [
        Endpoint("/history", reading, .token, .read, .takesConsistency) { _, query, limits throws(HTTPFailure) in
            HistoryHandler(request: try HistoryRequest(query: query, isDiff: false, limits))
        },
        Endpoint(
            "/history", [.delete], .admin(HTTPFailure.forgettingForbidden), .write,
            [.isNeverRedirected, .isAudited, .hasParameters], preconditions: .rejected
        ) { _, query, _ throws(HTTPFailure) in try ForgetHandler(query: query) },
        Endpoint("/history/diff", reading, .token, .read, .takesConsistency) { _, query, limits throws(HTTPFailure) in
            HistoryHandler(request: try HistoryRequest(query: query, isDiff: true, limits))
        },
    ]

    private static let leases = [
        Endpoint("/lease", [.post], .token, .write, .isNeverRedirected, body: leaseBody) { _, _, _ in
            LeaseHandler(.grant)
        },
        Endpoint("/lease", reading, .token, .read, .takesConsistency) { _, query, _ throws(HTTPFailure) in
            try LeaseListHandler(query: query)
        },
        Endpoint("/lease/renew", [.post], .token, .write, [.isNeverRedirected, .renewsLeases], body: leaseBody) {
            _, _, _ in LeaseHandler(.renew)
        },
        Endpoint("/lease/:id", reading, .token, .read, .takesConsistency) { name, query, _ throws(HTTPFailure) in
            LeaseStateHandler(lease: try RequestTarget.lease(name), parameters: try ReadParameters(query))
        },
        Endpoint("/lease/:id", [.delete], .token, .write, .isNeverRedirected) { name, _, _ throws(HTTPFailure) in
            LeaseHandler(.end(try RequestTarget.lease(name)))
        },
    ]

    private static let leaseBody: Endpoint.BodyRule = { _ in
        BodyLimit(bytes: GatewayLimits.leaseBody.value, cause: GatewayLimits.leaseBody)
    }

    private static let node =
        [
            Endpoint("/health", reading, .open, .probe) { _, _, _ in StatusHandler { .health($0.status) } },
            Endpoint("/livez", reading, .open, .probe) { _, _, _ in StatusHandler { .live($0.status) } },
            Endpoint("/readyz", reading, .open, .probe) { _, query, _ in
                // Probes have always ignored parameters that they do not know.
                let allowsFullDisk = (try? QueryParameters.flag("allow_full_disk", in: query)) == true
                return StatusHandler { .ready($0.status, allowsFullDisk: allowsFullDisk) }
            },
            Endpoint("/metrics", reading, .metrics, .probe) { _, _, _ in StatusHandler { .metrics(of: $0) } },
        ]
        + Document.all.map { document in
            Endpoint(document.path, reading, .open) { _, _, _ in StatusHandler { _ in .document(document) } }
        }

    private static let cluster = [
        Endpoint("/cluster/status", reading, .token) { _, _, _ in StatusHandler { .clusterStatus($0.status) } },
        Endpoint("/cluster/members", reading, .token) { _, _, _ in StatusHandler { .members($0.status) } },
        Endpoint(
            "/cluster/members", [.post], .admin(HTTPFailure.adminForbidden), .administration, body: adminBody
        ) { _, _, _ in AdministrationHandler(.setMember) },
        Endpoint("/cluster/members/:id", [.delete], .admin(HTTPFailure.adminForbidden), .administration) {
            name, _, _ throws(HTTPFailure) in
            AdministrationHandler(.remove(nodeName: try RequestTarget.nodeName(name)))
        },
        Endpoint("/cluster/members/:id/promote", [.post], .admin(HTTPFailure.adminForbidden), .administration) {
            name, _, _ throws(HTTPFailure) in
            AdministrationHandler(.promote(nodeName: try RequestTarget.nodeName(name)))
        },
        Endpoint("/cluster/members/:id/status", reading, .token) { name, _, _ throws(HTTPFailure) in
            MemberReportHandler(topic: .status, nodeName: try RequestTarget.nodeName(name))
        },
        Endpoint("/cluster/members/:id/metrics", reading, .metrics) { name, _, _ throws(HTTPFailure) in
            MemberReportHandler(topic: .metrics, nodeName: try RequestTarget.nodeName(name))
        },
        Endpoint(
            "/cluster/leader", [.post], .admin(HTTPFailure.adminForbidden), .administration, body: adminBody
        ) { _, _, _ in AdministrationHandler(.transferLeadership) },
        Endpoint(
            "/cluster/state-hash", reading, .admin(HTTPFailure.stateHashForbidden), .read,
            [.takesConsistency, .readsEverything]
        ) { _, query, _ throws(HTTPFailure) in StateHashHandler(parameters: try ReadParameters(query)) },
        Endpoint("/cluster/check", reading, .token) { _, _, _ in StatusHandler { .check($0.status.checks) } },
        Endpoint("/cluster/check", [.post], .admin(HTTPFailure.checkForbidden), .administration, .isNeverRedirected) {
            _, _, _ in AdministrationHandler(.check)
        },
        Endpoint("/maintenance/merge", [.post], .admin(HTTPFailure.maintenanceForbidden), .maintenance) {
            _, _, _ in AdministrationHandler(.mergeTables)
        },
    ]

    private static let backups = [
        Endpoint(
            "/cluster/backup", reading, .admin(HTTPFailure.backupForbidden), .read,
            [.takesConsistency, .readsEverything, .isAudited, .isForBackups]
        ) { _, query, _ throws(HTTPFailure) in BackupHandler(parameters: try ReadParameters(query)) },
        Endpoint(
            "/cluster/log", reading, .admin(HTTPFailure.backupForbidden), .read, [.takesConsistency, .isForBackups]
        ) { _, query, _ throws(HTTPFailure) in try LogPageHandler(query: query) },
        Endpoint("/cluster/archive", reading, .token) { _, _, _ in ArchiveStatusHandler() },
        Endpoint(
            "/cluster/archive", [.put], .admin(HTTPFailure.archiveForbidden), .write,
            [.isNeverRedirected, .hasParameters, .isForBackups], preconditions: .rejected
        ) { _, query, _ throws(HTTPFailure) in try ArchiveReportHandler(query: query) },
        Endpoint(
            "/cluster/archive", [.delete], .admin(HTTPFailure.archiveForbidden), .write,
            [.isNeverRedirected, .isAudited], preconditions: .rejected
        ) { _, _, _ in StopMonitoringHandler() },
    ]

    private static let tokens = [
        Endpoint("/auth/self", reading, .token, .read, .concernsTokens) { _, _, _ in OwnTokenHandler() },
        Endpoint("/auth/tokens", reading, .admin(HTTPFailure.tokensForbidden), .read, .concernsTokens) {
            _, query, _ throws(HTTPFailure) in try TokenListHandler(query: query)
        },
        tokenChange("/auth/tokens", .post, hasBody: true) { _ in .create },
        tokenChange("/auth/tokens/:id", .put, hasBody: true) { .update($0) },
        tokenChange("/auth/tokens/:id", .delete) { .run(.delete(name: $0)) },
        tokenChange("/auth/tokens/:id/rotation", .post) { .beginRotation($0) },
        tokenChange("/auth/tokens/:id/rotation", .delete) { .run(.cancelRotation(name: $0)) },
        tokenChange("/auth/tokens/:id/rotation/finish", .post) { .run(.finishRotation(name: $0)) },
        tokenChange("/auth/mode", .put, hasBody: true) { _ in .setMode },
    ]

    private static func tokenChange(
        _ path: String, _ method: RequestMethod, hasBody: Bool = false,
        _ action: @escaping @Sendable (_ name: String) -> TokenChangeHandler.Action
    ) -> Endpoint {
        let body: Endpoint.BodyRule = { _ in
            BodyLimit(bytes: GatewayLimits.tokenBody.value, cause: GatewayLimits.tokenBody)
        }
        return Endpoint(
            path, [method], .admin(HTTPFailure.tokensForbidden), .write,
            [.isNeverRedirected, .isAudited, .concernsTokens],
            preconditions: .rejected, body: hasBody ? body : nil
        ) { name, _, _ throws(HTTPFailure) in
            TokenChangeHandler(action(path.contains(":") ? try TokenBody.name(name) : ""))
        }
    }

    private static let adminBody: Endpoint.BodyRule = { _ in
        BodyLimit(bytes: GatewayLimits.adminBody.value, cause: GatewayLimits.adminBody)
    }

    /// A CORS preflight, in which a browser asks whether a cross-origin page may send a request. Valid for any path.
    static let preflight = Endpoint("*", [.other], .open) { _, _, _ in StatusHandler { _ in Response(.noContent) } }

    static let all = keys + history + leases + node + cluster + backups + tokens

    /// Each path with its endpoints. The first match wins.
    private static let resources: [Resource] = {
        var paths: [String] = []
        for endpoint in all where !paths.contains(endpoint.path) { paths.append(endpoint.path) }
        return paths.map { path in Resource(path, all.filter { $0.path == path }) }
    }()

    /// Finds the endpoint for a request and has it parse the target.
    ///
    /// - Parameter target: in origin form, `/path?query`.
    /// - Throws: a 404 for an unknown path, a 405 for an unsupported method, or any error from ``Endpoint/parse``.
    static func find(
        _ method: RequestMethod, _ target: String, hasBody: Bool, _ limits: GatewayLimits
    ) throws(HTTPFailure) -> (endpoint: Endpoint, handler: any RequestHandler) {
        let bytes = target.utf8.span
        let mark = bytes.firstOffset(of: UInt8(ascii: "?")) ?? bytes.count
        let path = bytes.extracting(..<mark)
        for resource in resources {
            guard let name = resource.match(path) else { continue }
            guard let endpoint = resource.endpoints.first(where: { $0.methods.contains(method) }) else {
                throw resource.rejection(of: method)
            }
            do throws(HTTPFailure) {
                let query = bytes.extracting(min(mark + 1, bytes.count)..<bytes.count)
                let handler = try endpoint.parse(path.extracting(name), query, limits)
                try check(query, for: endpoint)
                return (endpoint, handler)
            } catch {
                let failure = endpoint.isWrite ? error.markedAsNotApplied() : error
                guard hasBody, endpoint.body == nil, failure.status == .badRequest else { throw failure }
                return (endpoint, DeferredRejection(failure: failure))
            }
        }
        let paths = resources.map(\.path).filter { !$0.contains(":id") && !$0.hasPrefix("/ui/") }
        throw HTTPFailure(
            .pathNotFound,
            "no such path, expected \(paths.dropLast().joined(separator: ", ")) or \(paths[paths.count - 1])")
    }

    /// Whether the request reads `/`, where a browser gets the web page. It is no endpoint, so others get a 404.
    static func isRoot(_ method: RequestMethod, _ target: String) -> Bool {
        reading.contains(method) && (target == "/" || target.hasPrefix("/?"))
    }

    /// An unknown parameter on a write may be a condition that a later version supports, so it is never ignored.
    private static func check(_ query: Span<UInt8>, for endpoint: Endpoint) throws(HTTPFailure) {
        let changes = endpoint.isWrite || endpoint.isForOperators
        guard !query.isEmpty, changes, !endpoint.traits.contains(.hasParameters) else { return }
        var parameters = QueryParameters(endpoint.mayBeForwarded ? [RequestTarget.forward] : [])
        while try parameters.next(in: query) != nil {}
    }

    /// Whether such a request would write, whatever else is wrong with it.
    static func isWrite(_ method: RequestMethod, _ target: String) -> Bool {
        let bytes = target.utf8.span
        let mark = bytes.firstOffset(of: UInt8(ascii: "?")) ?? bytes.count
        let path = bytes.extracting(..<mark)
        let resource = resources.first { $0.match(path) != nil }
        return resource?.endpoints.first { $0.methods.contains(method) }?.isWrite ?? false
    }
}

/// The endpoints that share a path.
private final class Resource: Sendable {
    let path: String
    let endpoints: [Endpoint]
    /// The text before and after the variable part. For a literal path, `start` is the whole path.
    private let start: [UInt8]
    private let end: [UInt8]
    private let isVariable: Bool
    /// `:id` matches one segment rather than the rest of the path.
    private let isPart: Bool

    init(_ path: String, _ endpoints: [Endpoint]) {
        self.path = path
        self.endpoints = endpoints
        let parts = path.split(separator: ":", maxSplits: 1)
        start = Array(parts[0].utf8)
        end = parts.count == 2 ? Array(parts[1].drop { $0 != "/" }.utf8) : []
        isVariable = parts.count == 2
        isPart = isVariable && parts[1].prefix { $0 != "/" } == "id"
    }

    /// The range of the variable part in `path`, or nil if the path does not match.
    func match(_ path: Span<UInt8>) -> Range<Int>? {
        let length = start.count + end.count
        guard isVariable ? path.count >= length : path.count == length, path.hasPrefix(start) else { return nil }
        let name = start.count..<path.count - end.count
        guard path.extracting(name.upperBound..<path.count).hasPrefix(end) else { return nil }
        if isPart, path.extracting(name).firstOffset(of: UInt8(ascii: "/")) != nil { return nil }
        return name
    }

    func rejection(of method: RequestMethod) -> HTTPFailure {
        let allowed = RequestMethod.allCases.filter { known in endpoints.contains { $0.methods.contains(known) } }
        let failure = HTTPFailure.methodNotAllowed(allowed)
        let isMeantToWrite = method != .get && method != .head && endpoints.contains(where: \.isWrite)
        return isMeantToWrite ? failure.markedAsNotApplied() : failure
    }
}
