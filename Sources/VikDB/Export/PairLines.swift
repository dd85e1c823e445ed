import NIOCore
import VikWire

/// Key-value pairs as JSON lines, `{"key":"<base64>","value":"<base64>"}`. `vikdb export` writes this format.
/// `vikdb import` reads it, and also accepts the output of `vikdb scan -output json`.
package enum PairLines {
    package static func write(
        key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer, _ expiration: Expiration? = nil,
        into buffer: inout ByteBuffer
    ) {
        buffer.writeStaticString("{\"key\":\"")
        Base64.encode(Array(key).span, into: &buffer)
        buffer.writeStaticString("\",\"value\":\"")
        Base64.encode(Array(value).span, into: &buffer)
        switch expiration {
        case .after(let time):
            buffer.writeString("\",\"expires_in\":\(Seconds.roundedUp(milliseconds: time))}\n")
        case .withLease(let lease): buffer.writeString("\",\"lease\":\(LeaseID.from(etcdID: lease))}\n")
        case .at, nil: buffer.writeStaticString("\"}\n")
        }
    }
}

/// Pairs that are written together. Pairs with a TTL go in transactions, and the rest in one `POST /kv/batch`.
package struct PairBatch {
    private struct Pairs {
        var keys = ByteStrings()
        var values = ByteStrings()

        var bytes: Int { keys.bytes.count + values.bytes.count }
    }

    private var lasting = Pairs()
    private var expiration = Pairs()
    /// The TTL of each expiring pair, in seconds; 0 if a later line overrides the key.
    private var lifetimes: [UInt64] = []
    /// Maps each expiring key to its position in `ending`.
    private var positions: [[UInt8]: Int] = [:]
    /// The number of keys skipped because they are attached to another cluster's lease and would never expire here.
    package private(set) var leftOut = 0
    /// The number of keys whose Consul flags are lost, because keys here have none.
    package private(set) var flagged = 0
    /// The number of keys without a `value`, which is how Consul and etcd export an empty one.
    package private(set) var valueless = 0
    private let limits = GatewayLimits()
    /// A node accepts this many operations per transaction, unless it was started with a lower limit.
    private static let maxOperations = 100

    package init() {}

    package var count: Int { lasting.keys.count + expiration.keys.count }
    package var bytes: Int { lasting.bytes + expiration.bytes }
    /// Whether a pair of the maximum size still fits.
    package var hasRoom: Bool {
        count < limits.maxBatchPairs
            && bytes + limits.maxKeyBytes + limits.maxValueBytes <= limits.maxBatchBytes
    }

    /// Adds the pair on a line. Tolerates a trailing carriage return, a byte order mark and blank lines, which editors
    /// and other programs may produce.
    ///
    /// - Returns: nil on success, or an error message, after which the batch must be discarded.
    package mutating func append(line: Span<UInt8>) -> String? {
        let line = line.extracting((line.hasPrefix("\u{FEFF}") ? 3 : 0)..<line.count)
        guard let start = Self.offsetOfText(in: line) else { return nil }
        if let other = Self.otherForm(of: line.extracting(start..<line.count)) { return other }
        return append(object: line, isInArray: false)
    }

    /// Adds the pair in one JSON object, like ``append(line:)``.
    ///
    /// - Parameter isInArray: whether the object is an element of the input's top-level array.
    package mutating func append(object: Span<UInt8>, isInArray: Bool) -> String? {
        do throws(HTTPFailure) {
            let record = try ImportRecord(object)
            // Some keys are valid Base64 by chance, so guessing would garble them.
            guard !isInArray || record.source != .native else {
                return
                    "an array is read as the output of consul kv export, but \"flags\" is missing: add \"flags\":0 if "
                    + "the keys are plain text, or convert it with jq -c '.[]' if they are Base64"
            }
            if record.hasFlags { flagged += 1 }
            if record.value == nil, !record.isLeased { valueless += 1 }
            if record.isLeased {
                leftOut += 1
            } else if let lifetime = record.seconds {
                try Self.add(record, to: &expiration, object, limits)
                lifetimes.append(lifetime)
                replace(Array(expiration.keys[expiration.keys.count - 1]), by: lifetimes.count - 1)
            } else {
                try Self.add(record, to: &lasting, object, limits)
                if !positions.isEmpty { replace(Array(lasting.keys[lasting.keys.count - 1]), by: nil) }
            }
            return nil
        } catch {
            return error.message.replacing("the JSON body is invalid: ", with: "")
                .replacing("where the body ends", with: "where the line ends")
        }
    }

    /// The last line for a key must win, even though expiring pairs are written after the others.
    private mutating func replace(_ key: [UInt8], by position: Int?) {
        if let earlier = positions[key] { lifetimes[earlier] = 0 }
        positions[key] = position
    }

    private static func add(
        _ record: ImportRecord, to pairs: inout Pairs, _ text: Span<UInt8>, _ limits: GatewayLimits
    ) throws(HTTPFailure) {
        let reader = JSONReader()
        if record.source == .consul {
            let key = try reader.withText(of: record.key, in: text) { $0.withUnsafeBufferPointer { Array($0) } }
            guard key.count <= limits.maxKeyBytes else { throw .tooLarge("\"key\" is \(key.count) bytes", limits.key) }
            pairs.keys.append(key)
        } else {
            try pairs.keys.append(record.key, reader, text, limits.key, name: "\"key\"")
        }
        guard let value = record.value else { return pairs.values.append([]) }
        try pairs.values.append(value, reader, text, limits.value, name: "\"value\"")
    }

    private static let form = ImportRecord.form

    private static func offsetOfText(in line: Span<UInt8>, from start: Int = 0) -> Int? {
        var offset = start
        while offset < line.count {
            switch line[offset] {
            case UInt8(ascii: " "), UInt8(ascii: "\t"), UInt8(ascii: "\r"): offset += 1
            default: return offset
            }
        }
        return nil
    }

    /// Recognizes formats commonly mistaken for JSON lines and says how to convert them. Returns nil if `line` may be
    /// valid.
    private static func otherForm(of line: Span<UInt8>) -> String? {
        // A UTF-16 byte order mark, or the zero byte of an ASCII character in UTF-16.
        if line[0] >= 0xFE || line[0] == 0 || line.count > 1 && line[1] == 0 {
            return "this is UTF-16, expected UTF-8: iconv -f UTF-16 -t UTF-8 converts it"
        }
        if line[0] == UInt8(ascii: "[") { return "a JSON array begins here, \(form)" }
        if line[0] != UInt8(ascii: "{") { return form }
        var last = line.count - 1
        while offsetOfText(in: line, from: last) == nil { last -= 1 }
        for offset in 1..<max(1, last) where line[offset] == UInt8(ascii: "\r") && line[offset - 1] == UInt8(ascii: "}")
        {
            return "a carriage return without a line feed separates the lines: tr '\\r' '\\n' converts them"
        }
        if line[last] == UInt8(ascii: ",") { return "the line ends with a comma, \(form): sed 's/,$//' removes it" }
        return offsetOfText(in: line, from: 1) == nil
            ? "a JSON object continues on the next line, \(form): jq -c . converts it" : nil
    }

    /// The requests that write the batch.
    package var requests: [(path: String, body: ByteBuffer)] {
        let last = lifetimes.indices.filter { lifetimes[$0] > 0 }
        let parts = stride(from: 0, to: last.count, by: Self.maxOperations).map {
            ("/kv/txn", transaction(last[$0..<min($0 + Self.maxOperations, last.count)]))
        }
        return (lasting.keys.count > 0 ? [("/kv/batch", batch)] : []) + parts
    }

    private func transaction(_ positions: ArraySlice<Int>) -> ByteBuffer {
        var body = ByteBuffer(string: "{\"then\":[")
        for position in positions {
            body.writeStaticString(position == positions.first ? "{" : ",{")
            body.writeStaticString("\"op\":\"put\",\"key\":\"")
            Base64.encode(Array(expiration.keys[position]).span, into: &body)
            body.writeStaticString("\",\"value\":\"")
            Base64.encode(Array(expiration.values[position]).span, into: &body)
            body.writeString("\",\"ttl\":\(lifetimes[position])}")
        }
        body.writeStaticString("]}")
        return body
    }

    private var batch: ByteBuffer {
        var body = ByteBufferAllocator().buffer(capacity: Base64.encodedCount(bytes) + count * 10 + 32)
        body.writeStaticString("{\"keys\":")
        Self.write(lasting.keys, into: &body)
        body.writeStaticString(",\"values\":")
        Self.write(lasting.values, into: &body)
        body.writeStaticString("}")
        return body
    }

    private static func write(_ strings: ByteStrings, into body: inout ByteBuffer) {
        var separator: StaticString = "[\""
        for position in 0..<strings.count {
            body.writeStaticString(separator)
            Base64.encode(Array(strings[position]).span, into: &body)
            separator = "\",\""
        }
        body.writeStaticString("\"]")
    }
}
