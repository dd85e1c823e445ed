import NIOCore
import NIOSSL

/// The HTTP API's TLS certificate, and its requirements for client certificates.
package struct APICredentials: Sendable {
    private let context: NIOSSLContext
    /// The CAs trusted to sign client certificates; nil if clients need no certificate.
    private let clientAuthorities: TrustedAuthorities?
    /// The node's certificate, as clients see it.
    package let certificate: PeerCertificate
    /// The validity periods, starting with the node's certificate.
    package let validities: [CertificateValidity]

    package var requiresClientCertificates: Bool { clientAuthorities != nil }

    /// - Parameters:
    ///   - certificate: the node's certificate and any intermediates up to a CA that clients trust, in PEM.
    ///   - clientAuthority: the CAs trusted to sign client certificates; nil if clients need no certificate.
    package init(
        certificate: [UInt8], key: [UInt8], clientAuthority: [UInt8]? = nil
    ) throws(CredentialsError) {
        let own = try CertifiedKey.tried(certificate: certificate, key: key)
        var tls = TLSConfiguration.makeServerConfiguration(
            certificateChain: try own.sources, privateKey: .privateKey(own.key))
        tls.minimumTLSVersion = .tlsv12
        // For TLS 1.2, allow only suites with forward secrecy and authenticated encryption.
        tls.cipherSuites = "ECDH+AESGCM:ECDH+CHACHA20"
        tls.applicationProtocols = ["http/1.1"]
        var authorities: TrustedAuthorities?
        if let clientAuthority {
            let trusted = try CertificateFile.authorities(clientAuthority)
            tls.certificateVerification = .noHostnameVerification
            // Set only to advertise the CA names, which clients use to choose a certificate.
            tls.trustRoots = .certificates(try CertificateFile.forTLS(trusted.certificates, orThrow: .damagedAuthority))
            tls.sendCANameList = true
            authorities = trusted
        }
        context = try CertifiedKey.context(tls)
        clientAuthorities = authorities
        validities = own.validities + own.rootValidities + (authorities?.validities(in: .authorities) ?? [])
        self.certificate = PeerCertificate(own.chain[0].der)
    }

    /// The first handlers of a client's connection.
    package func accepting() -> [any ChannelHandler] {
        guard let clientAuthorities else { return SecureChannel.handlers(NIOSSLServerHandler(context: context)) }
        return SecureChannel.handlers(trusting: clientAuthorities, as: .client) { verify in
            NIOSSLServerHandler(context: context, customVerificationCallback: verify)
        }
    }
}
