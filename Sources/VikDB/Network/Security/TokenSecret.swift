import VikWire

/// The part of a token after its name. Neither its description nor its mirror reveals any of it.
package struct TokenSecret: Sendable {
    private let text: [UInt8]

    package init(text: some Sequence<UInt8>) {
        self.text = Array(text)
    }

    package init(random bytes: [UInt8]) {
        self.init(text: Hex.encode(bytes).utf8)
    }

    /// What etcd's clients get in exchange for the secret. They log it, so it does not reveal the secret, and it cannot
    /// be computed from the stored hashes.
    package var session: TokenSecret {
        TokenSecret(text: ("v3-" + Hex.encode(Self.digest(of: "vikdb etcd session ".utf8 + text))).utf8)
    }

    package var digest: [UInt8] { Self.digest(of: text) }
    package var hashes: SecretHashes { SecretHashes(secret: digest, session: session.digest) }

    /// The whole token, as clients send it.
    package func revealed(for name: String) -> String { name + "." + String(decoding: text, as: UTF8.self) }

    private static func digest(of bytes: [UInt8]) -> [UInt8] { bytes.withUnsafeBytes { SHA256.digest(of: $0) } }
}

extension TokenSecret: CustomStringConvertible, CustomReflectable {
    package var description: String { "a token's secret" }
    package var customMirror: Mirror { Mirror(self, children: []) }
}
