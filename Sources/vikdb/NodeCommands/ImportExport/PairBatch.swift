import NIOCore
import VikGateway
import VikWire

/// Pairs that are written together. Pairs with a TTL go in transactions, and the rest in one `POST /kv/batch`.
package struct PairBatch {
    package struct Request {
        package let path: String
        package let body: ByteBuffer
        fileprivate let keys: ByteStrings
        /// For each element of the request's array, its position in `keys`.
        fileprivate let positions: [Int]

        /// The key of the element that a node's error names, if it names one.
        package func key(namedIn message: String) -> [UInt8]? {
            guard let digits = message.prefixMatch(of: /"(?:keys|values|then)"\[(\d+)\]/)?.1, let element = Int(digits),
                positions.indices.contains(element)
            else { return nil }
            return Array(keys[positions[element]])
        }
    }

    private struct Pairs {
        var keys = ByteStrings()
        var values = ByteStrings()

        var bytes: Int { keys.bytes.count + values.bytes.count }
    }

    private var lasting = Pairs()
    private var expiring = Pairs()
    /// The TTL of each expiring pair; zero if a later line overrides the key.
    private var lifetimes: [ClusterDuration] = []
    /// Maps each expiring key to its position in `expiring`.
    private var positions: [[UInt8]: Int] = [:]
    /// The number of keys skipped because they are attached to another cluster's lease and would never expire here.
    package private(set) var leftOut = 0
    /// The number of keys skipped because they are Consul's locks, which would never be released here.
    package private(set) var consulLocks: Int = 0
    /// The number of keys skipped because their time is up.
    package private(set) var expired: Int = 0
    /// The number of keys whose Consul flags are lost, because keys here have none.
    package private(set) var flagged = 0
    /// Whether any record so far, in this or an earlier batch, had a `value`. etcd leaves out an empty one, so until
    /// then the input may be an export of keys only.
    package private(set) var hasSeenValue: Bool = false
    /// The origin of each of Consul's keys so far, by the key's hash, which takes less memory.
    private var origins: [Int: String] = [:]
    private let limits = GatewayLimits()
    /// A node accepts this many operations per transaction, unless it was started with a lower limit.
    private static let maxOperations = 100

    package init() {}

    /// Returns the batch, and becomes the next one of the same input.
    package mutating func take() -> PairBatch {
        var next = PairBatch()
        next.hasSeenValue = hasSeenValue
        swap(&next.origins, &origins)
        return exchange(&self, with: next)
    }

    package var count: Int { lasting.keys.count + expiring.keys.count }
    package var bytes: Int { lasting.bytes + expiring.bytes }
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
            if record.value != nil { hasSeenValue = true }
            if record.hasFlags, !record.isConsulLock { flagged += 1 }
            if record.isLeased {
                leftOut += 1
            } else if record.isConsulLock {
                consulLocks += 1
            } else if record.ttl == .zero {
                expired += 1
            } else if record.source == .consul, let other = try otherOrigin(of: record, object) {
                return
                    "it is in both \(other) and \(record.origin) of Consul's partitions and namespaces; import them "
                    + "into different clusters, or give the keys of one a prefix"
            } else if let lifetime = record.ttl {
                try Self.add(record, to: &expiring, object, limits)
                lifetimes.append(lifetime)
                replace(Array(expiring.keys[expiring.keys.count - 1]), by: lifetimes.count - 1)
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

    /// Records where Consul kept a key.
    ///
    /// - Returns: the origin of an earlier record with the same key, if that differs.
    private mutating func otherOrigin(of record: ImportRecord, _ text: Span<UInt8>) throws(HTTPFailure) -> String? {
        let key: String = try JSONReader().withText(of: record.key, in: text) { String(copying: $0) }
        let earlier: String? = origins.updateValue(record.origin, forKey: Array(key.utf8).hashValue)
        return earlier == record.origin ? nil : earlier
    }

    /// The last line for a key must win, even though expiring pairs are written after the others. A TTL of zero
    /// marks a pair that was replaced.
    private mutating func replace(_ key: [UInt8], by position: Int?) {
        if let earlier = positions[key] { lifetimes[earlier] = .zero }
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
        let hasZeroByte = line[0] == 0 || (line.count > 1 && line[1] == 0)
        if line[0] >= 0xFE || hasZeroByte {
            return "this is UTF-16, expected UTF-8: iconv -f UTF-16 -t UTF-8 converts it"
        }
        if line[0] == UInt8(ascii: "[") { return "a JSON array begins here, \(form)" }
        if line[0] != UInt8(ascii: "{") { return form }
        var last = line.count - 1
        while offsetOfText(in: line, from: last) == nil { last -= 1 }
        let firstReturn = line.firstOffset(of: UInt8(ascii: "\r")) ?? last
        for offset in min(firstReturn, last)..<last
        where line[offset] == UInt8(ascii: "\r") && line[offset - 1] == UInt8(ascii: "}") {
            return "a carriage return without a line feed separates the lines: tr '\\r' '\\n' converts them"
        }
        if line[last] == UInt8(ascii: ",") { return "the line ends with a comma, \(form): sed 's/,$//' removes it" }
        return offsetOfText(in: line, from: 1) == nil
            ? "a JSON object continues on the next line, \(form): jq -c . converts it" : nil
    }

    /// The requests that write the batch.
    package var requests: [Request] {
        var requests: [Request] = []
        if lasting.keys.count > 0 {
            requests.append(
                Request(path: "/kv/batch", body: batch, keys: lasting.keys, positions: Array(0..<lasting.keys.count)))
        }
        // A TTL of zero marks a pair that a later line has overridden.
        let current = lifetimes.indices.filter { lifetimes[$0] > .zero }
        for start in stride(from: 0, to: current.count, by: Self.maxOperations) {
            let part = current[start...].prefix(Self.maxOperations)
            requests.append(
                Request(path: "/kv/txn", body: transaction(part), keys: expiring.keys, positions: Array(part)))
        }
        return requests
    }

    private func transaction(_ positions: ArraySlice<Int>) -> ByteBuffer {
        var json = JSONWriter()
        json.beginObject()
        json.beginArray("then")
        for position in positions {
            json.beginObject()
            json.field("op", "put")
            json.field("key", base64: Array(expiring.keys[position]).span)
            json.field("value", base64: Array(expiring.values[position]).span)
            json.field("ttl", seconds: lifetimes[position])
            json.endObject()
        }
        json.endArray()
        json.endObject()
        return json.bytes
    }

    private var batch: ByteBuffer {
        // Each key and each value needs two quotes, a comma and up to two bytes of padding.
        let punctuationBytes = count * 10 + 32
        var json = JSONWriter(capacity: Base64.encodedCount(bytes) + punctuationBytes)
        json.beginObject()
        Self.write(lasting.keys, as: "keys", to: &json)
        Self.write(lasting.values, as: "values", to: &json)
        json.endObject()
        return json.bytes
    }

    /// The writer's generic methods would be slow, because they are not specialized outside its module.
    private static func write(_ strings: ByteStrings, as name: StaticString, to json: inout JSONWriter) {
        json.beginArray(name)
        for position in 0..<strings.count { json.element(base64: Array(strings[position]).span) }
        json.endArray()
    }
}
