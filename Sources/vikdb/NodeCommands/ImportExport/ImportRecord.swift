import FoundationEssentials
import VikClientCommands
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
        case lease, created, writes, flags, namespace, partition
        case createRevision = "create_revision"
        case modRevision = "mod_revision"
    }

    static let form = "expected {\"key\":\"<base64>\",\"value\":\"<base64>\"} in each line"

    /// The flags with which Consul's clients mark the keys of locks and semaphores. They are compared as floating-point
    /// numbers, because tools such as jq round them.
    private static let lockFlags: [Double] = [
        Double(0x2ddc_cbc0_58a5_0c18 as UInt64), Double(0xe0f6_9a2b_aa41_4de0 as UInt64),
    ]

    let key: JSONReader.StringLiteral
    /// Nil for an empty value, which etcd leaves out.
    private(set) var value: JSONReader.StringLiteral?
    private(set) var source = Source.native
    /// Zero if the key has expired.
    private(set) var ttl: ClusterDuration?
    private(set) var isLeased = false
    private var flags: Double = 0
    private var namespace: String = ""
    private var partition: String = ""

    var hasFlags: Bool { flags != 0 }
    var isConsulLock: Bool { Self.lockFlags.contains(flags) }
    /// Where Consul kept the key. Equal keys of different origins are unrelated.
    var origin: String { [partition, namespace].map { $0.isEmpty ? "default" : $0 }.joined(separator: "/") }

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
            case .lease: isLeased = try Self.readNumber(&reader, text, or: LifetimeFields.noLease) != 0
            case .flags:
                source = .consul
                flags = try Self.readNumber(&reader, text, or: .malformed("\"flags\" is not a number"))
            case .namespace: namespace = try reader.readText(text)
            case .partition: partition = try reader.readText(text)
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
        guard source == .consul || (namespace.isEmpty && partition.isEmpty) else {
            throw .malformed("\"namespace\" and \"partition\" are for Consul's exports, but \"flags\" is missing")
        }
        self.key = key
    }

    /// The key of a record that may be invalid or cut off, for an error message; nil if it shows none.
    static func name(in record: some Collection<UInt8>) -> String? {
        let label = Array(#""key""#.utf8)
        let maxQuotedBytes: Int = 1_000
        guard let start = record.firstRange(of: label)?.upperBound,
            let literal = String(decoding: record[start...].prefix(maxQuotedBytes), as: UTF8.self)
                .prefixMatch(of: /\s*:\s*"((?:[^"\\]|\\.)+)/)?.1
        else { return nil }
        let isPlainText: Bool = record.firstRange(of: Array(#""flags""#.utf8)) != nil
        let bytes: [UInt8]? = isPlainText ? nil : try? Base64.decode(Array(literal.utf8).span, .either)
        return KeyEncoding.text.text(of: Data(bytes ?? Array(literal.utf8)))
    }

    /// etcd's numbers may be negative, or in quotes.
    private static func readNumber(
        _ reader: inout JSONReader, _ text: Span<UInt8>, or failure: HTTPFailure
    ) throws(HTTPFailure) -> Double {
        let isQuoted = reader.peek(text) == UInt8(ascii: "\"")
        let digits = isQuoted ? try reader.readText(text) : String(copying: text.extracting(reader.readDigits(text)))
        guard let number = Double(digits), number.isFinite else { throw failure }
        return number
    }

    /// Rounded up to whole seconds.
    private static func readLifetime(_ reader: inout JSONReader, _ line: Span<UInt8>) throws(HTTPFailure)
        -> ClusterDuration
    {
        let limit = WireLimits.lifetimes.upperBound
        guard let time = Seconds.duration(line.extracting(reader.readDigits(line))), time <= limit else {
            throw .malformed("\"expires_in\" is not null or a number of seconds up to \(limit.seconds)")
        }
        return .seconds(time.secondsRoundedUp)
    }
}
