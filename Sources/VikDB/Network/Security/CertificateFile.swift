import CVikOpenSSL
import NIOSSL

/// Reads certificates from a user-supplied file.
enum CertificateFile {
    /// - Throws: `error` if there is none.
    static func certificates(
        _ file: [UInt8], orThrow error: CredentialsError
    ) throws(CredentialsError) -> [ParsedCertificate] {
        let blocks = PEMBlock.all(in: file).filter(\.isCertificate)
        guard !blocks.isEmpty else { throw error }
        var certificates: [ParsedCertificate] = []
        for block in blocks {
            guard let certificate = ParsedCertificate(pem: block.text) else {
                throw error == .noCertificate ? .damagedCertificate : .damagedAuthority
            }
            certificates.append(certificate)
        }
        return certificates
    }

    /// Reads a file that must contain only CA certificates.
    static func authorities(_ file: [UInt8]) throws(CredentialsError) -> TrustedAuthorities {
        let certificates = try certificates(file, orThrow: .noAuthority)
        guard certificates.allSatisfy(\.isAuthority) else { throw .notAnAuthority }
        return TrustedAuthorities(certificates: certificates)
    }

    /// - Throws: `error` if TLS cannot decode one of them.
    static func forTLS(
        _ certificates: [ParsedCertificate], orThrow error: CredentialsError
    ) throws(CredentialsError) -> [NIOSSLCertificate] {
        var converted: [NIOSSLCertificate] = []
        for certificate in certificates {
            guard let certificate = try? NIOSSLCertificate(bytes: certificate.der, format: .der) else { throw error }
            converted.append(certificate)
        }
        return converted
    }
}

extension TrustedAuthorities {
    /// Trusts every certificate in `file`, even one that is not a CA's.
    package init(file: [UInt8]) throws(CredentialsError) {
        self.init(certificates: try CertificateFile.certificates(file, orThrow: .noAuthority))
    }
}

extension PeerCertificate {
    /// The first certificate in a PEM file; nil if there is none, or the file is damaged.
    package init?(pem: [UInt8]) {
        guard let first = try? CertificateFile.certificates(pem, orThrow: .noCertificate).first else { return nil }
        self.init(first.der)
    }
}

/// A problem with a certificate, key or CA file.
package enum CredentialsError: Error, CustomStringConvertible {
    case noCertificate
    case damagedCertificate
    /// The certificate that matches the key is not first in the file.
    case notFirst
    case noKey
    case damagedKey
    case encryptedKey
    /// The key belongs to a different certificate.
    case otherKey
    case unusableKey
    case noAuthority
    case damagedAuthority
    /// The file contains a certificate that is not a CA.
    case notAnAuthority

    package enum FileKind: Sendable {
        case certificate
        case key
        case authorities
    }

    package var file: FileKind {
        switch self {
        case .noCertificate, .damagedCertificate, .notFirst: .certificate
        case .noKey, .damagedKey, .encryptedKey, .otherKey, .unusableKey: .key
        case .noAuthority, .damagedAuthority, .notAnAuthority: .authorities
        }
    }

    package var description: String {
        switch self {
        case .noCertificate, .noAuthority: "it holds no certificate in PEM"
        case .damagedCertificate, .damagedAuthority: "it holds a certificate that is damaged or cut off"
        case .notFirst: "the certificate that goes with the key must be the first one in it"
        case .noKey: "it holds no private key in PEM"
        case .damagedKey: "it holds a private key that is damaged, cut off, or of an unknown kind"
        case .encryptedKey: "its private key is encrypted; openssl pkey -in FILE -out NEW-FILE decrypts it"
        case .otherKey: "it holds the key of another certificate"
        case .unusableKey:
            "a TLS handshake fails with its key; use P-256, P-384, P-521, Ed25519, or RSA of at least 2,048 bits, "
                + "and a certificate whose key usage allows signatures"
        case .notAnAuthority:
            "it holds a certificate that may not sign others, expected only CA certificates"
        }
    }

    /// Describes what the file appears to contain instead of the expected item.
    package func hint(about file: [UInt8]) -> String {
        guard [.noCertificate, .noAuthority, .noKey].contains(self) else { return "" }
        let labels = Set(PEMBlock.all(in: file).map(\.label)).sorted()
        if !labels.isEmpty { return ", only \(labels.joined(separator: " and ").lowercased())" }
        // DER starts with this byte.
        guard file.first == 0x30 else { return "" }
        return "; it may be in DER (convert with openssl x509 -inform der) or PKCS #12 (convert with openssl pkcs12)"
    }
}

/// An operator's private key, and the certificates that go with it.
package struct CertifiedKey {
    /// The leaf certificate, followed by any intermediates.
    let chain: [ParsedCertificate]
    package let key: NIOSSLPrivateKey

    /// - Parameters:
    ///   - certificate: the leaf certificate followed by any intermediates, in PEM.
    ///   - key: in PEM.
    package init(certificate: [UInt8], key: [UInt8]) throws(CredentialsError) {
        chain = try CertificateFile.certificates(certificate, orThrow: .noCertificate)
        guard let block = PEMBlock.all(in: key).first(where: \.isKey) else { throw .noKey }
        if block.isEncrypted { throw .encryptedKey }
        guard let pair = KeyPair(pem: block.text), let key = try? NIOSSLPrivateKey(bytes: block.text, format: .pem)
        else { throw .damagedKey }
        guard chain[0].belongs(to: pair) else {
            throw chain.contains { $0.belongs(to: pair) } ? .notFirst : .otherKey
        }
        self.key = key
    }

    /// BoringSSL signs with Ed25519 and P-521 keys, but by default does not verify such signatures.
    package static let signatureAlgorithms: [SignatureAlgorithm] = [
        .ecdsaSecp256R1Sha256, .ecdsaSecp384R1Sha384, .ecdsaSecp521R1Sha512, .ed25519, .rsaPssRsaeSha256,
        .rsaPssRsaeSha384, .rsaPssRsaeSha512, .rsaPkcs1Sha256, .rsaPkcs1Sha384, .rsaPkcs1Sha512,
    ]

    /// The chain in the form that NIOSSL expects.
    package var sources: [NIOSSLCertificateSource] {
        get throws(CredentialsError) {
            try CertificateFile.forTLS(chain, orThrow: .damagedCertificate).map { .certificate($0) }
        }
    }

    /// - Throws: `.otherKey` if the TLS library rejects the key pair despite the earlier check.
    package static func context(_ configuration: TLSConfiguration) throws(CredentialsError) -> NIOSSLContext {
        var configuration: TLSConfiguration = configuration
        configuration.verifySignatureAlgorithms = signatureAlgorithms
        guard let context = try? NIOSSLContext(configuration: configuration) else { throw .otherKey }
        return context
    }

    /// The certificates whose expiry matters to a verifier. A root included in the chain is never checked.
    var validities: [CertificateValidity] {
        chain.enumerated().filter { place, certificate in place == 0 || !certificate.isIssued(by: certificate) }
            .map { place, certificate in CertificateValidity(certificate, source: .own, isAuthority: place > 0) }
    }

    /// The roots included in the chain. They show when the copies that clients trust will expire.
    var rootValidities: [CertificateValidity] {
        let roots = chain.dropFirst().filter { $0.isIssued(by: $0) }
        return TrustedAuthorities(certificates: roots).validities(in: .own)
    }
}
