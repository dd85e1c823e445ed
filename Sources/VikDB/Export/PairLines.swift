import NIOCore
import VikWire

/// Key-value pairs as JSON lines, `{"key":"<base64>","value":"<base64>"}`. `vikdb export` writes this format.
/// `vikdb import` reads it, and also accepts the output of `vikdb scan -output json`.
package enum PairLines {
    package static func write(
        key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer, _ ending: Ending? = nil,
        into buffer: inout ByteBuffer
    ) {
        buffer.writeStaticString("{\"key\":\"")
        Base64.encode(Array(key).span, into: &buffer)
        buffer.writeStaticString("\",\"value\":\"")
        Base64.encode(Array(value).span, into: &buffer)
        switch ending {
        case .after(let time):
            buffer.writeString("\",\"expires_in\":\(Seconds.roundedUp(milliseconds: time))}\n")
        case .withLease(let lease): buffer.writeString("\",\"lease\":\(lease)}\n")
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
    private var ending = Pairs()
    /// The TTL of each expiring pair, in seconds; 0 if a later line overrides the key.
    private var lifetimes: [UInt64] = []
    /// Maps each expiring key to its position in `ending`.
    private var positions: [[UInt8]: Int] = [:]
    /// The number of keys skipped because they are attached to another cluster's lease and would never expire here.
    package private(set) var leftOut = 0
    private let limits = GatewayLimits()
    /// A node accepts this many operations per transaction, unless it was started with a lower limit.
    private static let maxOperations = 100

    package init() {}

    package var count: Int { lasting.keys.count + ending.keys.count }
    package var bytes: Int { lasting.bytes + ending.bytes }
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
        do throws(HTTPFailure) {
            var reader = JSONReader()
            var seen: UInt8 = 0
            var (key, value): (JSONReader.Token?, JSONReader.Token?) = (nil, nil)
            var (lifetime, isLeased): (UInt64?, Bool) = (nil, false)
            let names: [StaticString] = ["key", "value", "version", "expires_in", "lease", "created", "writes"]
            try reader.beginObject(line)
            while let field = try reader.nextField(of: names, seen: &seen, in: line) {
                switch field {
                case 0: key = try reader.readString(line)
                case 1: value = try reader.readString(line)
                // Data frames write null for the gaps in a column.
                case _ where reader.skipNull(line): break
                case 3: lifetime = try Self.readLifetime(&reader, line)
                case 4:
                    guard case .number = try reader.readScalar(line) else { throw LifetimeFields.noLease }
                    isLeased = true
                // The version and history are ignored, because writing a key gives it new ones.
                default: _ = try reader.readScalar(line)
                }
            }
            try reader.end(line)
            guard let key, let value else { return "\"\(key == nil ? "key" : "value")\" is missing, \(Self.form)" }
            guard !key.range.isEmpty else { return "\"key\" is empty" }
            if isLeased {
                leftOut += 1
            } else if let lifetime {
                try Self.add(key, value, to: &ending, reader, line, limits)
                lifetimes.append(lifetime)
                replace(Array(ending.keys[ending.keys.count - 1]), by: lifetimes.count - 1)
            } else {
                try Self.add(key, value, to: &lasting, reader, line, limits)
                if !positions.isEmpty { replace(Array(lasting.keys[lasting.keys.count - 1]), by: nil) }
            }
            return nil
        } catch {
            return error.message.replacing("the JSON body is invalid: ", with: "")
                .replacing("where the body ends", with: "where the line ends")
        }
    }

    /// In whole seconds, rounded up.
    private static func readLifetime(_ reader: inout JSONReader, _ line: Span<UInt8>) throws(HTTPFailure) -> UInt64 {
        let limit = WireLimits.lifetimes.upperBound
        guard let time = Seconds.milliseconds(line.extracting(reader.readDigits(line))), time <= limit else {
            throw .malformed("\"expires_in\" is not null or a number of seconds up to \(limit / 1_000)")
        }
        return max(1, Seconds.roundedUp(milliseconds: time))
    }

    /// The last line for a key must win, even though expiring pairs are written after the others.
    private mutating func replace(_ key: [UInt8], by position: Int?) {
        if let earlier = positions[key] { lifetimes[earlier] = 0 }
        positions[key] = position
    }

    private static func add(
        _ key: JSONReader.Token, _ value: JSONReader.Token, to pairs: inout Pairs, _ reader: JSONReader,
        _ line: Span<UInt8>, _ limits: GatewayLimits
    ) throws(HTTPFailure) {
        try pairs.keys.append(key, reader, line, limits.key, name: "\"key\"")
        try pairs.values.append(value, reader, line, limits.value, name: "\"value\"")
    }

    private static let form = "expected {\"key\":\"<base64>\",\"value\":\"<base64>\"} in each line"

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
        if line[0] == UInt8(ascii: "[") { return "a JSON array begins here, \(form): jq -c '.[]' converts it" }
        if line[0] != UInt8(ascii: "{") { return form }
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
            Base64.encode(Array(ending.keys[position]).span, into: &body)
            body.writeStaticString("\",\"value\":\"")
            Base64.encode(Array(ending.values[position]).span, into: &body)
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
