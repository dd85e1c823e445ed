import NIOCore
import VikNetwork
import VikWire

/// Parses the requests under `/auth`. Errors quote no names, which may be whole tokens given by mistake.
enum TokenBody {
    private enum Field: String, JSONField { case allow, name, secret, ttl }
    private enum ModeField: String, JSONField { case mode }

    private static let rightsShape =
        #""allow": ["read:PREFIX", "write:PREFIX", "history:PREFIX", "metrics", "backup", "admin"]"#

    static func name(_ text: Span<UInt8>) throws(HTTPFailure) -> String {
        let name = String(copying: text)
        // A name is stored in the log, so a secret must not be mistaken for one. Generated secrets have 64 hexadecimal
        // digits, and far more than 8 different ones.
        let looksLikeSecret = name.utf8.count == 64 && name.allSatisfy(\.isHexDigit) && Set(name).count > 8
        guard Token.isValid(name: name.utf8), !looksLikeSecret else {
            throw .malformed(
                "the token's name is not valid, expected 1 to \(Token.maxNameBytes) letters, digits, \"-\" or \"_\", without its secret"
            )
        }
        return name
    }

    /// - Parameter hasName: whether the body names the token, and may give its secret and its time to live. If not, the
    ///   name returned is empty.
    /// - Returns: among others the time to live, which is 0 for ever.
    static func token(
        _ body: ByteBuffer, hasName: Bool
    ) throws(HTTPFailure) -> (name: String, rights: Rights, secret: TokenSecret?, seconds: UInt32) {
        let bytes = body.readableBytesUInt8Span
        let shape = hasName ? #"{"name": "…", \#(rightsShape)}"# : "{\(rightsShape)}"
        try RequestBody.rejectEmpty(bytes, expected: shape)
        var reader = JSONReader()
        var fields = FieldSet<Field>(allowing: hasName ? Field.allCases : [.allow])
        var name = ""
        var rights = [Right]()
        var secret: String?
        var seconds: UInt32 = 0
        try reader.beginObject(bytes)
        while let field = try reader.nextField(&fields, in: bytes) {
            switch field {
            case .secret:
                secret = try reader.withText(of: try reader.readString(bytes), in: bytes) { String(copying: $0) }
            case .ttl: seconds = UInt32(try LifetimeFields.readSeconds(&reader, bytes).secondsRoundedUp)
            case .name:
                let text = try reader.readString(bytes)
                name = try reader.withText(of: text, in: bytes) { text throws(HTTPFailure) in try Self.name(text) }
            case .allow:
                try reader.beginArray(bytes)
                while try reader.nextElement(after: rights.count, in: bytes) {
                    let text = try reader.readString(bytes)
                    rights.append(
                        try reader.withText(of: text, in: bytes) { text throws(HTTPFailure) in
                            try right(text, at: rights.count)
                        })
                }
            }
        }
        try reader.end(bytes)
        try fields.require(hasName ? [.allow, .name] : [.allow], shape: shape)
        let all = Rights(rights)
        guard all.isWithinLimits else {
            throw HTTPFailure(
                .tooLarge,
                "a token may have \(Rights.maxPrefixes) prefixes with \(Rights.maxPrefixBytes) bytes in total (fixed); use shorter prefixes that cover more keys"
            )
        }
        guard let secret else { return (name, all, nil, seconds) }
        return (name, all, try Self.secret(secret, of: name), seconds)
    }

    /// - Parameter text: the secret, or the whole token.
    private static func secret(_ text: String, of name: String) throws(HTTPFailure) -> TokenSecret {
        let prefix = name + "."
        let prefixBytes = text.hasPrefix(prefix) ? prefix.utf8.count : 0
        let secret = Array(text.utf8.dropFirst(prefixBytes))
        if let weakness = SecretStrength.weakness(of: secret) {
            throw .malformed("the secret is not accepted, because \(weakness); vikdb secret prints a random one")
        }
        return TokenSecret(text: secret)
    }

    private static func right(_ text: Span<UInt8>, at position: Int) throws(HTTPFailure) -> Right {
        if text.isEqual(to: "admin") { return .admin }
        if text.isEqual(to: "metrics") { return .metrics }
        if text.isEqual(to: "backup") { return .backup }
        let label = "right \(position + 1) of \"allow\""
        guard text.hasPrefix("read:") || text.hasPrefix("write:") || text.hasPrefix("history:"),
            let colon = text.firstOffset(of: UInt8(ascii: ":"))
        else {
            throw .malformed(
                "\(label) is unknown, expected read:PREFIX, write:PREFIX, history:PREFIX, metrics, backup or admin; "
                    + "an empty prefix means all keys"
            )
        }
        guard text[text.count - 1] != UInt8(ascii: "*") else {
            throw .malformed("\(label) ends in \"*\", but a prefix needs no wildcard; leave it out, or write %2A")
        }
        guard let prefix = PercentDecoding.decode(text.extracting(colon + 1..<text.count)) else {
            throw .malformed("\(label) has a \"%\" that is not followed by two hexadecimal digits; write %25")
        }
        if text.hasPrefix("read:") { return .read(prefix) }
        return text.hasPrefix("write:") ? .write(prefix) : .history(prefix)
    }

    static func mode(_ body: ByteBuffer) throws(HTTPFailure) -> TokenMode {
        let bytes = body.readableBytesUInt8Span
        try RequestBody.rejectEmpty(bytes, expected: #"{"mode": "observe"}"#)
        var reader = JSONReader()
        var fields = FieldSet<ModeField>()
        var mode = TokenMode?.none
        try reader.beginObject(bytes)
        while try reader.nextField(&fields, in: bytes) != nil {
            mode = TokenMode(name: try reader.readText(bytes))
        }
        try reader.end(bytes)
        guard let mode else { throw .malformed(#""mode" is missing or unknown, expected off, observe or enforce"#) }
        return mode
    }
}
