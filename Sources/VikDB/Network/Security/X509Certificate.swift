import CVikOpenSSL
import Glibc

/// A certificate under construction.
struct X509Certificate: ~Copyable {
    private let pointer: OpaquePointer

    private static let version3 = 2
    private static let serialBytes = 16
    private static let maxCommonNameBytes = 64

    /// Creates an unsigned certificate.
    ///
    /// - Parameter validity: in seconds since 1970.
    init(commonName: String?, for key: borrowing KeyPair, valid validity: ClosedRange<Int>) {
        pointer = X509_new()!
        X509_set_version(pointer, Self.version3)
        X509_set_pubkey(pointer, key.pointer)
        takeNumber()
        setDates(validity)
        guard let commonName else { return }
        let name = Array(commonName.utf8.prefix(Self.maxCommonNameBytes))
        X509_NAME_add_entry_by_txt(
            X509_get_subject_name(pointer), "CN", MBSTRING_UTF8, name, Int32(name.count), -1, 0)
    }

    /// Copies the self-signed certificate `other` with new dates. The copy still has to be signed.
    init(renewing other: ParsedCertificate, valid validity: ClosedRange<Int>) {
        pointer = X509_dup(other.pointer)!
        // Some CAs, such as easy-rsa's, put their serial number in every certificate they sign, including their own, so
        // they must keep it. Any other CA gets a new one, because browsers reject reused serial numbers.
        if X509_get_ext_by_NID(pointer, NID_authority_key_identifier, -1) < 0 { takeNumber() }
        setDates(validity)
    }

    deinit {
        X509_free(pointer)
    }

    private borrowing func takeNumber() {
        var generator = SystemRandomNumberGenerator()
        // A serial number must be positive.
        let serial: [UInt8] = [1] + (1..<Self.serialBytes).map { _ in generator.next() }
        let number = BN_bin2bn(serial, Int32(serial.count), nil)
        BN_to_ASN1_INTEGER(number, X509_get_serialNumber(pointer))
        BN_free(number)
    }

    private borrowing func setDates(_ validity: ClosedRange<Int>) {
        ASN1_TIME_set(X509_getm_notBefore(pointer), validity.lowerBound)
        ASN1_TIME_set(X509_getm_notAfter(pointer), validity.upperBound)
    }

    /// - Parameter value: in the notation of OpenSSL's x509v3_config.
    borrowing func add(_ extensionID: Int32, _ value: String) {
        let made = X509V3_EXT_conf_nid(nil, nil, extensionID, value)
        precondition(made != nil, "OpenSSL understands \(value)")
        X509_add_ext(pointer, made, -1)
        X509_EXTENSION_free(made)
    }

    /// Strict clients match certificates by key identifier. Omitted if the issuer has none.
    ///
    /// - Parameter issuer: nil for a self-signed certificate.
    borrowing func addKeyIdentifier(_ extensionID: Int32, _ value: String, issuer: ParsedCertificate? = nil) {
        var context = X509V3_CTX()
        X509V3_set_ctx(&context, issuer?.pointer ?? pointer, pointer, nil, nil, 0)
        guard let made = X509V3_EXT_conf_nid(nil, &context, extensionID, value) else { return ERR_clear_error() }
        X509_add_ext(pointer, made, -1)
        X509_EXTENSION_free(made)
    }

    /// - Parameter issuer: nil for a self-signed certificate.
    borrowing func sign(by issuer: ParsedCertificate? = nil, _ key: borrowing KeyPair) {
        X509_set_issuer_name(pointer, X509_get_subject_name(issuer?.pointer ?? pointer))
        // Use the key's default digest, because the key may be operator-supplied.
        precondition(X509_sign(pointer, key.pointer, nil) > 0, "OpenSSL signs with a private key")
    }

    var pem: [UInt8] {
        let pointer = self.pointer
        return OpenSSLText.written { PEM_write_bio_X509($0, pointer) }
    }

    var der: [UInt8] {
        let pointer = self.pointer
        return DER.encoded { i2d_X509(pointer, $0) }
    }
}

/// The validity period of a new certificate, in seconds since 1970.
extension ClosedRange<Int> {
    static var secondsOfADay: Int { 24 * 60 * 60 }

    /// From yesterday, to allow for clock skew, until `count` days from now.
    static func days(_ count: Int) -> Self { until(time(nil) + count * secondsOfADay) }

    /// - Parameter end: may be in the past, in which case the period is one day long.
    static func until(_ end: Int) -> Self { Swift.min(time(nil), end) - secondsOfADay...end }
}
