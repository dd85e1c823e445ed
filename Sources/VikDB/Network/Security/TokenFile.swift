import Glibc
import VikPlatform
import VikWire

/// A file or environment variable that holds one token. Errors never quote its contents.
package enum TokenFile {
    private static let maxBytes = 16 << 10
    private static let rootSecretBytes = 32...128
    /// A random secret has fewer distinct characters only once in 10^7 times; a repeated `changeme` always does.
    private static let minDistinctBytes = 9
    private static let advice = #"make one with: echo "root.$(vikdb secret)""#

    /// Reads `-root-token-file`. Returns nil if it is empty, or has only comments.
    package static func rootToken(at path: String) throws(PrivateFile.Failure) -> Token? {
        let lines = try PrivateFile.read(path, maxBytes: maxBytes).split { "\r\n".utf8.contains($0) }
        let withoutComments = lines.filter { !isComment($0) }.joined(separator: [UInt8(ascii: "\n")])
        guard let text = try word(in: Array(withoutComments)) else { return nil }
        return try rootToken(text)
    }

    private static func isComment(_ line: some Sequence<UInt8>) -> Bool {
        let firstVisible = line.first { !" \t".utf8.contains($0) }
        return firstVisible == UInt8(ascii: "#")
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
            name: String(decoding: name, as: UTF8.self), id: .root, rights: Rights([.admin]),
            secret: TokenSecret(text: secret).hashes)
    }

    /// The token of a command-line client: from `path`, or else from the environment. It may be for a proxy, so it can
    /// have any form.
    package static func clientToken(at path: String?) throws(PrivateFile.Failure) -> String? {
        let file = clientFile(at: path)
        // The flag's value is not quoted, since it may be a token that was given by mistake.
        let origin = if path != nil { "-token-file" } else if file != nil { "VIKDB_TOKEN_FILE" } else { "VIKDB_TOKEN" }
        do throws(PrivateFile.Failure) {
            guard let file else { return try text(in: Array((variable("VIKDB_TOKEN") ?? "").utf8)) }
            guard let token = try text(in: PrivateFile.readUnchecked(file, maxBytes: maxBytes)) else {
                throw PrivateFile.Failure(description: "the file is empty")
            }
            return token
        } catch {
            throw PrivateFile.Failure(description: "\(origin): \(error)")
        }
    }

    /// The file that ``clientToken(at:)`` reads, if it reads one.
    package static func clientFile(at path: String?) -> String? {
        if let path { return path }
        // VIKDB_TOKEN takes precedence over VIKDB_TOKEN_FILE.
        guard variable("VIKDB_TOKEN") == nil else { return nil }
        return variable("VIKDB_TOKEN_FILE")
    }

    /// The one word in a file, as editors save it; nil if there is none.
    package static func text(in file: [UInt8]) throws(PrivateFile.Failure) -> String? {
        try word(in: file).map { String(decoding: $0, as: UTF8.self) }
    }

    private static func variable(_ name: String) -> String? {
        getenv(name).map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 }
    }

    private static func word(in file: [UInt8]) throws(PrivateFile.Failure) -> [UInt8]? {
        let words = file.split { " \t\r\n".utf8.contains($0) }
        guard words.count <= 1, words.joined().allSatisfy({ 0x21...0x7E ~= $0 }) else {
            throw PrivateFile.Failure(description: "expected one token in printable ASCII, and nothing else")
        }
        return words.first.map(Array.init)
    }
}

extension Token {
    /// Lets admins compare root tokens across nodes.
    package var fingerprint: String {
        let text: [UInt8] = Array("vikdb fingerprint \(name) ".utf8) + secrets[0].secret
        return Hex.encode(text.withUnsafeBytes { SHA256.digest(of: $0) }.prefix(4))
    }
}
