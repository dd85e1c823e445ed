import Foundation
import Testing
import VikNetwork
import VikTestSupport

/// What a `-cluster-secret-file` may contain.
@Suite struct SecretParsingTests {
    private static let base64 = "dv6RA+YD9fg4gY70WZHMb/EWg5+W/i9/S/Xx2sCR1vw="
    private static let urlSafe = "dv6RA-YD9fg4gY70WZHMb_EWg5-W_i9_S_Xx2sCR1vw"
    private static let hex = "76fe9103e603f5f838818ef45991cc6ff116839f96fe2f7f4bf5f1dac091d6fc"
    /// 16 bytes, the minimum.
    private static let short = "dv6RA+YD9fg4gY70WZHMbw"

    private static func parse(_ text: String) throws(SecretError) -> [ClusterSecret] {
        try ClusterSecret.parse(Array(text.utf8))
    }

    private static let valid: [(String, Int)] = [
        (base64, 1), (base64 + "\n", 1), (base64 + "\r\n", 1), (" \t\(base64)  \n\n", 1), (urlSafe, 1), (hex, 1),
        (hex.uppercased(), 1), (short, 1), (short + "==\n", 1), ("\(base64)\n\n\(short)\n", 2),
    ]

    @Test(arguments: valid)
    func base64AndHexSecretsAreAccepted(text: String, count: Int) throws {
        #expect(try Self.parse(text).count == count)
    }

    /// As Windows editors and shells save it.
    @Test func byteOrderMarksAndUTF16AreAccepted() throws {
        let text = "\(Self.base64)\r\n\(Self.short)\r\n"
        let units = Array(text.utf16)
        let expected = try Self.parse(text).map(\.fingerprint)
        let files: [[UInt8]] = [
            [0xEF, 0xBB, 0xBF] + Array(text.utf8),
            [0xFF, 0xFE] + units.flatMap { unit -> [UInt8] in [UInt8(unit & 0xFF), UInt8(unit >> 8)] },
            [0xFE, 0xFF] + units.flatMap { unit -> [UInt8] in [UInt8(unit >> 8), UInt8(unit & 0xFF)] },
        ]
        try withTemporaryDirectory { directory in
            for file in files {
                try Data(file).write(to: URL(filePath: directory + "/secret"))
                let text = try PrivateFile.readUnchecked(directory + "/secret", maxBytes: 1_000)
                #expect(try ClusterSecret.parse(text).map(\.fingerprint) == expected)
            }
        }
    }

    /// Different encodings of the same bytes are the same secret.
    @Test(arguments: [base64, base64 + "\r", String(base64.dropLast()), urlSafe, urlSafe + "=", hex, hex.uppercased()])
    func duplicateSecretIsRejectedInAnyEncoding(spelling: String) {
        #expect(throws: SecretError.repeated(line: 2)) { try Self.parse("\(Self.base64)\n\(spelling)\n") }
    }

    private static let invalid: [(String, SecretError)] = [
        ("", SecretError.missing),
        ("\r\n \n", .missing),
        ("correct horse battery staple", .unreadable(line: 1)),
        // 15 bytes, and half a byte.
        (String(hex.prefix(30)), .unreadable(line: 1)),
        (String(hex.prefix(33)), .unreadable(line: 1)),
        (String(short.prefix(20)), .unreadable(line: 1)),
        // This length is invalid for Base64.
        (String(base64.prefix(25)), .unreadable(line: 1)),
        ("\(short)===", .unreadable(line: 1)),
        ("dv6RA+YD9fg4=gY70WZHMbw", .unreadable(line: 1)),
        ("dv6RA+YD9fg4\0gY70WZHMbw", .unreadable(line: 1)),
        ("\(base64)\n\n\(base64) \(hex)", .unreadable(line: 3)),
        ("changemechangemechangeme", .guessable(line: 1)),
        ("\(base64)\n0123456789abcdef0123456789abcdef", .guessable(line: 2)),
    ]

    @Test(arguments: invalid)
    func missingMalformedOrGuessableSecretsAreRejected(text: String, error: SecretError) {
        #expect(throws: error) { try Self.parse(text) }
    }

    /// A file has one secret per line.
    @Test(.needsReleaseBuild) func acceptedFuzzedFilesHaveOneSecretPerLine() {
        let samples = [
            Self.base64, Self.urlSafe, Self.hex, "\(Self.base64)\n\n\(Self.short)==\n",
            " \t\(Self.hex.uppercased())\r\n",
        ]
        Fuzzer.run(samples.map { Array($0.utf8) }, rejection: SecretError.self) { input, _ in
            let count = try ClusterSecret.parse(input).count
            let lines = input.split(separator: UInt8(ascii: "\n")).map { try? ClusterSecret.parse(Array($0)).count }
            try #require((1...8).contains(count) && lines.reduce(0) { $0 + ($1 ?? 0) } == count)
        }
    }

    @Test func moreThanEightSecretsAreRejected() throws {
        let lines = (0..<9).map { _ in ClusterSecret.randomLine() }
        #expect(try Self.parse(lines.dropLast().joined(separator: "\n")).count == 8)
        #expect(throws: SecretError.tooMany) { try Self.parse(lines.joined(separator: "\n")) }
    }

    @Test func generatedSecretsAreDistinctAndValid() throws {
        let lines = Set((0..<100).map { _ in ClusterSecret.randomLine() })
        #expect(lines.count == 100)
        for line in lines {
            #expect(line.utf8.count == 44)
            #expect(try Self.parse(line).count == 1)
        }
    }

    @Test(arguments: [base64, urlSafe, hex, hex.uppercased(), " \(base64)\r"])
    func everyEncodingOfASecretAcceptsTheSameProof(line: String) throws {
        let certificate = CertificateFingerprint(of: [])
        let secret = try #require(try Self.parse(line).first)
        let proof = try #require(try Self.parse(Self.base64).first).proof(
            of: .dialler, dialler: certificate, acceptor: certificate)
        #expect(secret.accepts(proof, of: .dialler, dialler: certificate, acceptor: certificate))
    }
}
