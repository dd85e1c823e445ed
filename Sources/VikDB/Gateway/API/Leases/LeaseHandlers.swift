import NIOCore
import VikWire

/// `POST /lease`, `POST /lease/renew` and `DELETE /lease/:id`.
struct LeaseHandler: RequestHandler {
    enum Action {
        case grant
        case renew
        case end(LogIndex)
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
            case .grant: LeaseCommand.grant(milliseconds: try Self.milliseconds(body))
            case .renew: LeaseCommand.renew(try Self.leases(body))
            case .end(let lease): LeaseCommand.end(lease)
            }
        self.command = command
        return .write(try context.prepare(Proposal(command))) { written, _ throws(HTTPFailure) in
            .respond(try Self.response(to: command, written))
        }
    }

    private enum Field: String, JSONField { case ttl, ids }

    private static func milliseconds(_ body: ByteBuffer) throws(HTTPFailure) -> UInt64 {
        let bytes = body.readableBytesUInt8Span
        var (reader, fields) = (JSONReader(), FieldSet<Field>(allowing: [.ttl]))
        var milliseconds: UInt64?
        guard !bytes.isEmpty else { throw .malformed(#"the body is empty, expected {"ttl": 30}"#) }
        try reader.beginObject(bytes)
        while try reader.nextField(&fields, in: bytes) != nil {
            milliseconds = try LifetimeFields.readSeconds(&reader, bytes)
        }
        try reader.end(bytes)
        guard let milliseconds else { throw .malformed(#""ttl" is missing, expected {"ttl": 30}"#) }
        return milliseconds
    }

    private static func leases(_ body: ByteBuffer) throws(HTTPFailure) -> [LogIndex] {
        let bytes = body.readableBytesUInt8Span
        var (reader, fields) = (JSONReader(), FieldSet<Field>(allowing: [.ids]))
        var leases: [LogIndex] = []
        guard !bytes.isEmpty else { throw .malformed(#"the body is empty, expected {"ids": [812]}"#) }
        try reader.beginObject(bytes)
        while try reader.nextField(&fields, in: bytes) != nil {
            try reader.beginArray(bytes)
            while try reader.nextElement(after: leases.count, in: bytes) {
                guard leases.count < GatewayLimits.renewals.value else {
                    throw .tooLarge("\"ids\" has more leases than one request may renew", GatewayLimits.renewals)
                }
                guard case .number(let lease) = try reader.readScalar(bytes), 1...WireLimits.maxIndex.rawValue ~= lease
                else {
                    throw .malformed("\"ids\"[\(leases.count)] is not the \"id\" of a lease")
                }
                leases.append(LogIndex(rawValue: lease))
            }
        }
        try reader.end(bytes)
        guard !leases.isEmpty else { throw .malformed(#""ids" is missing or empty, expected {"ids": [812]}"#) }
        return leases
    }

    private static func response(to command: LeaseCommand, _ written: Written) throws(HTTPFailure) -> Response {
        let (version, result) = (written.version, written.result)
        var response = Response(.ok)
        switch (try Self.outcome(in: result, of: command), command) {
        case (.granted(let id), .grant(let milliseconds)):
            response.write(#"{"success":true,"id":"#)
            response.write(id ?? version)
            response.write(#","ttl":"#)
            response.write(seconds: milliseconds)
            response.write(#","renew_in":"#)
            response.write(seconds: milliseconds / Self.renewalPart)
        case (.renewed(let milliseconds, let gone), .renew(let leases)):
            response.write(#"{"success":true,"renewed":"#)
            let isGone = Set(gone).contains
            response.write(leases.filter { !isGone($0) })
            response.write(#","gone":"#)
            response.write(gone)
            if milliseconds > 0 {
                response.write(#","renew_in":"#)
                response.write(seconds: milliseconds / Self.renewalPart)
            }
        case (.ended(let keys?), _):
            response.write(#"{"success":true,"deleted":"#)
            response.write(UInt64(keys))
            response.write(#","version":"#)
            response.write(version)
        case (.ended(nil), .end(let lease)): throw .leaseNotFound(lease)
        case (.forbidden(let lease), _): throw .leaseForbidden(lease)
        default: throw .unexpectedResult
        }
        response.write("}")
        return response
    }

    /// - Throws: the response if the command's idempotency key was rejected.
    private static func outcome(in result: CommandResult, of command: LeaseCommand) throws(HTTPFailure) -> LeaseOutcome
    {
        switch result {
        case .leased(let outcome): return outcome
        case .decided(let decision, _):
            if let outcome = decision.outcome(of: command) { return outcome }
            throw HTTPFailure.refusal(decision) ?? .idempotencyKeyReused
        case .applied, .token: throw .unexpectedResult
        }
    }

    /// The TTL is divided by this to give the renewal interval, which leaves the client time to retry.
    private static let renewalPart: UInt64 = 3
}

/// `GET /lease/:id`.
struct LeaseStateHandler: RequestHandler {
    let lease: LogIndex
    let parameters: ReadParameters

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        .read(.lease(lease), context.readOptions(parameters), then: respond)
    }

    private func respond(to read: Served<LeaseState?>, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        guard let state = read.value else { throw .leaseNotFound(lease) }
        var response = Response(.ok)
        response.write(#"{"success":true,"#)
        response.write(state, ownersIn: context.ownerNames)
        response.write(#","keys":["#)
        for (position, key) in (state.keys ?? []).enumerated() {
            response.write(position == 0 ? "\"" : ",\"")
            Base64.encode(key.span, into: &response.body)
            response.write("\"")
        }
        response.write(#"],"index":"#)
        response.write(read.index)
        response.write("}")
        return .respond(response)
    }
}

/// `GET /lease`.
struct LeaseListHandler: RequestHandler {
    private var parameters = ReadParameters()
    private var first: LogIndex = 0
    private var limit = Self.maxLimit

    private static let maxLimit = 1_000

    init(query: Span<UInt8>) throws(HTTPFailure) {
        var names = QueryParameters(ReadParameters.names + ["from", "limit"])
        while let parameter = try names.next(in: query) {
            let number = UInt64(String(decoding: parameter.value, as: UTF8.self))
            switch parameter.name {
            case "from":
                guard let number, number <= WireLimits.maxIndex.rawValue else {
                    throw .malformed("parameter \"from\" is not the \"id\" of a lease")
                }
                first = LogIndex(rawValue: number)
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
        let (leases, next, owners) = (read.leases, read.next, context.ownerNames)
        var response = Response(.ok, bodyCapacity: 128 + 64 * leases.count)
        response.write(#"{"success":true,"leases":["#)
        for (position, lease) in leases.enumerated() {
            response.write(position == 0 ? "{" : ",{")
            response.write(lease, ownersIn: owners)
            response.write("}")
        }
        response.write(#"],"index":"#)
        response.write(read.index)
        if let next {
            response.write(#","next_path":"/lease?from="#)
            response.write(next)
            response.write("&limit=")
            response.write(UInt64(limit))
            parameters.write(into: &response.body)
            response.write(#"""#)
        }
        response.write("}")
        return .respond(response)
    }
}

extension Response {
    fileprivate mutating func write(seconds milliseconds: UInt64) {
        body.writeString(Seconds.text(ofMilliseconds: milliseconds))
    }

    fileprivate mutating func write(_ leases: [LogIndex]) {
        body.writeString("[" + leases.map(String.init).joined(separator: ",") + "]")
    }

    /// The fields of a lease.
    fileprivate mutating func write(_ lease: LeaseState, ownersIn tokens: (any TokenDirectory)?) {
        write(#""id":"#)
        write(lease.id)
        write(#","ttl":"#)
        write(seconds: lease.milliseconds)
        write(#","expires_in":"#)
        write(Seconds.roundedUp(milliseconds: lease.left))
        guard let tokens, let owner = lease.owner else { return }
        write(#","owner":"#)
        // No token's name has parentheses.
        writeQuoted(owner == Token.rootID ? "(root)" : tokens.name(of: owner) ?? "(deleted)")
    }
}

extension RequestContext {
    /// Nil unless the request may learn the names of tokens.
    fileprivate var ownerNames: (any TokenDirectory)? { identity.isAdmin ? host.service.tokens : nil }
}
