/// The certificates in a PEM file: a certificate with its chain, or a list of CAs.
package struct CertificateList: Sendable {
    /// Never empty.
    private let certificates: [ParsedCertificate]

    /// Fails if the file holds no certificate, or a damaged one.
    package init?(pem: [UInt8]) {
        guard let certificates = try? CertificateFile.certificates(pem, orThrow: .noCertificate) else { return nil }
        self.certificates = certificates
    }

    private init(_ certificates: [ParsedCertificate]) {
        self.certificates = certificates
    }

    package var pem: [UInt8] { certificates.flatMap(\.pem) }

    /// The validity period of the first certificate, in seconds since 1970.
    package var validity: ClosedRange<Int> { certificates[0].validity }

    /// The name of the CA that signed the first certificate. Each CA that VikDB creates has a random one.
    package var issuer: String { certificates[0].issuer ?? "" }

    /// Whether the first certificate is valid for this host name or address.
    package func isValid(for host: String) -> Bool { PeerCertificate(certificates[0].der).names(host) }

    /// Whether one of these CAs has signed the first certificate, even if either has expired.
    package func isSigned(by authorities: CertificateList) -> Bool {
        let trusted = TrustedAuthorities(certificates: authorities.certificates)
        return trusted.objection(to: certificates, as: .server, checksDates: false) == nil
    }

    /// Replaces each CA that `others` has in a version that expires later. No CA is added or removed.
    package func renewed(from others: CertificateList) -> CertificateList {
        let newest = certificates.map { own in
            let later = others.certificates.first { other in
                other.owner == own.owner && other.validity.upperBound > own.validity.upperBound
            }
            return later ?? own
        }
        return CertificateList(newest)
    }
}
