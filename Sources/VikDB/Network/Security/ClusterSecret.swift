import CVikOpenSSL
import FoundationEssentials
import VikPlatform
import VikWire

/// A secret shared by the nodes of a cluster (`proto-spec.md`, Authentication). Neither its description nor its mirror
/// reveals any of it.
package struct ClusterSecret: Sendable {
    /// The side that makes a proof. The labels differ so that one side's proof cannot be reflected as the other's.
    package enum Prover: String, Sendable {
        case dialler = "vikdb dialler"
        case acceptor = "vikdb acceptor"
    }

    private let key: [UInt8]

    package init(key: [UInt8]) {
        self.key = key
    }

    /// A proof of knowledge of the secret, bound to the connection whose sides have these certificates.
    package func proof(
        of prover: Prover, dialler: CertificateFingerprint, acceptor: CertificateFingerprint
    ) -> [UInt8] {
        Self.code(Array("\(prover.rawValue) 2".utf8) + dialler.bytes + acceptor.bytes, key: key)
    }

    package func accepts(
        _ proof: [UInt8], of prover: Prover, dialler: CertificateFingerprint, acceptor: CertificateFingerprint
    ) -> Bool {
        Self.areSame(proof, self.proof(of: prover, dialler: dialler, acceptor: acceptor))
    }

    /// Lets operators compare secrets across nodes. It does not help an attacker find the secret, which has at least 16
    /// random bytes.
    package var fingerprint: String {
        Hex.encode(Self.code(Array("vikdb fingerprint".utf8), key: key).prefix(4))
    }

    package func isSame(as other: ClusterSecret) -> Bool { Self.areSame(key, other.key) }

    /// HMAC-SHA256 (RFC 2104).
    private static func code(_ message: [UInt8], key: [UInt8]) -> [UInt8] {
        var code = [UInt8](repeating: 0, count: AuthenticationProof.proofBytes)
        let made = HMAC(EVP_sha256(), key, Int32(key.count), message, message.count, &code, nil)
        precondition(made != nil, "OpenSSL computes an HMAC of what is in memory")
        return code
    }

    /// Compares in constant time.
    private static func areSame(_ one: [UInt8], _ other: [UInt8]) -> Bool {
        one.count == other.count && CRYPTO_memcmp(one, other, one.count) == 0
    }
}

extension ClusterSecret: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
    package var description: String { "a cluster's secret" }
    package var debugDescription: String { description }
    package var customMirror: Mirror { Mirror(self, children: []) }
}

/// The secret file format: one secret per line, in hex or Base64.
extension ClusterSecret {
    package static let maxFileBytes = 16 << 10
    fileprivate static let maxCount = 8
    fileprivate static let minBytes = 16
    /// Sixteen random bytes have fewer distinct values only once in 10^10 times; a repeated `changeme` always does.
    private static let minDifferentBytes = 9

    /// Parses a file containing at least one secret. Blank lines are ignored.
    package static func parse(_ file: [UInt8]) throws(SecretError) -> [ClusterSecret] {
        var secrets: [ClusterSecret] = []
        var known: Set<[UInt8]> = []
        let lines = file.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        for (number, line) in zip(1..., lines) {
            let words = line.split { " \t\r".utf8.contains($0) }
            guard let word = words.first else { continue }
            guard words.count == 1, let bytes = decoded(word), bytes.count >= minBytes else {
                throw .unreadable(line: number)
            }
            guard Set(bytes).count >= minDifferentBytes else { throw .guessable(line: number) }
            guard known.insert(bytes).inserted else { throw .repeated(line: number) }
            guard secrets.count < maxCount else { throw .tooMany }
            secrets.append(ClusterSecret(key: bytes))
        }
        guard !secrets.isEmpty else { throw .missing }
        return secrets
    }

    /// A line for a new file.
    package static func randomLine() -> String {
        // Cryptographically secure on every platform.
        var generator = SystemRandomNumberGenerator()
        let bytes: [UInt8] = (0..<32).map { _ in generator.next() }
        return Data(bytes).base64EncodedString()
    }

    /// Text that is valid as both hex and Base64 is read as hex.
    private static func decoded(_ text: ArraySlice<UInt8>) -> [UInt8]? {
        text.allSatisfy { Hex.value(of: $0) != nil } ? Hex.decode(text) : decoded(base64: text)
    }

    /// Accepts the standard or the URL-safe alphabet, with or without padding. Unlike ``Base64``, it ignores stray bits
    /// at the end, which secrets in use may have.
    private static func decoded(base64 text: ArraySlice<UInt8>) -> [UInt8]? {
        var digits: String = String(decoding: text, as: UTF8.self).replacing("-", with: "+").replacing("_", with: "/")
        for _ in 0..<2 where digits.hasSuffix("=") { digits.removeLast() }
        guard digits.count % 4 != 1, !digits.contains("=") else { return nil }
        return Data(base64Encoded: digits + String(repeating: "=", count: -digits.count & 3)).map(Array.init)
    }
}

/// Why a secret file is invalid. The description never quotes its contents.
package enum SecretError: Error, Equatable, CustomStringConvertible {
    case missing
    case unreadable(line: Int)
    case guessable(line: Int)
    case repeated(line: Int)
    case tooMany

    package var description: String {
        switch self {
        case .missing: "it holds no secret; vikdb secret prints one"
        case .unreadable(let line):
            "line \(line) is neither hex nor Base64 of at least \(ClusterSecret.minBytes) bytes; vikdb secret prints a "
                + "good one"
        case .guessable(let line): "line \(line) is not random; vikdb secret prints a good one"
        case .repeated(let line): "line \(line) repeats a secret; remove it"
        case .tooMany: "it holds more than \(ClusterSecret.maxCount) secrets; remove old ones"
        }
    }
}
