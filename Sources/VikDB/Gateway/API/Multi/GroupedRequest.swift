import NIOCore
import VikWire

/// An element of `POST /kv/multi`, in the parts that it would have had as a request of its own.
struct GroupedRequest {
    private enum Field: String, JSONField {
        case method, path
        case idempotencyKey = "idempotency_key"
        case body
        case ifMatch = "if_match"
        case ifNoneMatch = "if_none_match"
    }

    private(set) var method = RequestMethod.other
    private(set) var path = ""
    private(set) var idempotency = IdempotencyFields()
    private(set) var preconditions = Preconditions()
    private(set) var body: ByteBuffer?
    /// Its size in the outer body.
    private var bytes: Int = 0
    /// Set if it is malformed.
    @Boxed private(set) var failure: HTTPFailure?

    /// With what a waiting write takes besides its text.
    var heldBytes: Int { bytes + 1_024 }

    /// - Throws: only if the end of the element cannot be found. Any other fault is the element's own.
    init(_ reader: inout JSONReader, _ outer: ByteBuffer) throws(HTTPFailure) {
        let start: Int = reader.offset
        do throws(HTTPFailure) {
            try read(&reader, outer)
        } catch {
            failure = error
            reader.offset = start
            try reader.skipValue(outer.readableBytesUInt8Span)
        }
        bytes = reader.offset - start
    }

    private mutating func read(_ reader: inout JSONReader, _ outer: ByteBuffer) throws(HTTPFailure) {
        let bytes: Span<UInt8> = outer.readableBytesUInt8Span
        var fields = FieldSet<Field>()
        try reader.beginObject(bytes)
        while let field = try reader.nextField(&fields, in: bytes) {
            guard field != .body else {
                let start: Int = reader.offset
                try reader.skipValue(bytes)
                body = outer.getSlice(at: outer.readerIndex + start, length: reader.offset - start)
                continue
            }
            try reader.withText(of: try reader.readString(bytes), in: bytes) { text throws(HTTPFailure) in
                try note(field, text)
            }
        }
        // A version that the caller's program failed to find must not make the write unconditional.
        if fields.isNull(.ifMatch) || fields.isNull(.ifNoneMatch) {
            throw .malformed(#""if_match" and "if_none_match" must not be null; omit them to write unconditionally"#)
        }
        try fields.require(
            [.method, .path, .idempotencyKey], shape: #"{"method": "PUT", "path": "/kv/…", "idempotency_key": "…", …}"#)
    }

    private mutating func note(_ field: Field, _ text: Span<UInt8>) throws(HTTPFailure) {
        switch field {
        case .method where text.isEqual(to: "PUT"): method = .put
        case .method where text.isEqual(to: "DELETE"): method = .delete
        case .method where text.isEqual(to: "POST"): method = .post
        case .method: throw .cannotBeGrouped
        case .path:
            guard text.hasPrefix("/kv/"), text.firstOffset(of: UInt8(ascii: "?")) == nil else { throw .cannotBeGrouped }
            path = String(copying: text)
        case .idempotencyKey: idempotency.noteKey(text)
        case .ifMatch: preconditions.noteMatch(text)
        case .ifNoneMatch: preconditions.noteNoneMatch(text)
        case .body: break
        }
    }
}

extension [GroupedRequest] {
    var heldBytes: Int { reduce(0) { $0 + $1.heldBytes } }
}

extension HTTPFailure {
    static let cannotBeGrouped: HTTPFailure = .malformed(
        "/kv/multi takes only a PUT or DELETE of /kv/:key, or a POST of /kv/txn that writes and has no gets, "
            + "\"previous\", touches or range deletes, all without parameters; send this request by itself")
}
