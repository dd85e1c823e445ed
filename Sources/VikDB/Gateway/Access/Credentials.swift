import VikNetwork
import VikWire

/// The name and secret in an `Authorization` header.
struct Credentials {
    /// Far more than any token takes.
    private static let maxBytes = 512

    let name: String
    let secret: TokenSecret
    /// The header has no scheme. See ``Dialect/acceptsSessions``.
    private(set) var isBare = false

    /// Returns nil if no token can have this name.
    init?(name: some Collection<UInt8>, secret: some Collection<UInt8>) {
        guard Token.isValid(name: name), 1...Self.maxBytes ~= secret.count else { return nil }
        self.name = String(decoding: name, as: UTF8.self)
        self.secret = TokenSecret(text: secret)
    }

    /// Returns nil if the header is malformed.
    init?(header: String) {
        guard header.utf8.count <= Self.maxBytes else { return nil }
        let words = Array(header.utf8).split { $0 == UInt8(ascii: " ") || $0 == UInt8(ascii: "\t") }.map(Array.init)
        guard let scheme = words.first, let value = words.last, words.count <= 2 else { return nil }
        if words.count == 1 || scheme.span.isEqualIgnoringCase("bearer") {
            self.init(value, separatedBy: ".")
        } else if scheme.span.isEqualIgnoringCase("basic"), let pair = try? Base64.decode(value.span, .either) {
            self.init(pair, separatedBy: ":")
        } else {
            return nil
        }
        isBare = words.count == 1
    }

    private init?(_ text: [UInt8], separatedBy separator: Unicode.Scalar) {
        let name = text.prefix { $0 != UInt8(ascii: separator) }
        self.init(name: name, secret: text.dropFirst(name.count + 1))
    }
}
