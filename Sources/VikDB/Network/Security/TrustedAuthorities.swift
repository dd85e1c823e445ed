import CVikOpenSSL
import Glibc

/// Verifies certificates against the CAs that an operator trusts.
///
/// Verification uses OpenSSL rather than swift-nio-ssl's BoringSSL. Given several certificates with a CA's name and
/// key, BoringSSL may pick an expired one, and it does not trust an intermediate CA without its issuer.
package struct TrustedAuthorities: Sendable {
    /// The role in which a certificate is presented.
    package enum CertificateUse: String {
        case client = "ssl_client"
        case server = "ssl_server"
    }

    let certificates: [ParsedCertificate]

    /// Whether `others` contains a certificate with the same name and key for each of these CAs.
    func isCovered(by others: TrustedAuthorities) -> Bool {
        Set(certificates.map(\.owner)).isSubset(of: others.certificates.map(\.owner))
    }

    /// Among certificates with the same name and key, only the latest to expire counts.
    func validities(in source: CertificateValidity.Source) -> [CertificateValidity] {
        let lasting = Dictionary(certificates.map { ($0.owner, $0) }) { one, other in
            one.validity.upperBound < other.validity.upperBound ? other : one
        }
        return lasting.values.map { CertificateValidity($0, source: source, isAuthority: true) }
    }

    /// Why the first certificate in `chain` is rejected, or nil if it is valid. The others are intermediates.
    ///
    /// - Parameter checksDates: whether all the certificates must currently be valid.
    func objection(
        to chain: [ParsedCertificate], as role: CertificateUse, checksDates: Bool = true
    ) -> CertificateObjection? {
        guard let first = chain.first else { return .unreadable }
        let context = X509_STORE_CTX_new()
        let trusted = OPENSSL_sk_new_null()
        let others = OPENSSL_sk_new_null()
        defer {
            X509_STORE_CTX_free(context)
            OPENSSL_sk_free(trusted)
            OPENSSL_sk_free(others)
            ERR_clear_error()
        }
        for authority in certificates { OPENSSL_sk_push(trusted, UnsafeRawPointer(authority.pointer)) }
        for other in chain.dropFirst() { OPENSSL_sk_push(others, UnsafeRawPointer(other.pointer)) }
        guard X509_STORE_CTX_init(context, nil, first.pointer, others) == 1,
            X509_STORE_CTX_set_default(context, role.rawValue) == 1
        else { return .unreadable }
        X509_STORE_CTX_set0_trusted_stack(context, trusted)
        X509_STORE_CTX_set_flags(
            context, UInt(X509_V_FLAG_PARTIAL_CHAIN | (checksDates ? 0 : X509_V_FLAG_NO_CHECK_TIME)))
        return withExtendedLifetime((self, chain)) {
            X509_verify_cert(context) == 1
                ? Self.objectionToDigests(of: context) : CertificateObjection(context, role: role)
        }
    }

    /// Certificates signed with MD5 can be forged. OpenSSL leaves it to the caller to reject them.
    private static func objectionToDigests(of context: OpaquePointer?) -> CertificateObjection? {
        let chain = X509_STORE_CTX_get0_chain(context)
        for place in 0..<X509_STORE_CTX_get_num_untrusted(context) {
            let certificate = OPENSSL_sk_value(chain, place).map { OpaquePointer($0) }
            var digest = NID_undef
            X509_get_signature_info(certificate, &digest, nil, nil, nil)
            if [NID_md5, NID_md4, NID_md2].contains(digest) { return .forgeable }
        }
        return nil
    }
}

/// Why a presented certificate was rejected.
package struct CertificateObjection: Equatable, Sendable, CustomStringConvertible {
    package let description: String
    /// Whether no trusted CA has signed it.
    package private(set) var isUntrusted: Bool = false

    private static let untrustedCodes: Set<Int32> = [
        X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY,
        X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE, X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN,
        X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT,
    ]

    static let unreadable = Self(description: "a certificate cannot be decoded")
    fileprivate static let forgeable = Self(description: "a certificate is signed with MD5, which can be forged")

    private init(description: String) { self.description = description }

    /// Describes a failed verification.
    fileprivate init(_ context: OpaquePointer?, role: TrustedAuthorities.CertificateUse) {
        let code = X509_STORE_CTX_get_error(context)
        // OpenSSL blames an untrusted root that was sent along. What that root has signed says more.
        let depth = X509_STORE_CTX_get_error_depth(context)
        let blamed =
            code == X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN
            ? OPENSSL_sk_value(X509_STORE_CTX_get0_chain(context), depth - 1).map { OpaquePointer($0) }
            : X509_STORE_CTX_get_current_cert(context)
        let culprit = blamed.flatMap { certificate in
            ParsedCertificate(der: DER.encoded { i2d_X509(certificate, $0) })
        }
        let name = culprit?.subject.map { "the certificate of \(Self.short($0))" } ?? "a certificate"
        let validity = culprit?.validity ?? 0...0
        description =
            switch code {
            case X509_V_ERR_CERT_HAS_EXPIRED: "\(name) expired on \(CertificateValidity.date(validity.upperBound))"
            case X509_V_ERR_CERT_NOT_YET_VALID:
                "\(name) is not valid until \(CertificateValidity.date(validity.lowerBound)), and it is "
                    + "\(CertificateValidity.date(time(nil))) by this machine's clock"
            case _ where Self.untrustedCodes.contains(code):
                "\(name) is signed by \(Self.short(culprit?.issuer ?? "nobody")), which is not trusted"
            case X509_V_ERR_INVALID_PURPOSE: "\(name) is not valid for a \(role)"
            default: "\(name): \(String(cString: X509_verify_cert_error_string(Int(code))))"
            }
        isUntrusted = Self.untrustedCodes.contains(code)
    }

    /// Untrusted peers choose the names in their certificates, and must not be able to flood the log with them.
    private static func short(_ name: String) -> String {
        name.utf8.count <= maxNameBytes ? name : String(decoding: name.utf8.prefix(maxNameBytes), as: UTF8.self) + "…"
    }

    private static let maxNameBytes = 120
}
