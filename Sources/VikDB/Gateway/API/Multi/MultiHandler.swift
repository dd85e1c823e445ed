import NIOCore
import VikWire

/// `POST /kv/multi`. It only takes the body apart; a ``WriteGroup`` serves the parts.
struct MultiHandler: RequestHandler {
    private enum Field: String, JSONField { case requests }

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        guard !context.isIdempotent else {
            throw .malformed(
                #"header "Idempotency-Key" has no effect here, expected "idempotency_key" in each request"#)
        }
        let expected = #"{"requests": [{"method": …, "path": …, "idempotency_key": …, "body": …}, …]}"#
        let bytes: Span<UInt8> = body.readableBytesUInt8Span
        try RequestBody.rejectEmpty(bytes, expected: expected)
        var reader = JSONReader()
        var fields = FieldSet<Field>()
        var requests: [GroupedRequest] = []
        try reader.beginObject(bytes)
        while try reader.nextField(&fields, in: bytes) != nil {
            try reader.beginArray(bytes)
            while try reader.nextElement(after: requests.count, in: bytes) {
                guard requests.count < GatewayLimits.groupSize.value else {
                    throw .tooLarge("\"requests\" has too many elements", GatewayLimits.groupSize)
                }
                requests.append(try GroupedRequest(&reader, body))
            }
        }
        try reader.end(bytes)
        try fields.require([.requests], shape: expected)
        return .serveEach(requests)
    }
}
