import VikWire

/// Collects the parameters of a query that are keys. They are text, or Base64 if the query says so anywhere.
struct KeyParameters {
    private var values: [String: [UInt8]] = [:]
    private var isBase64 = false
    /// The last parameter with a bare `+`, which may stand for a space or for itself.
    private var ambiguous: String?

    mutating func add(_ parameter: QueryParameters.Parameter) {
        values[parameter.name] = parameter.value
        if parameter.hasBarePlus { ambiguous = parameter.name }
    }

    mutating func setEncoding(_ parameter: QueryParameters.Parameter) throws(HTTPFailure) {
        guard parameter.value.span.isEqual(to: "base64") else {
            throw .malformed("parameter \"encoding\" is unknown, expected \"base64\"")
        }
        isBase64 = true
    }

    /// The keys by name.
    ///
    /// - Throws: a 400 for one that is malformed or ambiguous, a 413 for one that is too long.
    func decoded() throws(HTTPFailure) -> [String: [UInt8]] {
        if !isBase64, let ambiguous {
            throw .malformed(
                "parameter \"\(ambiguous)\" has a bare \"+\", which some clients write for a space, expected %2B for a "
                    + "plus or %20 for a space (or encoding=base64)")
        }
        var keys: [String: [UInt8]] = [:]
        for (name, value) in values.sorted(by: { $0.key < $1.key }) {
            keys[name] = try Self.key(from: value, named: name, isBase64: isBase64)
        }
        return keys
    }

    /// The key in the value of one parameter.
    ///
    /// - Throws: a 400 if it should be Base64 and is not, a 413 if it is too long.
    static func key(from value: [UInt8], named name: String, isBase64: Bool) throws(HTTPFailure) -> [UInt8] {
        var key = value
        if isBase64 {
            key = try ClientBase64.decode(value.span) { reason in
                .malformed("parameter \"\(name)\" is not Base64, as encoding=base64 says: \(reason)")
            }
        }
        guard key.count <= GatewayLimits.readKey.value else {
            throw .tooLarge("parameter \"\(name)\" is \(key.count) bytes", GatewayLimits.readKey)
        }
        return key
    }
}
