import Glibc
import VikWire

/// A file or environment variable that holds one token. Errors never quote its contents.
package enum TokenFile {
    private static let maxBytes = 16 << 10
    private static let rootSecretBytes = 32...128
    /// A random secret has fewer distinct characters only once in 10^7 times; a repeated `changeme` always does.
    private static let minDistinctBytes = 9
    private static let advice = #"make one with: echo "root.$(vikdb secret)""#

    /// Reads `-root-token-file`. Returns nil if it is empty.
    package static func rootToken(at path: String) throws(PrivateFile.Failure) -> Token? {
        try word(in: PrivateFile.read(path, maxBytes: maxBytes)).map(rootToken)
    }

    package static func rootToken(_ text: [UInt8]) throws(PrivateFile.Failure) -> Token {
        let name = text.prefix { $0 != UInt8(ascii: ".") }
        let secret = text.dropFirst(name.count + 1)
        guard Token.isValid(name: name), rootSecretBytes.contains(secret.count) else {
            throw PrivateFile.Failure(
                description: "expected NAME.SECRET with a secret of \(rootSecretBytes.lowerBound) to "
                    + "\(rootSecretBytes.upperBound) characters; \(advice)")
        }
        guard Set(secret).count >= minDistinctBytes else {
            throw PrivateFile.Failure(description: "the secret is not random; \(advice)")
        }
        return Token(
            name: String(decoding: name, as: UTF8.self), id: Token.rootID, rights: Rights([.admin]),
            secret: TokenSecret(text: secret).hashes)
    }

    /// The token of a command-line client: from `path`, or else from the environment. It may be for a proxy, so it can
    /// have any form.
    package static func clientToken(at path: String?) throws(PrivateFile.Failure) -> String? {
        func variable(_ name: String) -> String? {
            getenv(name).map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 }
        }
        let text = path == nil ? variable("VIKDB_TOKEN") : nil
        // The flag's value is not quoted, since it may be a token that was given by mistake.
        let origin = path != nil ? "-token-file" : text != nil ? "VIKDB_TOKEN" : "VIKDB_TOKEN_FILE"
        do throws(PrivateFile.Failure) {
            var bytes = Array((text ?? "").utf8)
            let file = text == nil ? path ?? variable("VIKDB_TOKEN_FILE") : nil
            if let file { bytes = try PrivateFile.readUnchecked(file, maxBytes: maxBytes) }
            let token = try word(in: bytes)
            guard token != nil || file == nil else { throw PrivateFile.Failure(description: "the file is empty") }
            return token.map { String(decoding: $0, as: UTF8.self) }
        } catch {
            throw PrivateFile.Failure(description: "\(origin): \(error)")
        }
    }

    private static func word(in file: [UInt8]) throws(PrivateFile.Failure) -> [UInt8]? {
        let words = SavedText.plain(file).split { " \t\r\n".utf8.contains($0) }
        guard words.count <= 1, words.joined().allSatisfy({ 0x21...0x7E ~= $0 }) else {
            throw PrivateFile.Failure(description: "expected one token in printable ASCII, and nothing else")
        }
        return words.first.map(Array.init)
    }
}
