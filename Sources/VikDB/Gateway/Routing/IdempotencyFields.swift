import VikWire

/// The `Idempotency-Key` and `Idempotency-Since` headers of a write.
struct IdempotencyFields: Equatable {
    private(set) var key: [UInt8]?
    private var since: LogIndex = 0
    /// Why one of the headers is invalid. Only the message is stored, because this property takes space in every
    /// request.
    private var malformation: String?

    /// Whether the request has no such header, which is the common case.
    var isEmpty: Bool { key == nil && malformation == nil }

    /// The quotes required by the draft standard are not part of the key, because many clients omit them.
    mutating func noteKey(_ field: Span<UInt8>) {
        let quote = UInt8(ascii: "\"")
        let isQuoted = field.count >= 2 && field[0] == quote && field[field.count - 1] == quote
        let bytes = field.extracting(isQuoted ? 1..<field.count - 1 : 0..<field.count)
        guard 1...IdempotencyKey.maxBytes ~= bytes.count else {
            malformation =
                "header \"Idempotency-Key\" has \(bytes.count) characters, expected 1 to \(IdempotencyKey.maxBytes)"
            return
        }
        let new: [UInt8] = bytes.withUnsafeBufferPointer(Array.init)
        guard new.allSatisfy({ 0x20...0x7E ~= $0 }) else {
            malformation = "header \"Idempotency-Key\" has characters other than printable ASCII"
            return
        }
        if let key, key != new { malformation = "header \"Idempotency-Key\" is given twice, expected once" }
        key = new
    }

    mutating func noteSince(_ field: Span<UInt8>) {
        // An entity tag is a version in quotes.
        let digits = String(copying: field).filter { $0 != "\"" }
        guard let version = LogIndex(digits), version <= WireLimits.maxIndex else {
            malformation = "header \"Idempotency-Since\" is not a version, expected a number such as 123"
            return
        }
        since = version
    }

    /// - Throws: a 400 if a field is malformed.
    func parsed(_ limits: GatewayLimits) throws(HTTPFailure) -> Write.Key? {
        if let malformation { throw .malformed(malformation) }
        return key.map { Write.Key($0, since: since, limits.idempotencyMemory) }
    }
}
