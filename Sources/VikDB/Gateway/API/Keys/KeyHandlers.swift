import NIOCore
import VikPlatform
import VikService
import VikWire

/// `PUT /kv/:key` and `PUT /raw/:key`.
struct PutHandler: RequestHandler {
    let key: [UInt8]
    /// The lifetime given in the query of a raw PUT. Other PUTs give it in the body.
    private var lifetime = Lifetime.unlimited
    /// Whether the body is the value itself.
    let isRaw: Bool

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

    func rejection(_ limits: GatewayLimits) -> HTTPFailure? {
        key.count > limits.maxKeyBytes ? .tooLarge("the key is \(key.count) bytes", limits.key) : nil
    }

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let (command, lifetime) = try command(body, context)
        let write: Write = try context.prepare(command, to: key, lifetime)
        // A closure that captured `isRaw` would cost every put an allocation.
        guard !isRaw else {
            return .write(write) { written, context throws(HTTPFailure) in
                .respond(.putDone(version: try context.preconditions.version(of: written), hint: nil))
            }
        }
        return .write(write) { written, context throws(HTTPFailure) in
            let version = try context.preconditions.version(of: written)
            return .respond(.putDone(version: version, hint: RequestTarget.hint(on: context.origin.target)))
        }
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
}

/// `DELETE /kv/:key` and `DELETE /raw/:key`.
struct DeleteHandler: RequestHandler {
    let key: [UInt8]
    let isRaw: Bool

    var subject: AuditRecord.Subject? { .key(key) }

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        .write(try context.prepare(Command.delete(key: key), to: key)) {
            [isRaw] written, context throws(HTTPFailure) in
            let version = try context.preconditions.version(of: written)
            return .respond(
                .deleteDone(version: version, hint: isRaw ? nil : RequestTarget.hint(on: context.origin.target)))
        }
    }
}

/// `GET /kv/:key` and `GET /raw/:key`. Bound to its connection's loop.
final class GetHandler: RequestHandler {
    let key: [UInt8]
    private var parameters = ReadParameters()
    /// Whether the response is the value itself.
    let isRaw: Bool
    private var wait = LongPoll()
    /// Whether it also waits for a missing key to appear.
    private var awaitsKey = false
    private var at: HistoryPoint?

    init(key: [UInt8], query: Span<UInt8>, isRaw: Bool) throws(HTTPFailure) {
        self.key = key
        self.isRaw = isRaw
        guard !query.isEmpty else { return }
        var names = QueryParameters(ReadParameters.names + ["wait", "until", "at"])
        while let parameter = try names.next(in: query) {
            switch parameter.name {
            case "wait": try wait.note(parameter)
            case "until" where parameter.value.span.isEqual(to: "exists"): awaitsKey = true
            case "until": throw .malformed("parameter \"until\" is unknown, expected \"exists\"")
            case "at": at = try HistoryPoint(parameter)
            default: try parameters.note(parameter)
            }
        }
        try wait.check(at: at)
        if awaitsKey, !wait.hasTimeLeft { throw .malformed("\"until\" needs \"wait\", as in ?wait=30&until=exists") }
    }

    var subject: AuditRecord.Subject? { .key(key) }

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        guard at != nil else { return try read(at: nil, context) }
        return try .resolvingFraction(
            of: at, for: KeyRange(start: key, end: key + [0]), parameters, context, then: read)
    }

    private func read(at point: HistoryPoint?, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        guard let point else { return .read(.get(key), context.readOptions(parameters), then: respond) }
        return .read(.get(key, at: point), try context.readOptions(parameters, at: point), then: respond)
    }

    /// Reads the key again once it has been written after `index`, or the wait has timed out.
    ///
    /// - Parameter isFinal: whether that read ends the request. A key that is awaited may only have been deleted again.
    private func awaitChange(after index: LogIndex, isFinal: Bool, _ context: RequestContext) -> RequestStep {
        let request = wait.begin(WatchFilter(keys: [key]), after: index, at: context.host.now)
        return .watch(request, head: nil) { [self] changes, context in
            if isFinal { wait = LongPoll() } else { wait.end(with: changes, at: context.host.now) }
            // Many clients may be woken at the same moment, so the read waits in the page queue like a large one.
            return .read(.get(key, isLarge: true), ReadOptions(.stale, minIndex: changes.id), then: respond)
        }
    }

    private func respond(to read: Served<StoredValue?>, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let index = read.index
        guard let found = read.value else {
            if awaitsKey, wait.hasTimeLeft { return awaitChange(after: index, isFinal: false, context) }
            var failure = HTTPFailure(.keyNotFound, "key not found")
            failure.hint = RequestTarget.hint(on: context.origin.target)
            throw failure
        }
        switch context.preconditions.answer(for: found.version) {
        case .whole where isRaw: return .respond(.raw(found, index: index, prefersJSON: context.acceptsJSON))
        case .whole: return .respond(.value(found, index: index))
        case .notModified where wait.hasTimeLeft: return awaitChange(after: index, isFinal: true, context)
        case .notModified: return .respond(.notModified(found, isRaw ? .bytes(index) : .json))
        case .failed: throw context.preconditions.failure(at: found.version)
        }
    }
}

extension RequestContext {
    /// A write of one key, with the request's preconditions.
    fileprivate func prepare(
        _ command: ByteBuffer, to key: [UInt8], _ lifetime: Lifetime = .unlimited
    ) throws(HTTPFailure) -> Write {
        let conditions = preconditions.isEmpty ? [] : try preconditions.conditions(on: key)
        return try prepare(.command(command, conditions: conditions, lifetime: lifetime))
    }
}

extension Preconditions {
    /// The version produced by a single-key write.
    ///
    /// - Throws: a 412 if the precondition did not hold.
    func version(of written: Written) throws(HTTPFailure) -> LogIndex {
        guard case .decided(let decision, _) = written.result, decision.outcome != .then else { return written.version }
        if let rejection = HTTPFailure.rejection(decision) { throw rejection }
        var failure = failure(at: decision.found)
        failure.lease = decision.lease == 0 ? nil : decision.lease
        throw failure
    }
}

/// `POST /kv/batch`.
struct BatchHandler: RequestHandler {
    /// Set once the body has been read, and only if writes are audited.
    private(set) var subject: AuditRecord.Subject?

    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let batch = try RequestBody.batch(body, context.limits)
        if context.host.auditLog?.includesWrites == true { subject = AuditRecord.Subject(batch.command) }
        let write: Write = try context.prepare(.command(batch.command, lifetime: batch.lifetime))
        return .write(write) { [count = batch.count] written, _ throws(HTTPFailure) in
            // This throws if the batch was sent as a transaction, and that was rejected.
            if case .decided = written.result { _ = try written.transaction() }
            return .respond(.batchDone(count: count, version: written.version))
        }
    }
}
