import NIOCore
import VikWire

/// Checks the body of a request that takes none. A bound or condition there would be ignored, and a delete would then
/// remove more than was meant. Any other body is discarded, because released programs may send one.
struct UnusedBody {
    /// The parameters of all routes, and what other stores call them, without capitals, dashes and underscores.
    private static let parameters: Set<String> = [
        "after", "all", "allowfulldisk", "at", "backup", "backupdue", "backuptime", "by", "cluster", "consistency",
        "countonly", "deleted", "dryrun", "encoding", "end", "forward", "from", "increment", "initial", "keepttl",
        "key", "keysonly", "lastused", "lease", "limit", "lost", "minindex", "oldest", "order", "pin", "prefix",
        "progress", "recurse", "recursive", "revision", "separator", "since", "size", "snapshot", "start", "through",
        "to", "ttl", "until", "wait",
    ]
    private static let conditions: Set<String> = [
        "cas", "exists", "if", "ifabsent", "ifexists", "ifnonematch", "ifvalue", "modrevision", "previndex",
        "prevvalue",
        "target", "version",
    ]
    private static let idempotencyKey: String = "idempotencykey"
    private static let synonyms: [String: String] = [
        "startkey": "start", "endkey": "end", "rangeend": "end", "keys": "key", "prefixes": "prefix",
        "ifversion": "version", "ifmatch": "version", "etag": "version", "expectedversion": "version",
        "prevversion": "version",
    ]
    /// Their values are text in a query and Base64 in JSON.
    private static let keyNames: Set<String> = ["start", "end", "prefix", "key", "separator"]
    private static let maxNameBytes: Int = 32
    /// These limit the time that one body takes from its loop. The fields after the largest value are still seen.
    private static let maxCheckedBytes: Int = 2 * WireLimits.maxValueBytes
    private static let maxValues: Int = 10_000

    /// What the target and the headers say, in each spelling.
    private var carried: [String: Set<[UInt8]>] = [:]

    init(of endpoint: Endpoint, _ context: RequestContext) throws(HTTPFailure) {
        let target = Array(context.origin.target.utf8)
        let path = target.prefix { $0 != UInt8(ascii: "?") }
        var query: [String: Set<[UInt8]>] = [:]
        try BodyFields.forEach(inForm: target.dropFirst(path.count + 1)) { name, value in
            let name = Self.canonical(name)
            query[name, default: []].insert(Self.canonical(value, of: name))
        }
        carried = query
        if query["encoding"] != nil {
            for name in Self.keyNames { carried[name]?.formUnion(query[name, default: []].compactMap(Self.decoded)) }
        }
        addResource(named: Array(path.dropFirst(endpoint.path.prefix { $0 != ":" }.count)), of: endpoint)
        addHeaders(of: context)
    }

    private mutating func addResource(named encoded: [UInt8], of endpoint: Endpoint) {
        let name = PercentDecoding.decode(encoded.span) ?? encoded
        switch endpoint.path {
        case "/kv/:key": carried["key"] = [name, Self.decoded(name) ?? name]
        case "/raw/:key": carried["key"] = [name]
        case "/lease/:id": carried["lease"] = [name]
        default: break
        }
    }

    private mutating func addHeaders(of context: RequestContext) {
        if case .versions(let versions) = context.preconditions.match {
            carried["version"] = Set(versions.flatMap { [Array("\($0)".utf8), Array("\"\($0)\"".utf8)] })
        }
        if let key = context.idempotency.key { carried[Self.idempotencyKey] = [key] }
    }

    /// - Throws: a 400 if the body says something that the target and the headers do not.
    func check(_ body: ByteBuffer) throws(HTTPFailure) {
        var count = 0
        let start = Array(body.readableBytesView.prefix(Self.maxCheckedBytes))
        try BodyFields.forEach(in: start) { written, value throws(HTTPFailure) in
            count += 1
            guard count <= Self.maxValues else { throw .malformed("this request takes no body, expected an empty one") }
            let name = Self.canonical(written)
            guard let advice = Self.advice(on: name), !isCarried(name, Self.canonical(value, of: name)) else { return }
            let field = String(decoding: written, as: UTF8.self)
            throw .malformed("this request takes no body, so \"\(field)\" would be ignored there; \(advice)")
        }
    }

    private func isCarried(_ name: String, _ value: [UInt8]) -> Bool {
        guard let values = carried[name] else { return Self.isDefault(value, of: name) }
        if values.contains(value) { return true }
        guard Self.keyNames.contains(name), let key = Self.decoded(value) else { return false }
        return values.contains(key)
    }

    /// Whether the value means the same as leaving the parameter out.
    private static func isDefault(_ value: [UInt8], of name: String) -> Bool {
        guard parameters.contains(name), name != RequestTarget.forward else { return false }
        if name == "order" { return value.elementsEqual("asc".utf8) }
        return keyNames.contains(name) ? value.isEmpty : value.elementsEqual("false".utf8)
    }

    /// Where a field belongs; nil if it is no bound, condition or option.
    private static func advice(on name: String) -> String? {
        if name == "key" { return "a key belongs in the URL, and several to read or delete in POST /kv/txn" }
        if name == "countonly" || name == "dryrun" { return "to count keys, use GET /kv/range?count_only=true" }
        if keyNames.contains(name) {
            return "put it in the URL, as ?\(name)=TEXT or ?\(name)=BASE64&encoding=base64 (curl -G moves a form there)"
        }
        if parameters.contains(name) { return "parameters belong in the URL, after \"?\" (curl -G moves a form there)" }
        if conditions.contains(name) {
            return "a condition belongs in the header If-Match: \"VERSION\" for one key, or else in POST /kv/txn"
        }
        return name == idempotencyKey ? "it belongs in the header Idempotency-Key" : nil
    }

    private static func canonical(_ name: ArraySlice<UInt8>) -> String {
        guard name.count <= maxNameBytes, name.allSatisfy({ $0 < 0x80 }) else { return "" }
        let letters = String(decoding: name, as: UTF8.self).lowercased().filter { !"_- []".contains($0) }
        return synonyms[letters] ?? letters
    }

    private static func canonical(_ value: ArraySlice<UInt8>, of name: String) -> [UInt8] {
        let bytes = Array(value)
        guard !keyNames.contains(name), let flag = QueryParameters.boolean(bytes.span) else { return bytes }
        return Array("\(flag)".utf8)
    }

    private static func decoded(_ text: [UInt8]) -> [UInt8]? { try? Base64.decode(text.span, .either) }
}

/// Holds back an error about the target until the body was checked. What the target lacks may be in the body, and the
/// advice for a range without bounds would then delete every key.
struct DeferredRejection: RequestHandler {
    let failure: HTTPFailure

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        if body.readableBytes == 0 || body == ByteBuffer(staticString: "{}") { throw failure }
        throw .malformed(
            "this request takes no body, and its URL is incomplete or invalid; move the bounds and parameters there")
    }
}
