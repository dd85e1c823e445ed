import NIOCore
import VikWire

extension RequestBody {
    private enum PutField: String, JSONField {
        case value, ttl, lease
        case keepTTL = "keep_ttl"
    }

    private enum BatchField: String, JSONField { case keys, values, ttl }

    /// Parses `{"value": "<base64>"}` into a command that puts the value at `key`, and the key's lifetime. The value is
    /// decoded straight into the command.
    package static func put(
        key: [UInt8], _ body: ByteBuffer, _ limits: GatewayLimits
    ) throws(HTTPFailure) -> (command: ByteBuffer, lifetime: Lifetime) {
        let bytes = body.readableBytesUInt8Span
        try rejectEmpty(bytes, expected: #"{"value": "<base64>"}"#)
        var reader = JSONReader()
        var fields = FieldSet<PutField>()
        var command: ByteBuffer?
        var lifetime = LifetimeFields()
        try reader.beginObject(bytes)
        while let field = try reader.nextField(&fields, in: bytes) {
            switch field {
            case .value:
                let literal = try reader.readString(bytes)
                try reader.withBase64(literal, in: bytes, limits.value, name: "\"value\"") {
                    text, count throws(Base64.Failure) in
                    command = try Command.put(key: key.span.bytes, valueBytes: count) { output throws(Base64.Failure) in
                        try Base64.decode(text, .standard, into: &output)
                    }
                }
            case .ttl: try lifetime.readTTL(&reader, bytes)
            case .lease: try lifetime.readLease(&reader, bytes)
            case .keepTTL: try lifetime.readKeepTTL(&reader, bytes)
            }
        }
        try reader.end(bytes)
        guard let command else { throw .malformed(#""value" is missing, expected {"value": "<base64>"}"#) }
        return (command, try lifetime.lifetime())
    }

    /// Parses `{"keys": ["<base64>", …], "values": ["<base64>", …]}` into the number of pairs, a command that puts
    /// them, and their lifetime. The keys and values are copied once, because either array may come first.
    package static func batch(
        _ body: ByteBuffer, _ limits: GatewayLimits
    ) throws(HTTPFailure) -> (count: Int, command: ByteBuffer, lifetime: Lifetime) {
        let bytes = body.readableBytesUInt8Span
        let expected = #"{"keys": ["<base64>", …], "values": ["<base64>", …]}"#
        try rejectEmpty(bytes, expected: expected)
        var reader = JSONReader()
        var fields = FieldSet<BatchField>()
        var keys = ByteStrings()
        var values = ByteStrings()
        try reader.beginObject(bytes)
        var lifetime = LifetimeFields()
        while let field = try reader.nextField(&fields, in: bytes) {
            switch field {
            case .ttl: try lifetime.readTTL(&reader, bytes)
            case .keys:
                try readArray(
                    "keys", into: &keys, otherBytes: values.bytes.count, &reader, bytes, limits, each: limits.key)
            case .values:
                try readArray(
                    "values", into: &values, otherBytes: keys.bytes.count, &reader, bytes, limits, each: limits.value)
            }
        }
        try reader.end(bytes)
        try fields.require([.keys, .values], shape: expected)
        guard keys.count == values.count else {
            throw .malformed(
                "\"keys\" has \(keys.count) elements and \"values\" \(values.count), expected the same number")
        }
        guard keys.count > 0 else {
            throw .malformed("\"keys\" is empty, expected 1 to \(limits.maxBatchPairs) keys")
        }
        return (keys.count, command(keys, values), try lifetime.lifetime())
    }

    private static func readArray(
        _ field: String, into strings: inout ByteStrings, otherBytes: Int, _ reader: inout JSONReader,
        _ bytes: Span<UInt8>, _ limits: GatewayLimits, each: GatewayLimits.Limit
    ) throws(HTTPFailure) {
        try reader.beginArray(bytes)
        while try reader.nextElement(after: strings.count, in: bytes) {
            guard strings.count < limits.maxBatchPairs else {
                throw .tooLarge("\"\(field)\" has too many elements for a batch", limits.batchPairs)
            }
            let position = strings.count
            try HTTPFailure.inElement(position) { () throws(HTTPFailure) in
                let literal = try reader.readString(bytes)
                try strings.append(literal, reader, bytes, each, name: "\"\(field)\"[\(position)]")
                guard field == "values" || !strings[position].isEmpty else {
                    throw .malformed("\"keys\"[\(position)] is empty, expected 1 to \(limits.maxKeyBytes) bytes")
                }
            }
            guard strings.bytes.count + otherBytes <= limits.maxBatchBytes else {
                throw .tooLarge("the batch has too many bytes of keys and values", limits.batch)
            }
        }
    }

    private static func command(_ keys: ByteStrings, _ values: ByteStrings) -> ByteBuffer {
        var command = ByteBuffer()
        command.reserveCapacity(
            Command.headerBytes + keys.count * Command.operationHeaderBytes + keys.bytes.count + values.bytes.count)
        Command.writeHeader(operationCount: keys.count, into: &command)
        for position in 0..<keys.count {
            let key = keys[position]
            let value = values[position]
            Command.writePut(key: key.span.bytes, value: value.span.bytes, into: &command)
        }
        return command
    }
}
