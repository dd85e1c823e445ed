import CVikOpenSSL
import Glibc
import NIOCore
import VikPlatform
import VikWire

/// A certificate decoded by OpenSSL. It is immutable, and therefore thread-safe.
final class ParsedCertificate: Sendable {
    nonisolated(unsafe) let pointer: OpaquePointer
    let der: [UInt8]

    /// Longer names are truncated to this many bytes.
    private static let maxNameBytes = 1_024
    /// The RFC 2253 format.
    private static let nameFormat = UInt(
        XN_FLAG_SEP_COMMA_PLUS | XN_FLAG_DN_REV | ASN1_STRFLGS_ESC_2253 | ASN1_STRFLGS_UTF8_CONVERT)

    init?(der: [UInt8]) {
        let certificate = der.withUnsafeBufferPointer { buffer in
            var start = buffer.baseAddress
            return d2i_X509(nil, &start, buffer.count)
        }
        guard let certificate else {
            ERR_clear_error()
            return nil
        }
        pointer = certificate
        self.der = der
    }

    /// - Parameter pem: a single PEM block. A `TRUSTED CERTIFICATE` block also carries trust settings.
    init?(pem: [UInt8]) {
        guard let certificate = OpenSSLText.reading(pem, { PEM_read_bio_X509_AUX($0, nil, nil, nil) }) else {
            return nil
        }
        pointer = certificate
        der = DER.encoded { i2d_X509(certificate, $0) }
    }

    deinit {
        X509_free(pointer)
    }

    /// The subject, such as `CN=backup,O=Example`; nil if it is empty.
    var subject: String? { Self.text(of: X509_get_subject_name(pointer)) }

    var issuer: String? { Self.text(of: X509_get_issuer_name(pointer)) }

    /// The host names and IP addresses among its subject alternative names.
    var hosts: [String] {
        guard let names = X509_get_ext_d2i(pointer, NID_subject_alt_name, nil, nil).map({ OpaquePointer($0) }) else {
            ERR_clear_error()
            return []
        }
        defer { GENERAL_NAMES_free(names) }
        return (0..<OPENSSL_sk_num(names)).compactMap { position in
            let name = OPENSSL_sk_value(names, position)?.assumingMemoryBound(to: GENERAL_NAME.self)
            var kind: Int32 = 0
            let value = GENERAL_NAME_get0_value(name, &kind)?.assumingMemoryBound(to: ASN1_STRING.self)
            guard kind == GEN_DNS || kind == GEN_IPADD else { return nil }
            let bytes = UnsafeBufferPointer(start: ASN1_STRING_get0_data(value), count: Int(ASN1_STRING_length(value)))
            if kind == GEN_DNS { return String(decoding: bytes, as: UTF8.self) }
            return try? SocketAddress(packedIPAddress: ByteBuffer(bytes: bytes), port: 0).ipAddress
        }
    }

    /// Equal for certificates with the same name and key, such as a CA's before and after renewal. Such certificates
    /// are interchangeable as issuers.
    var owner: [UInt8] {
        let pointer = self.pointer
        return DER.encoded { i2d_X509_NAME(X509_get_subject_name(pointer), $0) }
            + DER.encoded { i2d_X509_PUBKEY(X509_get_X509_PUBKEY(pointer), $0) }
    }

    /// The certificate's validity period, in seconds since 1970.
    var validity: ClosedRange<Int> {
        let start = Self.seconds(X509_get0_notBefore(pointer))
        let end = Self.seconds(X509_get0_notAfter(pointer))
        return min(start, end)...end
    }

    var pem: [UInt8] {
        let pointer = self.pointer
        return OpenSSLText.written { PEM_write_bio_X509($0, pointer) }
    }

    func belongs(to key: borrowing KeyPair) -> Bool {
        defer { ERR_clear_error() }
        return X509_check_private_key(pointer, key.pointer) == 1
    }

    /// Compares names and key identifiers without verifying the signature.
    func isIssued(by other: ParsedCertificate) -> Bool {
        X509_check_issued(other.pointer, pointer) == X509_V_OK
    }

    /// Whether it can be a trust anchor: it is a CA certificate, or is self-signed and vouches only for itself.
    var isAuthority: Bool { X509_check_ca(pointer) != 0 || isIssued(by: self) }

    private static func text(of name: OpaquePointer?) -> String? {
        let text = OpenSSLText.written(maxBytes: maxNameBytes) {
            X509_NAME_print_ex($0, name, 0, nameFormat) >= 0 ? 1 : 0
        }
        return text.isEmpty ? nil : String(decoding: text, as: UTF8.self)
    }

    /// Returns `.max` for an invalid date.
    private static func seconds(_ time: UnsafePointer<ASN1_TIME>?) -> Int {
        var fields = tm()
        return ASN1_TIME_to_tm(time, &fields) == 1 ? timegm(&fields) : .max
    }
}

/// Identifies a certificate by the SHA-256 of its DER form.
package struct CertificateFingerprint: Equatable, Sendable {
    package let bytes: [UInt8]

    package init(of certificate: [UInt8]) {
        bytes = certificate.withUnsafeBytes { SHA256.digest(of: $0) }
    }
}

/// The certificate presented by the other side of a connection.
package struct PeerCertificate: Sendable {
    /// In DER.
    private let bytes: [UInt8]

    private static let maxListedHosts: Int = 8
    /// The longest name in DNS (RFC 1035).
    private static let maxHostLength: Int = 253

    package init(_ bytes: [UInt8]) {
        self.bytes = bytes
    }

    /// The host names and IP addresses that it is valid for.
    package var hosts: [String] { ParsedCertificate(der: bytes)?.hosts ?? [] }

    /// The first of ``hosts``, safe to print.
    package var hostList: String {
        let hosts = hosts
        guard !hosts.isEmpty else { return "no host" }
        let listed = hosts.prefix(Self.maxListedHosts).map { LogText.escaped(String($0.prefix(Self.maxHostLength))) }
        let rest = hosts.count - listed.count
        return listed.joined(separator: ", ") + (rest > 0 ? " and \(rest) more" : "")
    }

    package var fingerprint: CertificateFingerprint { CertificateFingerprint(of: bytes) }

    /// Whether its subject alternative names match `host`, a name or an IP address (RFC 9525).
    package func names(_ host: String) -> Bool {
        guard let certificate = ParsedCertificate(der: bytes) else { return false }
        // The common name is ignored, because it is free-form text.
        let flags = UInt32(X509_CHECK_FLAG_NEVER_CHECK_SUBJECT)
        return X509_check_ip_asc(certificate.pointer, host, 0) == 1
            || X509_check_host(certificate.pointer, host, host.utf8.count, flags, nil) == 1
    }

    /// Distinguishes certificates with the same subject: a prefix of the SHA-256 printed by
    /// `openssl x509 -fingerprint -sha256`.
    package var shortFingerprint: String {
        Hex.encode(fingerprint.bytes.prefix(8))
    }

    /// The subject, such as `CN=backup,O=Example`; nil if it is empty.
    package var subject: String? { ParsedCertificate(der: bytes)?.subject }
}
