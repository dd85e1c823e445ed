import FoundationEssentials
import VikClient
import VikWire

/// One key of an import, as this program, Consul or etcd exports it. Its fields tell which.
package struct ImportRecord: Equatable {
    private typealias Parser = JSONParser<MalformedKeys>

    private enum Field: String {
        case key, value, version, lease, created, writes, flags, namespace, partition, session
        case expiresIn = "expires_in"
        case createRevision = "create_revision"
        case modRevision = "mod_revision"
    }

    static let form: String = #"expected {"key":"<base64>","value":"<base64>"} in each line"#

    /// The flags with which Consul's clients mark the keys of locks and semaphores. They are compared as floating-point
    /// numbers, because tools such as jq round them.
    private static let lockFlags: [Double] = [
        Double(0x2ddc_cbc0_58a5_0c18 as UInt64), Double(0xe0f6_9a2b_aa41_4de0 as UInt64),
    ]

    package private(set) var key: VikBytes = ""
    package private(set) var value: VikBytes = ""
    /// False if the value may be missing rather than empty, since etcd leaves out both.
    private(set) var showsValue: Bool = true
    /// In whole seconds; zero if the key has expired.
    package private(set) var ttl: Duration?
    /// Whether it was attached to another cluster's lease or session, and so would never expire here.
    package private(set) var isLeased: Bool = false
    /// Where Consul kept the key; nil for other stores. Equal keys of different origins are unrelated.
    private(set) var origin: String?
    private var flags: Double = 0

    package var isConsulLock: Bool { Self.lockFlags.contains(flags) }
    /// Keys here have no flags.
    package var losesFlags: Bool { flags != 0 && !isConsulLock }

    package init(key: VikBytes, value: VikBytes) {
        self.key = key
        self.value = value
    }

    /// - Parameter isInArray: whether it is an element of a top-level array. Like Consul, this then ignores the case of
    ///   names and any unknown field, and needs nothing but a key.
    package init(_ text: Span<UInt8>, isInArray: Bool, isFirst: Bool) throws(MalformedKeys) {
        var parser = Parser()
        var strings: [Field: Parser.StringLiteral] = [:]
        var seen: [Field] = []
        try parser.beginObject(text)
        var isAtEnd: Bool = parser.peek(text) == UInt8(ascii: "}")
        while !isAtEnd {
            let name: String = try parser.readText(text)
            try parser.expect(UInt8(ascii: ":"), in: text)
            if let field = Field(rawValue: isInArray ? name.lowercased() : name) {
                guard isInArray || !seen.contains(field) else { throw .malformed("\"\(name)\" appears twice") }
                if !parser.skipNull(text) {
                    seen.append(field)
                    strings[field] = try read(field, &parser, text)
                }
            } else {
                guard isInArray else { throw .malformed("unknown field \"\(name.prefix(50))\", \(Self.form)") }
                try parser.skipValue(text)
            }
            isAtEnd = try parser.endsList(UInt8(ascii: "}"), in: text)
        }
        func bytes(of field: Field) throws(MalformedKeys) -> [UInt8]? {
            guard let literal = strings[field] else { return nil }
            return try parser.unescaped(literal, text)
        }
        let isEtcd: Bool = seen.contains(.createRevision) || seen.contains(.modRevision)
        let isConsul: Bool = seen.contains(.flags) || (isInArray && !isEtcd)
        guard let literal = strings[.key] else { throw .malformed("\"key\" is missing, \(Self.form)") }
        if isConsul {
            let name: [UInt8] = try parser.unescaped(literal, text)
            if !seen.contains(.flags) { try Self.requirePlainText(name, seen, isFirst: isFirst) }
            key = VikBytes(name)
            let places: [[UInt8]] = [try bytes(of: .partition) ?? [], try bytes(of: .namespace) ?? []]
            origin = places.map { $0.isEmpty ? "default" : String(decoding: $0, as: UTF8.self) }.joined(separator: "/")
        } else {
            key = try Self.base64(literal, of: .key, text)
        }
        if let literal = strings[.value] {
            value = try Self.base64(literal, of: .value, text)
        } else if !isConsul {
            guard isEtcd else { throw .malformed("\"value\" is missing, \(Self.form)") }
            showsValue = false
        }
        if strings[.session]?.range.isEmpty == false { isLeased = true }
        try checkSizes()
    }

    /// - Returns: the field's string, if it is one.
    private mutating func read(_ field: Field, _ parser: inout Parser, _ text: Span<UInt8>) throws(MalformedKeys)
        -> Parser.StringLiteral?
    {
        switch field {
        case .key, .value, .namespace, .partition, .session: return try parser.readString(text)
        case .lease: isLeased = try Self.readNumber(of: field, &parser, text) != 0
        case .flags: flags = try Self.readNumber(of: field, &parser, text)
        case .expiresIn:
            let limit: UInt64 = WireLimits.lifetimes.upperBound.seconds
            guard let seconds = Double(String(copying: text.extracting(parser.readDigits(text)))),
                (0...Double(limit)).contains(seconds)
            else { throw .malformed("\"expires_in\" is not null or a number of seconds up to \(limit)") }
            ttl = .seconds(Int(seconds.rounded(.up)))
        // Writing a key gives it a new version and history.
        case .version, .created, .writes, .createRevision, .modRevision: _ = try parser.readScalar(text)
        }
        return nil
    }

    /// Consul would store the keys of our own export under their Base64.
    private static func requirePlainText(_ key: [UInt8], _ fields: [Field], isFirst: Bool) throws(MalformedKeys) {
        guard key.count.isMultiple(of: 4), let decoded = try? Base64.decode(key.span, .standard) else { return }
        let isOwn: Bool =
            key.last == UInt8(ascii: "=") || [.version, .expiresIn, .lease].contains(where: fields.contains)
        // A few plain keys decode to text by chance, and a long array would have one of them.
        guard isOwn || (isFirst && !key.isEmpty && decoded.vikBytes.printableText != nil) else { return }
        throw .malformed(
            "an array is read as Consul's, with keys in plain text, but this key looks like Base64: if it is, convert "
                + "the input with jq -c '.[]', and otherwise with jq '.[].flags = 0'")
    }

    private static func base64(_ literal: Parser.StringLiteral, of field: Field, _ text: Span<UInt8>)
        throws(MalformedKeys) -> VikBytes
    {
        try Parser().withText(of: literal, in: text) { digits throws(MalformedKeys) in
            do throws(Base64.Failure) {
                return VikBytes(try Base64.decode(digits, .standard))
            } catch {
                throw .malformed("\"\(field)\" is not standard Base64: \(error.sentence)")
            }
        }
    }

    private func checkSizes() throws(MalformedKeys) {
        guard !key.data.isEmpty else { throw .malformed("\"key\" is empty") }
        guard key.data.count <= WireLimits.maxKeyBytes else { throw .malformed("\"key\" exceeds 4 KiB") }
        guard value.data.count <= WireLimits.maxValueBytes else { throw .malformed("\"value\" exceeds 1 MiB") }
    }

    /// etcd's numbers may be negative, or in quotes.
    private static func readNumber(of field: Field, _ parser: inout Parser, _ text: Span<UInt8>) throws(MalformedKeys)
        -> Double
    {
        let isQuoted: Bool = parser.peek(text) == UInt8(ascii: "\"")
        let digits = isQuoted ? try parser.readText(text) : String(copying: text.extracting(parser.readDigits(text)))
        guard let number = Double(digits), number.isFinite else { throw .malformed("\"\(field)\" is not a number") }
        return number
    }

    /// The key of a record that may be invalid or cut off, for an error message; nil if it shows none.
    static func name(in record: some Collection<UInt8>, isInArray: Bool = false) -> String? {
        let maxQuotedBytes: Int = 1_000
        guard let start = (record.firstRange(of: #""key""#.utf8) ?? record.firstRange(of: #""Key""#.utf8))?.upperBound,
            let literal = String(decoding: record[start...].prefix(maxQuotedBytes), as: UTF8.self)
                .prefixMatch(of: /\s*:\s*"((?:[^"\\]|\\.)+)/)?.1
        else { return nil }
        let isPlainText: Bool = isInArray || record.firstRange(of: #""flags""#.utf8) != nil
        let bytes: [UInt8]? = isPlainText ? nil : try? Base64.decode(Array(literal.utf8).span, .either)
        return KeyEncoding.text.text(of: Data(bytes ?? Array(literal.utf8)))
    }
}
