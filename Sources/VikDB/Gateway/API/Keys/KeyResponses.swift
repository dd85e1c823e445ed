import NIOCore
import VikWire

extension Response {
    static func putDone(version: LogIndex, hint: String? = nil) -> Response {
        var response = Response(.ok)
        response.version = version
        response.write(#"{"success":true,"message":"key stored successfully","version":"#, version)
        response.writeHint(hint)
        response.write("}")
        return response
    }

    static func deleteDone(version: LogIndex) -> Response {
        var response = Response(.ok)
        response.write(#"{"success":true,"message":"key deleted successfully","version":"#, version)
        response.write("}")
        return response
    }

    static func batchDone(count: Int, version: LogIndex) -> Response {
        var response = Response(.ok)
        response.write(#"{"success":true,"count":"#)
        response.write(UInt64(count))
        response.write(#","version":"#, version)
        response.write("}")
        return response
    }

    static func value(_ value: StoredValue, index: LogIndex) -> Response {
        var response = Response(.ok, bodyCapacity: 96 + Base64.encodedCount(value.bytes.count))
        response.version = value.version
        response.expiration = value.expiration
        response.write(#"{"success":true,"value":""#)
        Base64.encode(value.bytes.span, into: &response.body)
        response.write(#"","version":"#, value.version)
        response.body.writeExpiration(value.expiration)
        response.write(#","index":"#, index)
        response.write("}")
        return response
    }

    static func raw(_ value: StoredValue, index: LogIndex) -> Response {
        var response = Response(.ok, bodyCapacity: value.bytes.count)
        response.version = value.version
        response.content = .bytes(index)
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
