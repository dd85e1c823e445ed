import Glibc
import NIOCore
import NIOSSL

/// The HTTP API's TLS certificate, and its requirements for client certificates.
package struct APICredentials: Sendable {
    private let context: NIOSSLContext
    /// The CAs trusted to sign client certificates; nil if clients need no certificate.
    private let clientAuthorities: TrustedAuthorities?
    /// The validity periods, starting with the node's certificate.
    package let ends: [CertificateValidity]

    /// - Parameters:
    ///   - certificate: the node's certificate and any intermediates up to a CA that clients trust, in PEM.
    ///   - clientAuthority: the CAs trusted to sign client certificates; nil if clients need no certificate.
    package init(
        certificate: [UInt8], key: [UInt8], clientAuthority: [UInt8]? = nil
    ) throws(CredentialsError) {
        let own = try CertifiedKey(certificate: certificate, key: key)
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
        ends = own.ends + (authorities?.ends ?? [])
    }

    /// The first handlers of a client's connection.
    package func accepting() -> [any ChannelHandler] {
        guard let clientAuthorities else { return SecureChannel.handlers(NIOSSLServerHandler(context: context)) }
        return SecureChannel.handlers(trusting: clientAuthorities, as: .client) { verify in
            NIOSSLServerHandler(context: context, customVerificationCallback: verify)
        }
    }
}

/// The TLS settings of an HTTP API client: the CAs it trusts and the certificate it presents.
package struct APIClientCredentials: Sendable {
    private let context: NIOSSLContext
    /// Nil for the system's CAs or a CA directory, which the TLS library searches itself.
    private let authorities: TrustedAuthorities?

    /// Several times the size of a system CA bundle.
    private static let maxFileBytes = 4 << 20

    /// - Parameters:
    ///   - file: a PEM file containing the node's certificate or its CA, or a CA directory prepared by
    ///     `openssl rehash`; nil uses the system's CAs.
    ///   - client: a certificate and its key, in PEM, for nodes that ask for one.
    package init(
        authorityFile file: String?, client: (certificate: String, key: String)? = nil
    ) throws(CredentialFileError) {
        let folder = Self.isFolder(file) ? file : nil
        let authorities = try Self.contents(folder == nil ? file : nil)
        let certificate = try Self.contents(client?.certificate)
        let key = try Self.contents(client?.key)
        do throws(CredentialsError) {
            try self.init(authorities: authorities, folder: folder, certificate: certificate, key: key)
        } catch {
            let (path, text) =
                switch error.file {
                case .authorities: (file, authorities)
                case .certificate: (client?.certificate, certificate)
                case .key: (client?.key, key)
                }
            throw CredentialFileError(description: "\(path ?? ""): \(error)\(error.hint(about: text ?? []))")
        }
    }

    private init(
        authorities: [UInt8]?, folder: String?, certificate: [UInt8]?, key: [UInt8]?
    ) throws(CredentialsError) {
        var tls = TLSConfiguration.makeClientConfiguration()
        tls.minimumTLSVersion = .tlsv12
        if let folder { tls.trustRoots = .file(folder) }
        var trusted: TrustedAuthorities?
        if let authorities {
            trusted = TrustedAuthorities(
                certificates: try CertificateFile.certificates(authorities, orThrow: .noAuthority))
            // Otherwise the TLS library would load the system's CAs.
            tls.trustRoots = .certificates([])
        }
        if let certificate, let key {
            let own = try CertifiedKey(certificate: certificate, key: key)
            tls.certificateChain = try own.sources
            tls.privateKey = .privateKey(own.key)
        }
        context = try CertifiedKey.context(tls)
        self.authorities = trusted
    }

    private static func isFolder(_ path: String?) -> Bool {
        var status = stat()
        guard let path, stat(path, &status) == 0 else { return false }
        return status.st_mode & S_IFMT == S_IFDIR
    }

    private static func contents(_ path: String?) throws(CredentialFileError) -> [UInt8]? {
        guard let path else { return nil }
        do throws(PrivateFile.Failure) {
            return try PrivateFile.readUnchecked(path, maxBytes: maxFileBytes)
        } catch {
            throw CredentialFileError(description: "\(path): \(error)")
        }
    }

    /// The first handlers of a connection that the client dials.
    ///
    /// - Parameter name: the host name that the node's certificate must match; nil matches the IP address instead.
    package func dialling(name: String?) throws -> [any ChannelHandler] {
        guard let authorities else {
            return SecureChannel.handlers(try NIOSSLClientHandler(context: context, serverHostname: name))
        }
        return try SecureChannel.handlers(trusting: authorities, as: .server) { verify in
            try NIOSSLClientHandler(context: context, serverHostname: name, customVerificationCallback: verify)
        }
    }
}

/// Which file cannot be used, and why.
package struct CredentialFileError: Error, CustomStringConvertible {
    package let description: String
}
