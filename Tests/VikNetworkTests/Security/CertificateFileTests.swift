import Testing
import VikNetwork
import VikTestSupport

/// Certificate files, in the forms that people save them.
@Suite struct CertificateFileTests {
    private static let authority = CertificateAuthority()
    private static let own = authority.sign(names: ["a"], validDays: 1)

    private static func credentials(
        certificate: [UInt8] = own.certificate, key: [UInt8] = own.key,
        authorities: [UInt8] = authority.files.certificate
    ) throws(CredentialsError) -> PeerCredentials {
        try PeerCredentials(certificate: certificate, key: key, authorities: authorities, secrets: [])
    }

    private static let spellings: [(name: String, spell: @Sendable (String) -> [UInt8])] = [
        ("with CR LF", { Array($0.replacing("\n", with: "\r\n").utf8) }),
        ("with a byte order mark", { [0xEF, 0xBB, 0xBF] + Array($0.utf8) }),
        (
            "in UTF-16",
            { [0xFF, 0xFE] + $0.utf16.flatMap { unit -> [UInt8] in [UInt8(unit & 0xFF), UInt8(unit >> 8)] } }
        ),
        ("after Latin-1", { Array("friendlyName: M".utf8) + [0xFC] + Array("ller\n\($0)".utf8) }),
        ("indented", { Array($0.replacing("\n", with: "\n    ").utf8) }),
        ("after a text", { Array("Certificate:\n    Data:\n        Version: 3 (0x2)\n\($0)".utf8) }),
        (
            "without line breaks at the ends",
            { Array($0.replacing("-----\n-----", with: "----------").utf8.dropLast()) }
        ),
        ("with empty lines", { Array($0.replacing("\n", with: "\n\n").utf8) }),
        ("as the shell's echo joins lines", { Array($0.replacing("\n", with: " ").utf8) }),
        ("after a comment about it", { Array("# From -----BEGIN CERTIFICATE----- on:\n\($0)".utf8) }),
    ]

    @Test(arguments: spellings.indices) func pemFilesAreReadRegardlessOfEncodingAndWhitespace(index: Int) throws {
        let (name, spell) = Self.spellings[index]
        func spelled(_ text: [UInt8]) -> [UInt8] { spell(String(decoding: text, as: UTF8.self)) }
        let credentials = try Self.credentials(
            certificate: spelled(Self.own.certificate), key: spelled(Self.own.key),
            authorities: spelled(Self.authority.files.certificate))
        #expect(credentials.objectionOfPeers == nil, "\(name)")
        // Concatenated files: none of them may be skipped.
        let joined = try Self.credentials(
            authorities: spelled(CertificateAuthority().files.certificate + Self.authority.files.certificate))
        #expect(joined.objectionOfPeers == nil, "\(name)")
    }

    @Test func keyAndCertificateMayShareOneFile() throws {
        for both in [Self.own.key + Self.own.certificate, Self.own.certificate + Self.own.key] {
            let credentials = try Self.credentials(certificate: both, key: both)
            #expect(credentials.objectionOfPeers == nil)
        }
    }

    /// The message names the cause and the file.
    @Test func unusableCertificateFilesAreRejectedWithTheCause() throws {
        let encrypted = Array("-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIH=\n-----END ENCRYPTED PRIVATE KEY-----\n".utf8)
        #expect(throws: CredentialsError.encryptedKey) { try Self.credentials(key: encrypted) }
        #expect(throws: CredentialsError.damagedKey) { try Self.credentials(key: Self.own.key.cut(by: 50)) }
        #expect(throws: CredentialsError.otherKey) { try Self.credentials(key: Self.authority.files.key) }
        #expect(throws: CredentialsError.notFirst) {
            try Self.credentials(certificate: Self.authority.files.certificate + Self.own.certificate)
        }
        #expect(throws: CredentialsError.damagedCertificate) {
            try Self.credentials(certificate: Self.own.certificate.cut(by: 100))
        }
        // A truncated certificate must not be skipped, even if another one is intact.
        #expect(throws: CredentialsError.damagedAuthority) {
            try Self.credentials(
                authorities: Self.authority.files.certificate.cut(by: 100) + Self.authority.files.certificate)
        }
        #expect(CredentialsError.noCertificate.hint(about: Self.own.key) == ", only private key")
        // No part of a key is shown, however it was damaged.
        let bare = String(decoding: Self.own.key, as: UTF8.self).replacing("KEY-----\n", with: "KEY")
        #expect(CredentialsError.noCertificate.hint(about: Array(bare.utf8)) == "")
        #expect(CredentialsError.noKey.hint(about: [0x30, 0x82]).contains("openssl x509 -inform der"))
        #expect(CredentialsError.noKey.hint(about: []) == "")
        #expect(CredentialsError.otherKey.file == .key && CredentialsError.notAnAuthority.file == .authorities)
    }
}

extension [UInt8] {
    fileprivate func cut(by bytes: Int) -> [UInt8] { Array(dropLast(bytes)) }
}
