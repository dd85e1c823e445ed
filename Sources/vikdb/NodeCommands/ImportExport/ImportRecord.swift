import VikGateway
import VikWire

/// One key of an import, as this program, Consul or etcd exports it. Its fields tell which.
struct ImportRecord {
    enum Source {
        case native
        /// The key is plain text, not Base64.
        case consul
        case etcd
    }

    private enum Field: String, JSONField {
        case key, value, version
        case expiresIn = "expires_in"
        case lease, created, writes, flags
        case createRevision = "create_revision"
        case modRevision = "mod_revision"
    }

    static let form = "expected {\"key\":\"<base64>\",\"value\":\"<base64>\"} in each line"

    let key: JSONReader.StringLiteral
    /// Nil for an empty value, which Consul and etcd leave out.
    private(set) var value: JSONReader.StringLiteral?
    private(set) var source = Source.native
    private(set) var ttl: ClusterDuration?
    private(set) var isLeased = false
    private(set) var hasFlags = false

    init(_ text: Span<UInt8>) throws(HTTPFailure) {
        var reader = JSONReader()
        var fields = FieldSet<Field>()
        var key = JSONReader.StringLiteral?.none
        try reader.beginObject(text)
        while let field = try reader.nextField(&fields, in: text) {
            switch field {
            case .key: key = try reader.readString(text)
            case .value: value = try reader.readString(text)
            case .expiresIn: ttl = try Self.readLifetime(&reader, text)
            case .lease: isLeased = try Self.readIsNonzero(&reader, text, or: LifetimeFields.noLease)
            case .flags:
                source = .consul
                hasFlags = try Self.readIsNonzero(&reader, text, or: .malformed("\"flags\" is not a number"))
            // The version and history are ignored, because writing a key gives it new ones.
            case .version, .created, .writes: _ = try reader.readScalar(text)
            case .createRevision, .modRevision:
                source = .etcd
                _ = try reader.readScalar(text)
            }
        }
        try reader.end(text)
        guard let key, value != nil || source != .native else {
            throw .malformed("\"\(key == nil ? "key" : "value")\" is missing, \(Self.form)")
        }
        guard !key.range.isEmpty else { throw .malformed("\"key\" is empty") }
        self.key = key
    }

    /// etcd's numbers may be negative, or in quotes.
    private static func readIsNonzero(
        _ reader: inout JSONReader, _ text: Span<UInt8>, or failure: HTTPFailure
    ) throws(HTTPFailure) -> Bool {
        let isQuoted = reader.peek(text) == UInt8(ascii: "\"")
        let digits = isQuoted ? try reader.readText(text) : String(copying: text.extracting(reader.readDigits(text)))
        guard let number = Double(digits), number.isFinite else { throw failure }
        return number != 0
    }

    /// Rounded up to whole seconds.
    private static func readLifetime(_ reader: inout JSONReader, _ line: Span<UInt8>) throws(HTTPFailure)
        -> ClusterDuration
    {
        let limit = WireLimits.lifetimes.upperBound
        guard let time = Seconds.duration(line.extracting(reader.readDigits(line))), time <= limit else {
            throw .malformed("\"expires_in\" is not null or a number of seconds up to \(limit.seconds)")
        }
        return .seconds(max(1, time.secondsRoundedUp))
    }
}
