import NIOCore
import VikWire

/// `PUT /kv/:key` and `PUT /raw/:key`.
struct PutHandler: RequestHandler {
    let key: [UInt8]
    /// Whether the body is the value itself.
    let isRaw: Bool
    /// The lifetime given in the query of a raw PUT. Other PUTs give it in the body.
    private var lifetime = Lifetime.unlimited

    init(key: [UInt8]) {
        self.key = key
        isRaw = false
    }

    /// Creates a handler for a raw value.
    init(key: [UInt8], query: Span<UInt8>) throws(HTTPFailure) {
        self.key = key
        isRaw = true
        guard !query.isEmpty else { return }
        var fields = LifetimeFields()
        var parameters = QueryParameters(LifetimeFields.names + [RequestTarget.forward])
        while let parameter = try parameters.next(in: query) {
            if parameter.name != RequestTarget.forward { try fields.note(parameter) }
        }
        lifetime = try fields.lifetime()
    }

    var subject: AuditRecord.Subject? { .key(key) }

    func refusal(_ limits: GatewayLimits) -> HTTPFailure? {
        key.count > limits.maxKeyBytes ? .tooLarge("the key is \(key.count) bytes", limits.key) : nil
    }

    func serve(_ body: ByteBuffer, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        let (command, lifetime) = try command(body, context)
        try context.write(command, to: key, lifetime)
        return nil
    }

    private func command(
        _ body: ByteBuffer, _ context: RequestContext
    ) throws(HTTPFailure) -> (command: ByteBuffer, lifetime: Lifetime) {
        if isRaw { return (Command.put(key: key.span.bytes, value: body.readableBytesUInt8Span.bytes), lifetime) }
        do throws(HTTPFailure) {
            return try RequestBody.put(key: key, body, context.limits)
        } catch {
            var failure = error
            failure.hint = RequestTarget.hint(on: context.origin.target)
            throw failure
        }
    }

    func answer(to outcome: Reply.Outcome, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        let version = try context.preconditions.version(of: outcome)
        return .putDone(version: version, hint: isRaw ? nil : RequestTarget.hint(on: context.origin.target))
    }
}

/// `DELETE /kv/:key` and `DELETE /raw/:key`.
struct DeleteHandler: RequestHandler {
    let key: [UInt8]

    var subject: AuditRecord.Subject? { .key(key) }

    func serve(_ body: ByteBuffer, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        try context.write(Command.delete(key: key), to: key)
        return nil
    }

    func answer(to outcome: Reply.Outcome, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        .deleteDone(version: try context.preconditions.version(of: outcome))
    }
}

/// `GET /kv/:key` and `GET /raw/:key`.
struct GetHandler: RequestHandler {
    let key: [UInt8]
    private var parameters = ReadParameters()
    /// Whether the response is the value itself.
    let isRaw: Bool
    /// How many seconds the client waits for the value to change.
    private var wait: UInt16 = 0

    init(key: [UInt8], query: Span<UInt8>, isRaw: Bool) throws(HTTPFailure) {
        self.key = key
        self.isRaw = isRaw
        guard !query.isEmpty else { return }
        var names = QueryParameters(ReadParameters.names + ["wait"])
        while let parameter = try names.next(in: query) {
            if parameter.name == "wait" {
                wait = UInt16(try WatchRequest.seconds(parameter))
            } else {
                try parameters.note(parameter)
            }
        }
    }

    var subject: AuditRecord.Subject? { .key(key) }

    func serve(_ body: ByteBuffer, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        context.read(.get(key: key), parameters)
        return nil
    }

    /// The key was written or the wait timed out. Either way, the result of this read is final.
    mutating func answer(
        to changes: WatchAnswer, _ context: inout RequestContext
    ) throws(HTTPFailure) -> Response? {
        wait = 0
        context.readInTurn(.get(key: key), ReadOptions(.stale, minIndex: changes.id))
        return nil
    }

    func answer(
        to outcome: Reply.Outcome, _ context: inout RequestContext
    ) throws(HTTPFailure) -> Response? {
        guard case .answered(.value(let found), let index) = outcome else {
            preconditionFailure("the node replied to another kind of request")
        }
        guard let found else {
            var failure = HTTPFailure(.keyNotFound, "key not found")
            failure.hint = RequestTarget.hint(on: context.origin.target)
            throw failure
        }
        switch context.preconditions.answer(for: found.version) {
        case .whole: return isRaw ? .raw(found, index: index) : .value(found, index: index)
        case .notModified where wait > 0:
            var request = WatchRequest()
            (request.filter, request.isKeysOnly, request.format) = (WatchFilter(keys: [key]), true, .elements)
            (request.since, request.wait, request.isHint) = (index, Int(wait), true)
            try context.watch(request)
            return nil
        case .notModified: return .notModified(found, isRaw ? .bytes(index) : .json)
        case .failed: throw context.preconditions.failure(at: found.version)
        }
    }
}

extension Preconditions {
    /// The version produced by a single-key write.
    ///
    /// - Throws: a 412 if the precondition did not hold.
    fileprivate func version(of outcome: Reply.Outcome) throws(HTTPFailure) -> LogIndex {
        guard case .written(let version, let result) = outcome else {
            preconditionFailure("the node replied to another kind of request")
        }
        guard case .decided(let decision, _) = result, decision.outcome != .then else { return version }
        if let refusal = HTTPFailure.refusal(decision) { throw refusal }
        var failure = failure(at: decision.found)
        failure.lease = decision.lease == 0 ? nil : decision.lease
        throw failure
    }
}

/// `POST /kv/batch`.
struct BatchHandler: RequestHandler {
    private var count = 0
    /// Set once the body has been read, and only if writes are audited.
    private(set) var subject: AuditRecord.Subject?

    mutating func serve(_ body: ByteBuffer, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        let batch = try RequestBody.batch(body, context.limits)
        count = batch.count
        if context.host.auditLog?.includesWrites == true { subject = AuditRecord.Subject(batch.command) }
        guard batch.lifetime != .unlimited else {
            try context.write(Proposal(.command, batch.command))
            return nil
        }
        let transaction = Transaction.encoded(if: [], batch.command, batch.lifetime)
        guard transaction.readableBytes <= WireLimits.maxEntryPayloadBytes else {
            throw .tooLarge("with \"ttl\" the batch is too large", context.limits.batch)
        }
        try context.write(Proposal(.transaction, transaction))
        return nil
    }

    func answer(to outcome: Reply.Outcome, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        guard case .written(let version, let result) = outcome else {
            preconditionFailure("the node replied to another kind of request")
        }
        if case .decided(let decision, _) = result, let refusal = HTTPFailure.refusal(decision) { throw refusal }
        return .batchDone(count: count, version: version)
    }
}
