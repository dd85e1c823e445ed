import CVikOpenSSL
import Glibc

/// A private CA that signs certificates for nodes and clients (`vikdb certs`).
package struct CertificateAuthority: Sendable {
    /// A certificate and its private key, both in PEM.
    package struct Files: Sendable {
        package let certificate: [UInt8]
        package let key: [UInt8]

        package init(certificate: [UInt8], key: [UInt8]) {
            self.certificate = certificate
            self.key = key
        }
    }

    package let files: Files
    /// The latest-expiring certificate that matches the CA's key.
    private let certificate: ParsedCertificate

    /// The longest validity period that all clients accept for a server certificate. The limit is Apple's.
    package static let maxValidDays = 825
    /// The validity period of the CA's own certificate.
    package static let ownValidDays = 3_650

    /// Creates a new CA, which nobody trusts yet.
    package init(validDays: Int = ownValidDays) {
        let key = KeyPair()
        let certificate = X509Certificate(commonName: Self.name(), for: key, valid: .days(validDays))
        certificate.add(NID_basic_constraints, "critical,CA:TRUE,pathlen:0")
        certificate.add(NID_key_usage, "critical,keyCertSign,cRLSign")
        certificate.addKeyIdentifier(NID_subject_key_identifier, "hash")
        certificate.sign(key)
        self.init(Files(certificate: certificate.pem, key: key.pem))!
    }

    /// Loads a CA from these files. Fails if they do not contain one.
    package init?(_ files: Files) {
        guard let key = Self.key(of: files),
            let certificates = try? CertificateFile.certificates(files.certificate, orThrow: .noAuthority),
            let certificate = certificates.filter({ $0.belongs(to: key) })
                .max(by: { $0.validity.upperBound < $1.validity.upperBound })
        else { return nil }
        self.files = files
        self.certificate = certificate
    }

    /// The certificate's validity period, in seconds since 1970.
    package var validity: ClosedRange<Int> { certificate.validity }

    /// Renews the CA with the same name and key, so that the certificates it has signed stay valid. Other certificates
    /// in its file are kept.
    ///
    /// - Returns: nil if this CA was signed by another CA, which must renew it.
    package func renewed() -> CertificateAuthority? {
        guard certificate.isIssued(by: certificate), let key = Self.key(of: files) else { return nil }
        let renewed = X509Certificate(renewing: certificate, valid: .days(Self.ownValidDays))
        renewed.sign(key)
        let others = ((try? CertificateFile.certificates(files.certificate, orThrow: .noAuthority)) ?? [])
            .filter { $0.owner != certificate.owner }
        return CertificateAuthority(
            Files(certificate: others.reduce(renewed.pem) { $0 + $1.pem }, key: files.key))
    }

    /// Issues a new key and certificate, valid for both server and client authentication.
    ///
    /// - Parameters:
    ///   - names: host names and addresses, without ports; at least one.
    ///   - validDays: counted from now. See ``end(afterDays:)``.
    package func sign(names: [String], validDays: Int) -> Files {
        guard let authorityKey = Self.key(of: files) else { preconditionFailure("the files were read before") }
        let key = KeyPair()
        let signed = X509Certificate(commonName: names[0], for: key, valid: .until(end(afterDays: validDays)))
        let alternatives = names.map { name in "\(Self.isAddress(name) ? "IP" : "DNS"):\(name)" }
        signed.add(NID_subject_alt_name, alternatives.joined(separator: ","))
        signed.add(NID_basic_constraints, "critical,CA:FALSE")
        signed.add(NID_key_usage, "critical,digitalSignature")
        signed.add(NID_ext_key_usage, "serverAuth,clientAuth")
        signed.addKeyIdentifier(NID_authority_key_identifier, "keyid", issuer: certificate)
        signed.sign(by: certificate, authorityKey)
        return Files(certificate: signed.pem, key: key.pem)
    }

    /// `signed`, with this CA's certificate appended. A node that is given such a file warns before the CA expires.
    package func chained(_ signed: Files) -> Files {
        Files(certificate: signed.certificate + certificate.pem, key: signed.key)
    }

    /// The expiry of a certificate issued for `days` days, in seconds since 1970. It is capped at the CA's own expiry
    /// and at the longest period that all clients accept.
    package func end(afterDays days: Int) -> Int {
        let now = time(nil)
        // The certificate is backdated by a day, and its validity period includes both endpoints.
        let longest = now + (Self.maxValidDays - 1) * ClosedRange.secondsOfADay - 1
        return min(now + days * ClosedRange.secondsOfADay, longest, certificate.validity.upperBound)
    }

    private static func key(of files: Files) -> KeyPair? {
        PEMBlock.all(in: files.key).first(where: \.isKey).flatMap { KeyPair(pem: $0.text) }
    }

    /// Each CA gets a unique name, because verifiers look up a certificate's issuer by name.
    private static func name() -> String {
        "VikDB authority \(String(UInt32.random(in: 1 << 28 ... .max), radix: 16))"
    }

    private static func isAddress(_ name: String) -> Bool {
        guard let address = a2i_IPADDRESS(name) else { return false }
        ASN1_OCTET_STRING_free(address)
        return true
    }
}

/// A new key pair and a certificate that carries only the public key, both in DER.
struct OwnCertificate {
    let certificate: [UInt8]
    let key: [UInt8]

    /// The expiry is never checked, but a certificate must have one.
    private static let validDays = 36_500

    init() {
        let pair = KeyPair()
        let certificate = X509Certificate(commonName: nil, for: pair, valid: .days(Self.validDays))
        certificate.sign(pair)
        self.certificate = certificate.der
        key = pair.der
    }
}
