import NIOCore
import VikWire

/// The responses to single keys and batches. Those to a put and a get are the most frequent, so their constant
/// beginnings are encoded by hand.
extension Response {
    static func putDone(version: LogIndex, hint: String? = nil) -> Response {
        var json = JSONWriter(capacity: 128)
        json.appendEncoded(#"{"success":true,"message":"key stored successfully""#)
        json.field("version", version)
        if let hint { json.field("hint", hint) }
        json.endObject()
        var response = Response(.ok, json: json)
        response.version = version
        return response
    }

    static func deleteDone(version: LogIndex, hint: String? = nil) -> Response {
        .success { json in
            json.field("message", "key deleted successfully")
            json.field("version", version)
            json.field("hint", ifPresent: hint)
        }
    }

    static func batchDone(count: Int, version: LogIndex) -> Response {
        .success { json in
            json.field("count", count)
            json.field("version", version)
        }
    }

    static func value(_ value: StoredValue, index: LogIndex) -> Response {
        var json = JSONWriter(capacity: 96 + Base64.encodedCount(value.bytes.count))
        json.appendEncoded(#"{"success":true,"value":""#)
        json.appendBase64(value.bytes.span)
        json.endString()
        json.field("version", value.version)
        if let expiration = value.expiration { json.writeExpiration(expiration) }
        json.field("index", index)
        json.endObject()
        var response = Response(.ok, json: json)
        response.version = value.version
        response.expiration = value.expiration
        return response
    }

    /// The body is labelled as JSON or as bytes, and never as a type that a browser would run.
    static func raw(_ value: StoredValue, index: LogIndex, prefersJSON: Bool) -> Response {
        var response = Response(.ok, bodyCapacity: value.bytes.count)
        response.version = value.version
        response.content = prefersJSON && JSONSyntax.isValid(value.bytes.span) ? .jsonValue(index) : .bytes(index)
        response.expiration = value.expiration
        response.body.writeBytes(value.bytes)
        return response
    }

    /// The client already has this version.
    ///
    /// - Parameter content: the content that a 200 would have had.
    static func notModified(_ value: StoredValue, _ content: Content) -> Response {
        var response = Response(.notModified)
        response.version = value.version
        response.expiration = value.expiration
        response.content = content
        return response
    }
}
