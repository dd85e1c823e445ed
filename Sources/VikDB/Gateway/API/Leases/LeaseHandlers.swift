import NIOCore
import VikService
import VikWire

/// `POST /lease`, `POST /lease/renew` and `DELETE /lease/:id`.
struct LeaseHandler: RequestHandler {
    enum Action {
        case grant
        case renew
        case end(LeaseID)
    }

    private let action: Action
    /// Nil until the body is read.
    private var command: LeaseCommand?

    init(_ action: Action) {
        self.action = action
        if case .end(let lease) = action { command = .end(lease) }
    }

    var subject: AuditRecord.Subject? {
        switch command {
        case .renew(let leases): .leases(leases)
        case .end(let lease): .leases([lease])
        case .grant, .grantChosen, nil: nil
        }
    }

    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let command =
            switch action {
            case .grant: LeaseCommand.grant(ttl: try Self.ttl(body))
            case .renew: LeaseCommand.renew(try Self.leases(body))
            case .end(let lease): LeaseCommand.end(lease)
            }
        self.command = command
        return .write(try context.prepare(.lease(command))) { written, _ throws(HTTPFailure) in
            .respond(try Self.response(to: command, written))
        }
    }

    private enum Field: String, JSONField { case ttl, ids }

    private static func ttl(_ body: ByteBuffer) throws(HTTPFailure) -> ClusterDuration {
        let bytes = body.readableBytesUInt8Span
        var reader = JSONReader()
        var fields = FieldSet<Field>(allowing: [.ttl])
        var ttl: ClusterDuration?
        guard !bytes.isEmpty else { throw .malformed(#"the body is empty, expected {"ttl": 30}"#) }
        try reader.beginObject(bytes)
        while try reader.nextField(&fields, in: bytes) != nil {
            ttl = try LifetimeFields.readSeconds(&reader, bytes)
        }
        try reader.end(bytes)
        guard let ttl else { throw .malformed(#""ttl" is missing, expected {"ttl": 30}"#) }
        return ttl
    }

    private static func leases(_ body: ByteBuffer) throws(HTTPFailure) -> [LeaseID] {
        let bytes = body.readableBytesUInt8Span
        var reader = JSONReader()
        var fields = FieldSet<Field>(allowing: [.ids])
        var leases: [LeaseID] = []
        guard !bytes.isEmpty else { throw .malformed(#"the body is empty, expected {"ids": [812]}"#) }
        try reader.beginObject(bytes)
        while try reader.nextField(&fields, in: bytes) != nil {
            try reader.beginArray(bytes)
            while try reader.nextElement(after: leases.count, in: bytes) {
                guard leases.count < GatewayLimits.renewals.value else {
                    throw .tooLarge("\"ids\" has more leases than one request may renew", GatewayLimits.renewals)
                }
                guard case .number(let lease) = try reader.readScalar(bytes), LeaseID(rawValue: lease).isValid
                else {
                    throw .malformed("\"ids\"[\(leases.count)] is not the \"id\" of a lease")
                }
                leases.append(LeaseID(rawValue: lease))
            }
        }
        try reader.end(bytes)
        guard !leases.isEmpty else { throw .malformed(#""ids" is missing or empty, expected {"ids": [812]}"#) }
        return leases
    }

    private static func response(to command: LeaseCommand, _ written: Written) throws(HTTPFailure) -> Response {
        switch (try Self.outcome(in: written.result, of: command), command) {
        case (.granted(let id), .grant(let ttl)):
            let lease = id ?? LeaseID(grantedAt: written.version)
            return .success { json in
                json.field("id", lease)
                json.field("ttl", seconds: ttl)
                json.field("renew_in", seconds: ttl / Self.renewalPart)
            }
        case (.renewed(let ttl, let gone), .renew(let leases)):
            let goneLeases = Set(gone)
            let renewed = leases.filter { !goneLeases.contains($0) }
            return .success { json in
                json.field("renewed", numbers: renewed)
                json.field("gone", numbers: gone)
                if ttl > .zero { json.field("renew_in", seconds: ttl / Self.renewalPart) }
            }
        case (.ended(let keys?), _):
            return .success { json in
                json.field("deleted", keys)
                json.field("version", written.version)
            }
        case (.ended(nil), .end(let lease)): throw .leaseNotFound(lease)
        case (.forbidden(let lease), _): throw .leaseForbidden(lease)
        default: throw .unexpectedResult
        }
    }

    /// - Throws: the response if the command's idempotency key was rejected.
    private static func outcome(in result: CommandResult, of command: LeaseCommand) throws(HTTPFailure) -> LeaseOutcome
    {
        switch result {
        case .leased(let outcome): return outcome
        case .decided(let decision, _):
            if let outcome = decision.outcome(of: command) { return outcome }
            throw HTTPFailure.rejection(decision) ?? .idempotencyKeyReused
        case .applied, .token: throw .unexpectedResult
        }
    }

    /// The TTL is divided by this to give the renewal interval, which leaves the client time to retry.
    private static let renewalPart: UInt64 = 3
}

/// `GET /lease/:id`.
struct LeaseStateHandler: RequestHandler {
    let lease: LeaseID
    let parameters: ReadParameters

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        .read(.lease(lease), context.readOptions(parameters), then: respond)
    }

    private func respond(to read: Served<LeaseState?>, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        guard let state = read.value else { throw .leaseNotFound(lease) }
        let response = Response.success { json in
            json.writeFields(of: state, ownersIn: context.ownerNames)
            json.array("keys", state.keys ?? []) { json, key in json.element(base64: key.span) }
            json.field("index", read.index)
        }
        return .respond(response)
    }
}

/// `GET /lease`.
struct LeaseListHandler: RequestHandler {
    private var parameters = ReadParameters()
    private var first: LeaseID = 0
    private var limit = Self.maxLimit

    private static let maxLimit = 1_000

    init(query: Span<UInt8>) throws(HTTPFailure) {
        var names = QueryParameters(ReadParameters.names + ["from", "limit"])
        while let parameter = try names.next(in: query) {
            let number = UInt64(String(decoding: parameter.value, as: UTF8.self))
            switch parameter.name {
            case "from":
                guard let number, number <= LeaseID.highest.rawValue else {
                    throw .malformed("parameter \"from\" is not the \"id\" of a lease")
                }
                first = LeaseID(rawValue: number)
            case "limit":
                guard let number, 1...UInt64(Self.maxLimit) ~= number else {
                    throw .malformed("parameter \"limit\" is not a number from 1 to \(Self.maxLimit)")
                }
                limit = Int(number)
            default: try parameters.note(parameter)
            }
        }
    }

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        LeaseListing.read(from: first, limit: limit, context.readOptions(parameters), then: respond)
    }

    private func respond(to read: LeaseListing, _ context: RequestContext) -> RequestStep {
        let owners = context.ownerNames
        let response = Response.success(capacity: 128 + 64 * read.leases.count) { json in
            json.objects("leases", read.leases) { json, lease in json.writeFields(of: lease, ownersIn: owners) }
            json.field("index", read.index)
            guard let next = read.next else { return }
            json.field("next_path") { path in
                path.writeString("/lease?from=\(next)&limit=\(limit)")
                parameters.write(into: &path)
            }
        }
        return .respond(response)
    }
}

extension JSONWriter {
    /// - Parameter tokens: nil if the client may not learn who owns the lease.
    fileprivate mutating func writeFields(of lease: LeaseState, ownersIn tokens: (any TokenDirectory)?) {
        field("id", lease.id)
        field("ttl", seconds: lease.ttl)
        field("expires_in", lease.left.secondsRoundedUp)
        if let tokens, let owner = lease.owner { field("owner", token: owner, named: tokens.name(of: owner)) }
    }
}

extension RequestContext {
    /// Nil unless the request may learn the names of tokens.
    fileprivate var ownerNames: (any TokenDirectory)? { requester.isAdmin ? host.service.tokens : nil }
}
