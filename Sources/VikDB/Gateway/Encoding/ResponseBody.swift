import NIOCore
import VikPlatform
import VikWire

/// The responses that all routes share.
extension Response {
    /// A response whose body is one object with the fields that `fields` writes.
    ///
    /// - Parameter capacity: the expected size of the body in bytes.
    static func json(_ status: HTTPStatus = .ok, capacity: Int = 128, _ fields: (inout JSONWriter) -> Void) -> Response
    {
        var json = JSONWriter(capacity: capacity)
        json.object(fields)
        return Response(status, json: json)
    }

    /// A 200 whose object has `"success":true` before the fields that `fields` writes.
    static func success(capacity: Int = 128, _ fields: (inout JSONWriter) -> Void) -> Response {
        Response.json(capacity: capacity) { json in
            json.field("success", true)
            fields(&json)
        }
    }
    static func lines(_ text: String, isGood: Bool = true) -> Response {
        var response = Response(isGood ? .ok : .serviceUnavailable, bodyCapacity: text.utf8.count)
        response.content = .text
        response.body.writeString(text)
        return response
    }

    static func document(_ document: Document) -> Response {
        var response = Response(.ok, bodyCapacity: document.bytes.count)
        response.content = .document(document)
        response.body.writeBytes(document.bytes)
        return response
    }

    static func failed(_ failure: HTTPFailure) -> Response {
        var response = Response.json(failure.status, capacity: 256) { $0.writeFields(of: failure) }
        response.location = failure.location
        response.allow = failure.allow
        response.retriesSoon = failure.retriesSoon
        // Version 0 stands for a missing key, which has no entity tag.
        if failure.version != 0 { response.version = failure.version }
        if failure.isReplay { response.markAsReplay() }
        return response
    }

    /// Marks the response as a replay of an earlier request's result. The body must be a JSON object with fields.
    mutating func markAsReplay() {
        // Removing the closing brace reopens the object.
        body.moveWriterIndex(to: body.writerIndex - 1)
        var json = JSONWriter(appendingTo: exchange(&body, with: ByteBuffer()))
        json.resume(afterValue: true)
        json.field("replayed", true)
        json.endObject()
        body = json.bytes
    }
}

/// The groups of fields that several responses share.
extension JSONWriter {
    fileprivate mutating func writeFields(of failure: HTTPFailure) {
        field("success", false)
        field("error", failure.message)
        field("code", failure.code.rawValue)
        field("hint", ifPresent: failure.hint)
        if let element = failure.element { field("element", element) }
        field("limit", ifPresent: failure.limit)
        if let version = failure.version {
            if version == 0 { nullField("version") } else { field("version", version) }
        }
        if let lease = failure.lease { field("lease", lease) }
        if let extent = failure.history { writeFields(of: extent) }
        if !failure.candidates.isEmpty { field("candidates", numbers: failure.candidates) }
        field("next_path", ifPresent: failure.nextPath)
        field("outcome", ifPresent: failure.outcome?.rawValue)
    }

    mutating func writeFields(of extent: HistoryExtent) {
        field("oldest", extent.oldest)
        if let time = extent.time { field("oldest_time", WallClock.text(of: time)) }
    }

    mutating func writeMetadata(_ metadata: KeyMetadata) {
        field("created", metadata.created)
        field("writes", metadata.writes)
        if let expiration = metadata.expiration { writeExpiration(expiration) }
    }

    /// `expiration` must not be a time of the cluster's clock, which means nothing to clients.
    package mutating func writeExpiration(_ expiration: Expiration) {
        switch expiration {
        case .after(let left): field("expires_in", left.secondsRoundedUp)
        case .withLease(let etcdID): field("lease", LeaseID(etcdID: etcdID))
        case .at: preconditionFailure("clients do not know the clock")
        }
    }

    /// Names the token that wrote a version or owns a lease.
    ///
    /// - Parameter tokenName: nil if the token has been deleted.
    mutating func field(_ name: StaticString, token: TokenID, named tokenName: @autoclosure () -> String?) {
        // No token's name has parentheses, so these two cannot be mistaken for one.
        guard token != .root else { return field(name, "(root)") }
        field(name, tokenName() ?? "(deleted)")
    }
}
