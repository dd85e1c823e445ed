import NIOSSL
import Testing
import VikNetwork
import VikTestSupport

@Suite struct CertificateAuthorityTests {
    private static func shown(_ names: [String]) throws -> PeerCertificate {
        let files = CertificateAuthority().sign(names: names, validDays: 1)
        return PeerCertificate(try NIOSSLCertificate.fromPEMBytes(files.certificate)[0].toDERBytes())
    }

    @Test func certificateMatchesOnlyTheNamesItWasIssuedFor() throws {
        let certificate = try Self.shown(["10.0.0.1", "db1.example", "fd00::1"])
        for name in ["10.0.0.1", "db1.example", "DB1.example", "fd00::1", "fd00:0:0::1"] {
            #expect(certificate.names(name), "\(name)")
        }
        for name in ["10.0.0.2", "db2.example", "example", "1.db1.example", "fd00::2", "", "10.0.0.1:80"] {
            #expect(!certificate.names(name), "\(name)")
        }
        #expect(!PeerCertificate([1, 2, 3]).names("x"))
    }

    /// The first name is also the common name, which is ignored.
    @Test func commonNameIsIgnoredWhenMatchingNames() throws {
        let authority = CertificateAuthority().files
        let certificate = try NIOSSLCertificate.fromPEMBytes(authority.certificate)[0]
        let shown = PeerCertificate(try certificate.toDERBytes())
        let name = try #require(shown.subject?.dropFirst(3))
        #expect(name.hasPrefix("VikDB authority ") && !shown.names(String(name)))
    }

    /// Peers would reject a node whose files do not match.
    @Test func ownCertificateMustBeSignedByAConfiguredAuthority() throws {
        let own = CertificateAuthority()
        let other = CertificateAuthority()
        let node = own.sign(names: ["a"], validDays: 1)
        func credentials(_ authorities: [UInt8]) throws -> PeerCredentials {
            try PeerCredentials(certificate: node.certificate, key: node.key, authorities: authorities, secrets: [])
        }
        #expect(try credentials(own.files.certificate).objectionOfPeers == nil)
        #expect(try credentials(other.files.certificate + own.files.certificate).objectionOfPeers == nil)
        let objection = try #require(try credentials(other.files.certificate).objectionOfPeers)
        #expect("\(objection)".contains("which is not trusted"))
        #expect(throws: CredentialsError.notAnAuthority) { try credentials(node.certificate) }
        #expect(throws: CredentialsError.notAnAuthority) {
            try APICredentials(certificate: node.certificate, key: node.key, clientAuthority: node.certificate)
        }
        #expect(try credentials(own.files.certificate).accepts(ownAt: "a"))
        #expect(try !credentials(own.files.certificate).accepts(ownAt: "b"))
    }

    @Test func authorityLoadsOnlyFromAMatchingCertificateAndKey() throws {
        let files = CertificateAuthority().files
        let other = CertificateAuthority().files
        #expect(String(decoding: files.key, as: UTF8.self).hasPrefix("-----BEGIN PRIVATE KEY-----"))
        let again = try #require(CertificateAuthority(files)).sign(names: ["a"], validDays: 1)
        _ = try PeerCredentials(
            certificate: again.certificate, key: again.key, authorities: files.certificate, secrets: [])
        #expect(CertificateAuthority(.init(certificate: files.certificate, key: other.key)) == nil)
        #expect(CertificateAuthority(.init(certificate: files.key, key: files.key)) == nil)
        #expect(CertificateAuthority(.init(certificate: [], key: [])) == nil)
    }

    private static func validity(_ files: CertificateAuthority.Files) throws -> (start: Int, end: Int) {
        let certificate = try NIOSSLCertificate.fromPEMBytes(files.certificate)[0]
        return (Int(certificate.notValidBefore), Int(certificate.notValidAfter))
    }

    /// Apple's systems accept 825 days, including the first and last second. No system accepts a certificate after its
    /// CA has expired.
    @Test(arguments: [(365, 3_650, 366), (825, 3_650, 825), (3_650, 3_650, 825), (365, 10, 11)])
    func validityIsCappedAt825DaysAndAtTheAuthoritysExpiry(days: Int, authorityDays: Int, lasting: Int) throws {
        let authority = CertificateAuthority(validDays: authorityDays)
        let (start, end) = try Self.validity(authority.sign(names: ["a"], validDays: days))
        let seconds = end - start + 1
        #expect(abs(seconds - lasting * 86_400) <= 5 && seconds <= 825 * 86_400, "\(seconds)")
        #expect(end <= authority.validity.upperBound)
    }

    /// Its file may hold other certificates, which are kept.
    @Test func renewedAuthorityStillVerifiesEarlierCertificates() throws {
        let former = CertificateAuthority(validDays: 1)
        let other = CertificateAuthority()
        let node = former.sign(names: ["a"], validDays: 1)
        let joined = CertificateAuthority.Files(
            certificate: other.files.certificate + former.files.certificate, key: former.files.key)
        let renewed = try #require(CertificateAuthority(joined)?.renewed())
        #expect(renewed.validity.upperBound - former.validity.upperBound > 3_600 * 86_400)
        #expect(try NIOSSLCertificate.fromPEMBytes(renewed.files.certificate).count == 2)
        for authority in [former, renewed] {
            let credentials = try PeerCredentials(
                certificate: node.certificate, key: node.key, authorities: authority.files.certificate, secrets: [])
            #expect(credentials.objectionOfPeers == nil)
        }
        // The former CA continues to sign, with the certificate that expires last.
        let both = CertificateAuthority.Files(
            certificate: former.files.certificate + renewed.files.certificate, key: former.files.key)
        #expect(CertificateAuthority(both)?.validity == renewed.validity)
    }

    /// Certificates from easy-rsa also include their CA's serial number.
    @Test func renewedAuthorityVerifiesCertificatesThatCiteItsSerialNumber() throws {
        let former = CertificateAuthority.Files(
            certificate: try Certificates.bytes("numbered-authority.pem"),
            key: try Certificates.bytes("numbered-authority.key"))
        let renewed = try #require(CertificateAuthority(former)?.renewed())
        let credentials = try PeerCredentials(
            certificate: Certificates.bytes("by-number.pem"), key: Certificates.bytes("node.key"),
            authorities: renewed.files.certificate, secrets: [])
        #expect(credentials.objectionOfPeers == nil)
    }

    /// Connections that rely on a CA survive its renewal.
    @Test func aRenewedAuthorityKeepsConnections() throws {
        let former = CertificateAuthority(validDays: 1)
        let node = former.sign(names: ["a"], validDays: 1)
        func credentials(_ authority: CertificateAuthority) throws -> PeerCredentials {
            try PeerCredentials(
                certificate: node.certificate, key: node.key, authorities: authority.files.certificate, secrets: [])
        }
        let renewed = try credentials(#require(former.renewed()))
        #expect(renewed.keepsConnection(of: try credentials(former), provedBy: nil))
        let other = CertificateAuthority()
        let replaced = try PeerCredentials(
            certificate: node.certificate, key: node.key, authorities: other.files.certificate, secrets: [])
        #expect(!replaced.keepsConnection(of: renewed, provedBy: nil))
    }
}
